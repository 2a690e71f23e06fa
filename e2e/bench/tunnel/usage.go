//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// secondsPerTick is the unit of CPU times in /proc.
const secondsPerTick = 0.01

// process holds fields of /proc/<pid>/stat.
type process struct {
	pid, parent     int
	kernel          bool
	cpuWithChildren float64 // seconds, including those of children that have exited
}

func readProcess(pid int) (process, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return process{}, fmt.Errorf("read process CPU times: %w", err)
	}

	_, rest, _ := strings.Cut(string(text), ") ") // the process name may contain spaces
	fields := strings.Fields(rest)
	const (
		parent = 1
		flags  = 6
		utime  = 11
		cstime = 14
	)
	if len(fields) <= cstime {
		return process{}, fmt.Errorf("read CPU times of process %d: %q", pid, text)
	}

	number := func(i int) float64 {
		n, _ := strconv.ParseFloat(fields[i], 64)
		return n
	}
	const kernelThread = 0x00200000
	p := process{pid: pid, parent: int(number(parent)), kernel: int(number(flags))&kernelThread != 0}
	p.cpuWithChildren = secondsPerTick * (number(utime) + number(utime+1) + number(cstime-1) + number(cstime))
	return p, nil
}

// threadCPUSeconds returns the exact run time of a process's threads. readProcess counts whole ticks, which is too
// coarse for a process that mostly sleeps. Threads that have exited are not counted.
func threadCPUSeconds(pid int) (float64, error) {
	names, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/[0-9]*/schedstat", pid))
	if err != nil || len(names) == 0 {
		return 0, fmt.Errorf("read CPU times of process %d: %w", pid, errors.Join(err, os.ErrNotExist))
	}

	var total float64
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			continue // the thread has exited
		}

		ran, _, _ := strings.Cut(string(text), " ")
		n, err := strconv.ParseFloat(ran, 64)
		if err != nil {
			return 0, fmt.Errorf("read %s: %w", name, err)
		}
		total += n / 1e9
	}

	return total, nil
}

// otherCPUSeconds returns the cumulative CPU time of programs other than the benchmark.
func otherCPUSeconds() float64 {
	names, _ := filepath.Glob("/proc/[0-9]*/stat")
	var total float64
	self := os.Getpid()
	for _, name := range names {
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(name)))
		if err != nil {
			continue
		}

		p, err := readProcess(pid)
		// exited, a kernel thread, or part of the benchmark
		if err != nil || p.kernel || p.pid == self || p.parent == self {
			continue
		}
		total += p.cpuWithChildren
	}

	return total
}

// anonymousMiB returns the anonymous resident memory of a process. The process has no cgroup of its own, so its working
// set is not available.
func anonymousMiB(pid int) (float64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, fmt.Errorf("read the memory of a process: %w", err)
	}

	for line := range strings.Lines(string(text)) {
		var kib float64
		if n, _ := fmt.Sscanf(line, "RssAnon: %f", &kib); n == 1 {
			return kib / 1024, nil
		}
	}
	return 0, fmt.Errorf("the status of process %d has no RssAnon", pid)
}

func (p *testbed) cpuSeconds() (float64, error) {
	var total float64
	for _, c := range p.children {
		seconds, err := threadCPUSeconds(c.pid())
		if err != nil {
			return 0, err
		}
		total += seconds
	}
	return total, nil
}
