//go:build linux

package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// cost is the API writes and CPU time of an operation in one cluster.
type cost struct {
	// Writes counts write requests, such as "create pods" or "patch pods/status", excluding Leases.
	Writes map[string]int64 `json:"writes"`
	// CPUSeconds is keyed by component.
	CPUSeconds map[string]float64 `json:"cpuSeconds"`
}

// costs holds the cost in both clusters. It is not measured for external clusters.
type costs struct {
	Consumer cost `json:"consumer"`
	Provider cost `json:"provider"`
}

// meter measures the cost in both clusters relative to a baseline.
type meter struct {
	clusters []*benchCluster // empty for external clusters
	requests [2][]lab.RequestCount
	cpu      [2]map[string]time.Duration
}

// startMeter records the baseline. It reads the request counts first, because reading them uses CPU.
func (b *testbed) startMeter(ctx context.Context, load string) (*meter, error) {
	if b.lab == nil {
		return &meter{}, nil
	}
	m := &meter{clusters: b.clustersOf(load)}
	var err error
	if m.requests, err = requestCounts(ctx, m.clusters); err != nil {
		return nil, err
	}
	m.cpu, err = cpuTimes(m.clusters)
	return m, err
}

// read returns the cost since startMeter, or nil for external clusters.
func (m *meter) read(ctx context.Context) (*costs, error) {
	if len(m.clusters) == 0 {
		return nil, nil
	}

	cpu, err := cpuTimes(m.clusters)
	if err != nil {
		return nil, err
	}

	requests, err := requestCounts(ctx, m.clusters)
	if err != nil {
		return nil, err
	}

	var c [2]cost
	for i := range c {
		c[i] = cost{Writes: countWrites(lab.DiffRequests(m.requests[i], requests[i]), ""), CPUSeconds: map[string]float64{}}
		for name, now := range cpu[i] {
			c[i].CPUSeconds[name] = (now - m.cpu[i][name]).Seconds()
		}
	}
	return &costs{Consumer: c[0], Provider: c[1]}, nil
}

// side returns 0 for the consumer and 1 for a provider, given an index in clustersOf.
func side(i int) int { return min(i, 1) }

func requestCounts(ctx context.Context, clusters []*benchCluster) (counts [2][]lab.RequestCount, err error) {
	for i, s := range clusters {
		requests, err := s.labCluster.Requests(ctx)
		if err != nil {
			return counts, err
		}
		counts[side(i)] = append(counts[side(i)], requests...)
	}
	return counts, nil
}

// restOfNode names the CPU time of a real node without Spillway's containers: mostly the kubelet and containerd.
const restOfNode = "rest of the real node"

// cpuTimes returns the CPU times of both sides, by component or role. No time is counted twice.
func cpuTimes(clusters []*benchCluster) (all [2]map[string]time.Duration, err error) {
	all = [2]map[string]time.Duration{{}, {}}
	for i, s := range clusters {
		for _, name := range s.labCluster.Components() {
			usage, err := s.labCluster.Component(name).Usage()
			if err != nil {
				return all, fmt.Errorf("read the usage of %s: %w", name, err)
			}
			all[side(i)][name] += usage.CPU
		}

		if s.realNode == nil {
			continue
		}

		for role, cgroup := range s.containers {
			usage, err := cgroup.Usage()
			if err != nil {
				return all, fmt.Errorf("%s in %s: %w", role, s.labCluster.Name(), err)
			}
			all[side(i)][role] = usage.CPU
			all[side(i)][restOfNode] -= usage.CPU
		}

		node, err := s.realNode.Usage()
		if err != nil {
			return all, fmt.Errorf("real node of %s: %w", s.labCluster.Name(), err)
		}
		all[side(i)][restOfNode] += node.CPU
	}

	return all, nil
}

// countWrites sums the write requests, only those of client if it is not empty. Leases are excluded because they are
// renewed regardless of load. Failed requests are counted separately, by status code.
func countWrites(requests []lab.RequestCount, client string) map[string]int64 {
	writes := map[string]int64{}
	for _, r := range requests {
		if !r.IsWrite() || r.Resource == "leases" || (client != "" && r.Client != client) {
			continue
		}

		name := r.Verb + " " + r.Resource
		if r.Subresource != "" {
			name += "/" + r.Subresource
		}
		if r.Code >= http.StatusBadRequest {
			name += fmt.Sprintf(" (%d)", r.Code)
		}
		writes[name] += r.Count
	}

	return writes
}

// cpuSnapshot is the cumulative CPU time of the machine, and of the benchmark with its clusters.
type cpuSnapshot struct{ machine, benchmark time.Duration }

// snapshotCPU returns the zero value for external clusters or if the usage cannot be read.
func (b *testbed) snapshotCPU() cpuSnapshot {
	var now cpuSnapshot
	var self syscall.Rusage
	if b.lab == nil || syscall.Getrusage(syscall.RUSAGE_SELF, &self) != nil {
		return now
	}

	now.benchmark = time.Duration(self.Utime.Nano() + self.Stime.Nano())
	cpu, err := cpuTimes(append(b.allClusters(), b.controls...))
	if err != nil {
		return cpuSnapshot{}
	}

	for _, byComponent := range cpu {
		for _, used := range byComponent {
			now.benchmark += used
		}
	}

	now.machine = machineCPUTime()
	return now
}

// otherCoresSince returns the average number of cores that other programs used since before.
func (b *testbed) otherCoresSince(before cpuSnapshot, elapsed time.Duration) float64 {
	now := b.snapshotCPU()
	if elapsed <= 0 || now.machine == 0 {
		return 0
	}
	return max(0, ((now.machine-before.machine)-(now.benchmark-before.benchmark)).Seconds()/elapsed.Seconds())
}

// machineCPUTime returns the non-idle time of all cores, from /proc/stat.
func machineCPUTime() time.Duration {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0
	}

	line, _, _ := strings.Cut(string(text), "\n")
	var ticks int64
	for i, field := range strings.Fields(line) {
		if i == 0 || i == 4 || i == 5 || i > 8 { // skip the label, idle and iowait; guest time is included in user
			continue
		}
		n, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			return 0
		}
		ticks += n
	}

	return time.Duration(ticks) * time.Second / 100 // USER_HZ
}

const (
	settleInterval = 250 * time.Millisecond
	settleTimeout  = 15 * time.Second
	// idleCores is the CPU usage below which a cluster with a real node counts as idle, and idleLightCores a light one.
	idleCores      = 0.15
	idleLightCores = 0.03
)

// settle waits up to settleTimeout for the clusters to be idle, so that a load is not charged for work left by the
// previous one.
func (b *testbed) settle(ctx context.Context) error {
	start := time.Now()
	before := b.snapshotCPU()
	requiredSamples := 2
	idle := idleCores*float64(2+len(b.controls)) + idleLightCores*float64(len(b.lightPeers))
	if b.lab == nil {
		requiredSamples = 8 // the CPU usage of external clusters is unknown, so wait longer
	}

	for idleSamples := 0; idleSamples < requiredSamples && time.Since(start) < settleTimeout; {
		at := time.Now()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(settleInterval):
		}

		now := b.snapshotCPU()
		if (now.benchmark - before.benchmark).Seconds() < idle*time.Since(at).Seconds() {
			idleSamples++
		} else {
			idleSamples = 0
		}
		before = now
	}

	return nil
}

// waitForIdleMachine waits up to three minutes for other programs to be idle.
func (b *testbed) waitForIdleMachine(ctx context.Context) error {
	const (
		interval        = time.Second
		timeout         = 3 * time.Minute
		requiredSamples = 3
	)

	for start, idleSamples := time.Now(), 0; idleSamples < requiredSamples && time.Since(start) < timeout; {
		before := b.snapshotCPU()
		at := time.Now()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(interval):
		}

		idleSamples++
		if b.otherCoresSince(before, time.Since(at)) >= noiseThresholdCores {
			idleSamples = 0
		}
	}

	return nil
}
