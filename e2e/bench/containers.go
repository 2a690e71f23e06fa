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
	leader  = "leader"
	standby = "standby replica"
	gateway = "gateway agent"
)

func roles() []string { return []string{leader, standby, gateway} }

const memorySampleInterval = 100 * time.Millisecond

// findContainers finds the cgroups of Spillway's containers. A leader that loses its Lease exits, so that a later read of its
// cgroup fails and the roles cannot change unnoticed.
func (s *side) findContainers(ctx context.Context) error {
	lease, err := s.client.CoordinationV1().Leases(lab.SpillwayNamespace).Get(ctx, lab.Spillwayd, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("get the leader's Lease in %s: %w", s.cluster.Name(), err)
	}
	pods, err := s.client.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{LabelSelector: "app.kubernetes.io/component in (controller, node)"})
	if err != nil {
		return fmt.Errorf("list Spillway's pods in %s: %w", s.cluster.Name(), err)
	}
	s.containers = map[string]lab.Cgroup{}
	for _, pod := range pods.Items {
		role := standby
		switch {
		case !isRealNode(pod.Spec.NodeName):
			continue
		case pod.Namespace == lab.AgentNamespace:
			role = gateway
		case pod.Name == ptr.Deref(lease.Spec.HolderIdentity, ""):
			role = leader
		}
		if s.containers[role], err = s.cluster.ContainerCgroup(ctx, pod.Namespace, pod.Name); err != nil {
			return err
		}
	}
	for _, role := range roles() {
		if _, ok := s.containers[role]; !ok {
			return fmt.Errorf("no %s runs on the real node of %s", role, s.cluster.Name())
		}
	}
	return nil
}

// memory is the working set of Spillway's containers in MiB, by role.
type memory struct {
	Consumer map[string]float64 `json:"consumer"`
	Provider map[string]float64 `json:"provider"`
}

// workingSets reads the current working sets; nil when the clusters are not ours.
func (b *bed) workingSets() (*memory, error) {
	if b.lab == nil {
		return nil, nil
	}
	var mib [2]map[string]float64
	for i, s := range b.sides() {
		mib[i] = map[string]float64{}
		for role, cgroup := range s.containers {
			usage, err := cgroup.Usage()
			if err != nil {
				return nil, fmt.Errorf("%s in %s: %w", role, s.cluster.Name(), err)
			}
			mib[i][role] = float64(usage.WorkingSet) / (1 << 20)
		}
	}
	b.peaks.record(memory{mib[0], mib[1]})
	return &memory{mib[0], mib[1]}, nil
}

// samplePeaks takes one sample. It ignores an error, because the same read fails the next load.
func (b *bed) samplePeaks(context.Context) { _, _ = b.workingSets() }

// peakMemory keeps the largest working set of each container. Safe for concurrent use.
type peakMemory struct {
	mu   sync.Mutex
	peak *memory // guarded by mu
}

func (p *peakMemory) record(m memory) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.peak == nil {
		p.peak = &memory{map[string]float64{}, map[string]float64{}}
	}
	for _, role := range roles() {
		p.peak.Consumer[role] = max(p.peak.Consumer[role], m.Consumer[role])
		p.peak.Provider[role] = max(p.peak.Provider[role], m.Provider[role])
	}
}

// get returns nil when nothing was recorded.
func (p *peakMemory) get() *memory {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.peak == nil {
		return nil
	}
	return &memory{maps.Clone(p.peak.Consumer), maps.Clone(p.peak.Provider)}
}
