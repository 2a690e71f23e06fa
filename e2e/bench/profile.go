//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	debugPort = "6060"
	// cpuProfileSeconds is the length of one part of a CPU profile. The server needs the length in advance, and
	// `go tool pprof` merges the parts.
	cpuProfileSeconds = "5"
)

// profileValues returns the chart values that make spillwayd serve profiles, or nil if dir is empty. Only the lab's
// network reaches the pods.
func profileValues(dir string) map[string]any {
	if dir == "" {
		return nil
	}
	return map[string]any{"controller": map[string]any{"extraArgs": []string{"--debug-address=:" + debugPort}}}
}

// profiler saves profiles of both leaders. A nil profiler does nothing.
type profiler struct {
	prefix  string                   // of the files' paths
	leaders map[string]*benchCluster // by role in the peering
}

// newProfiler returns nil if dir is empty.
func newProfiler(b *testbed, dir, name string) *profiler {
	if dir == "" {
		return nil
	}
	return &profiler{filepath.Join(dir, name), map[string]*benchCluster{"consumer": b.consumer, "provider": b.provider}}
}

// startCPU profiles until stop is called, which waits for the end of the current part.
func (p *profiler) startCPU(ctx context.Context, phase string) (stop func() error) {
	if p == nil {
		return func() error { return nil }
	}
	var g errgroup.Group
	var stopped atomic.Bool
	for role := range p.leaders {
		g.Go(func() error {
			for part := 1; !stopped.Load(); part++ {
				if err := p.save(ctx, role, fmt.Sprintf("%s-%03d", phase, part), "profile", map[string]string{"seconds": cpuProfileSeconds}); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return func() error {
		stopped.Store(true)
		return g.Wait()
	}
}

func (p *profiler) saveHeap(ctx context.Context) error {
	if p == nil {
		return nil
	}
	for role := range p.leaders {
		if err := p.save(ctx, role, "heap", "heap", map[string]string{"gc": "1"}); err != nil {
			return err
		}
	}
	return nil
}

func (p *profiler) save(ctx context.Context, role, name, profile string, params map[string]string) error {
	s := p.leaders[role]
	data, err := s.client.CoreV1().Pods(lab.SpillwayNamespace).ProxyGet("http", s.leaderPod, debugPort, "/debug/pprof/"+profile, params).DoRaw(ctx)
	if err != nil {
		return fmt.Errorf("get a profile of the %s's leader: %w", role, err)
	}
	if err := os.MkdirAll(filepath.Dir(p.prefix), 0o755); err != nil {
		return fmt.Errorf("create the directory for profiles: %w", err)
	}
	if err := os.WriteFile(fmt.Sprintf("%s-%s-%s.pprof", p.prefix, role, name), data, 0o644); err != nil {
		return fmt.Errorf("save a profile: %w", err)
	}
	return nil
}
