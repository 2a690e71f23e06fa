//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	debugPort = "6060"
	// cpuProfileSeconds is the length of one part of a CPU profile. The server needs the length in advance, and
	// `go tool pprof` merges the parts.
	cpuProfileSeconds = 5
)

// profileValues returns the chart values that make spillwayd serve profiles, or nil if dir is empty. Only the lab's
// network reaches the pods.
func profileValues(dir string) map[string]any {
	if dir == "" {
		return nil
	}
	return map[string]any{"controller": map[string]any{"extraArgs": []string{"--debug-address=:" + debugPort}}}
}

// profiler saves profiles of the leaders, API servers and controller managers. A nil profiler does nothing.
type profiler struct {
	prefix   string // of the files' paths
	clusters []*benchCluster
}

// newProfiler returns nil if dir is empty. It skips light clusters.
func newProfiler(dir, name string, clusters []*benchCluster) *profiler {
	if dir == "" {
		return nil
	}
	return &profiler{filepath.Join(dir, name), slices.DeleteFunc(slices.Clone(clusters), func(c *benchCluster) bool { return c.realNode == nil })}
}

// startCPU profiles until stop is called, which waits for the end of the current part.
func (p *profiler) startCPU(ctx context.Context, phase string) (stop func() error) {
	if p == nil {
		return func() error { return nil }
	}

	var g errgroup.Group
	var stopped atomic.Bool
	for _, c := range p.clusters {
		for _, component := range []string{lab.APIServer, lab.ControllerManager, roleLeader} {
			if component == roleLeader && c.leaderPod == "" {
				continue
			}

			g.Go(func() error {
				for part := 1; !stopped.Load(); part++ {
					data, err := c.cpuProfile(ctx, component)
					if err != nil {
						return err
					}
					if err := p.save(c, fmt.Sprintf("%s-%s-%03d", component, phase, part), data); err != nil {
						return err
					}
				}

				return nil
			})
		}
	}

	return func() error {
		stopped.Store(true)
		return g.Wait()
	}
}

// saveHeap saves a heap profile of each leader.
func (p *profiler) saveHeap(ctx context.Context) error {
	if p == nil {
		return nil
	}

	for _, c := range p.clusters {
		if c.leaderPod == "" {
			continue
		}

		data, err := c.leaderProfile(ctx, "heap", map[string]string{"gc": "1"})
		if err != nil {
			return err
		}
		if err := p.save(c, roleLeader+"-heap", data); err != nil {
			return err
		}
	}

	return nil
}

func (p *profiler) save(c *benchCluster, name string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(p.prefix), 0o755); err != nil {
		return fmt.Errorf("create the directory for profiles: %w", err)
	}
	if err := os.WriteFile(fmt.Sprintf("%s-%s-%s.pprof", p.prefix, c.labCluster.Name(), name), data, 0o644); err != nil {
		return fmt.Errorf("save a profile: %w", err)
	}
	return nil
}

func (s *benchCluster) cpuProfile(ctx context.Context, component string) ([]byte, error) {
	if component == roleLeader {
		return s.leaderProfile(ctx, "profile", map[string]string{"seconds": strconv.Itoa(cpuProfileSeconds)})
	}
	return s.labCluster.CPUProfile(ctx, component, cpuProfileSeconds*time.Second)
}

func (s *benchCluster) leaderProfile(ctx context.Context, profile string, params map[string]string) ([]byte, error) {
	data, err := s.client.CoreV1().Pods(lab.SpillwayNamespace).ProxyGet("http", s.leaderPod, debugPort, "/debug/pprof/"+profile, params).DoRaw(ctx)
	if err != nil {
		return nil, fmt.Errorf("get a profile of the leader in %s: %w", s.labCluster.Name(), err)
	}
	return data, nil
}
