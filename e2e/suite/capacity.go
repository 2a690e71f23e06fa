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
	"time"
)

// machineCapacity returns the cores and memory available for scenarios.
func machineCapacity() (requirements, error) {
	memory, err := availableMemory()
	return requirements{cores: float64(runtime.NumCPU()), memory: memory}, err
}

// machineCPUTime returns the CPU time that the whole machine has used since it started, or zero if that is unknown.
// Unlike the CPU time of a test process, it includes real nodes and the shared pair.
func machineCPUTime() time.Duration {
	stat, _ := os.ReadFile("/proc/stat") // only for the report
	return parseCPUTime(string(stat))
}

// parseCPUTime returns the sum of the busy times in the first line of /proc/stat, or zero if the line is malformed.
func parseCPUTime(stat string) time.Duration {
	const tick = 10 * time.Millisecond // USER_HZ
	var user, nice, system, idle, iowait, irq, softirq time.Duration
	if _, err := fmt.Sscanf(stat, "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq); err != nil {
		return 0
	}
	return (user + nice + system + irq + softirq) * tick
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
