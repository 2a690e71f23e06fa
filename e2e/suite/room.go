package main

import (
	"bufio"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// roomHere is what this machine has for scenarios. A core that another program keeps busy counts half, because Linux shares it.
func roomHere() (needs, error) {
	const looks, each = 4, 250 * time.Millisecond
	all, free := float64(runtime.NumCPU()), 0.0
	for i := 0; i < looks && free < all; i++ { // what is over within a second takes no room
		idle, err := idleCores(each)
		if err != nil {
			return needs{}, fmt.Errorf("ask how busy the machine is: %w", err)
		}
		free = max(free, math.Round(idle))
	}
	memory, err := availableMemory()
	return needs{cores: (all + min(free, all)) / 2, memory: memory}, err
}

// idleCores is how many do nothing for a while, on average.
func idleCores(during time.Duration) (float64, error) {
	began := time.Now()
	before, err := idleTime("/proc/stat")
	if err != nil {
		return 0, err
	}
	<-time.After(during)
	after, err := idleTime("/proc/stat")
	return float64(after-before) / float64(time.Since(began)), err
}

// idleTime is how long all cores together have done nothing, or waited for disks.
func idleTime(stat string) (time.Duration, error) {
	text, err := os.ReadFile(stat)
	if err != nil {
		return 0, err
	}
	const tick = 10 * time.Millisecond
	var user, nice, system, idle, disks int64
	_, err = fmt.Sscanf(string(text), "cpu %d %d %d %d %d", &user, &nice, &system, &idle, &disks)
	return time.Duration(idle+disks) * tick, err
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
