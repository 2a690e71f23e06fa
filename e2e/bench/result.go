//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// result holds all measurements. It is the schema of the JSON file.
type result struct {
	Date        time.Time `json:"date"`
	TookSeconds float64   `json:"tookSeconds"`
	Machine     machine   `json:"machine"`
	Spillway    string    `json:"spillway"`   // commit
	Kubernetes  string    `json:"kubernetes"` // version
	Go          string    `json:"go"`
	Outside     bool      `json:"outside"` // true for external clusters
	Rounds      int       `json:"rounds"`
	Pods        []int     `json:"pods"`
	RoundTrips  []float64 `json:"roundTripsMs"`

	Samples           []sample             `json:"samples"`
	OnePodSeconds     map[string][]float64 `json:"onePodSeconds"`
	PeakWorkingSetMiB *memoryUsage         `json:"peakWorkingSetMiB,omitempty"`
	Own               *spillwaydWrites     `json:"spillwaydWrites,omitempty"`
	Overhead          []overheadSample     `json:"overhead,omitempty"`
	Burst             *burstResult         `json:"burst,omitempty"`
	Points            []point              `json:"points,omitempty"` // only with -scale
}

// spillwaydWrites counts the writes of spillwayd in each cluster to start and delete Pods pods.
type spillwaydWrites struct {
	Pods     int              `json:"pods"`
	Consumer map[string]int64 `json:"consumer"`
	Provider map[string]int64 `json:"provider"`
}

// machine describes the host that ran the benchmark.
type machine struct {
	Cores     int     `json:"cores"`
	CPU       string  `json:"cpu"`
	MemoryGiB float64 `json:"memoryGiB"`
	Kernel    string  `json:"kernel"`
	LoadAtRun float64 `json:"loadAtStart"` // one-minute load average
}

func newResult(o options, now time.Time) *result {
	r := &result{
		Date: now.UTC().Truncate(time.Second), Machine: detectMachine(), Spillway: gitCommit(), Go: runtime.Version(),
		Outside: o.isExternal(), Rounds: o.rounds, Pods: o.pods,
	}
	for _, rtt := range o.rtts {
		r.RoundTrips = append(r.RoundTrips, float64(rtt.Milliseconds()))
	}
	return r
}

// detectMachine describes this host. Fields that cannot be read stay empty.
func detectMachine() machine {
	m := machine{Cores: runtime.NumCPU(), CPU: readProcValue("/proc/cpuinfo", "model name")}
	var info syscall.Sysinfo_t
	if syscall.Sysinfo(&info) == nil {
		m.MemoryGiB = float64(info.Totalram) * float64(info.Unit) / (1 << 30)
	}
	if release, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		m.Kernel = strings.TrimSpace(string(release))
	}
	if text, err := os.ReadFile("/proc/loadavg"); err == nil {
		first, _, _ := strings.Cut(string(text), " ")
		m.LoadAtRun, _ = strconv.ParseFloat(first, 64)
	}

	return m
}

// readProcValue returns the value of key in a file with lines such as "model name : x".
func readProcValue(path, key string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == key {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

func (m machine) busyWarning() string {
	if m.LoadAtRun < 0.5 {
		return ""
	}
	return fmt.Sprintf("The machine is busy (load %.1f in the last minute), which will skew the results.", m.LoadAtRun)
}

func (m machine) String() string {
	s := fmt.Sprintf("%d cores, %.0f GiB, Linux %s", m.Cores, m.MemoryGiB, m.Kernel)
	if m.CPU != "" {
		s += ", " + m.CPU
	}
	return s
}

// gitCommit returns the commit of the source tree, with -dirty if it is modified, or "unknown" outside git.
func gitCommit() string {
	out, err := exec.Command("git", "describe", "--always", "--dirty").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(out))
}
