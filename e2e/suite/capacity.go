//go:build linux

package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
)

// machineCapacity returns the cores and memory available for scenarios.
func machineCapacity() (requirements, error) {
	memory, err := availableMemory()
	return requirements{cores: float64(runtime.NumCPU()), memory: memory}, err
}

// availableMemory returns the bytes that can be used without swapping, minus a reserve.
func availableMemory() (int64, error) {
	f, err := os.Open("/proc/meminfo")
	if err != nil {
		return 0, fmt.Errorf("read available memory: %w", err)
	}
	defer f.Close()
	const reserve = 1 << 30
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if fields := strings.Fields(lines.Text()); len(fields) > 1 && fields[0] == "MemAvailable:" {
			kib, err := strconv.ParseInt(fields[1], 10, 64)
			return max(kib<<10-reserve, 0), err
		}
	}
	return 0, errors.New("read available memory: /proc/meminfo has no MemAvailable")
}
