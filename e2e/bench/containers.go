//go:build linux

package main

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// The roles of Spillway's containers on the real node of a cluster.
const (
	roleLeader  = "leader"
	roleStandby = "standby replica"
	roleGateway = "gateway agent"
)

func roles() []string { return []string{roleLeader, roleStandby, roleGateway} }

const memorySampleInterval = 100 * time.Millisecond

// findContainers finds the cgroups of Spillway's containers. A leader that loses its Lease exits, so that a later read of its
// cgroup fails and the roles cannot change unnoticed.
func (s *benchCluster) findContainers(ctx context.Context) error {
	lease, err := s.client.CoordinationV1().Leases(lab.SpillwayNamespace).Get(ctx, lab.Spillwayd, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("get the leader's Lease in %s: %w", s.labCluster.Name(), err)
	}

	pods, err := s.client.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{LabelSelector: "app.kubernetes.io/component in (controller, node)"})
	if err != nil {
		return fmt.Errorf("list Spillway's pods in %s: %w", s.labCluster.Name(), err)
	}

	s.containers = map[string]lab.Cgroup{}
	for _, pod := range pods.Items {
		role := roleStandby
		switch {
		case !isRealNode(pod.Spec.NodeName):
			continue
		case pod.Namespace == lab.AgentNamespace:
			role = roleGateway
		case pod.Name == ptr.Deref(lease.Spec.HolderIdentity, ""):
			role = roleLeader
			s.leaderPod = pod.Name
		}

		if s.containers[role], err = s.labCluster.ContainerCgroup(ctx, pod.Namespace, pod.Name); err != nil {
			return err
		}
	}

	for _, role := range roles() {
		if _, ok := s.containers[role]; !ok {
			return fmt.Errorf("no %s runs on the real node of %s", role, s.labCluster.Name())
		}
	}
	return nil
}

// memoryUsage is the working set of Spillway's containers in MiB, by role.
type memoryUsage struct {
	Consumer map[string]float64 `json:"consumer"`
	Provider map[string]float64 `json:"provider"`
}

// workingSets reads the current working sets and updates the peaks. It returns nil for external clusters.
func (b *testbed) workingSets() (*memoryUsage, error) {
	if b.lab == nil {
		return nil, nil
	}

	var mib [2]map[string]float64
	for i, s := range b.clusters() {
		mib[i] = map[string]float64{}
		for role, cgroup := range s.containers {
			usage, err := cgroup.Usage()
			if err != nil {
				return nil, fmt.Errorf("%s in %s: %w", role, s.labCluster.Name(), err)
			}
			mib[i][role] = float64(usage.WorkingSet) / (1 << 20)
		}
	}

	b.peaks.record(memoryUsage{mib[0], mib[1]})
	return &memoryUsage{mib[0], mib[1]}, nil
}

// samplePeaks takes one sample. It ignores an error, because the same read fails the next load.
func (b *testbed) samplePeaks(context.Context) { _, _ = b.workingSets() }

// peakMemory keeps the largest working set of each container. Safe for concurrent use.
type peakMemory struct {
	mu   sync.Mutex
	peak *memoryUsage // guarded by mu
}

func (p *peakMemory) record(m memoryUsage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.peak == nil {
		p.peak = &memoryUsage{map[string]float64{}, map[string]float64{}}
	}
	for _, role := range roles() {
		p.peak.Consumer[role] = max(p.peak.Consumer[role], m.Consumer[role])
		p.peak.Provider[role] = max(p.peak.Provider[role], m.Provider[role])
	}
}

func (p *peakMemory) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.peak = nil
}

// get returns nil when nothing was recorded.
func (p *peakMemory) get() *memoryUsage {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.peak == nil {
		return nil
	}
	return &memoryUsage{maps.Clone(p.peak.Consumer), maps.Clone(p.peak.Provider)}
}
