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

// roomHere returns the cores and memory that this machine has for scenarios.
func roomHere() (needs, error) {
	memory, err := availableMemory()
	return needs{cores: float64(runtime.NumCPU()), memory: memory}, err
}

// availableMemory is what can be used without swapping, less a reserve.
func availableMemory() (int64, error) {
	f, err := os.Open("/proc/meminfo")
	if err != nil {
		return 0, fmt.Errorf("ask for the machine's memory: %w", err)
	}
	defer f.Close()
	const reserve = 1 << 30
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if words := strings.Fields(lines.Text()); len(words) > 1 && words[0] == "MemAvailable:" {
			kib, err := strconv.ParseInt(words[1], 10, 64)
			return max(kib<<10-reserve, 0), err
		}
	}
	return 0, errors.New("ask for the machine's memory: /proc/meminfo does not say what is available")
}
