//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/e2e/bench/benchutil"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// The dimensions that -scale grows, one at a time.
const (
	dimensionPods       = "pods"
	dimensionNamespaces = "namespaces"
	dimensionPeers      = "peers"
)

func dimensions() []string { return []string{dimensionPods, dimensionNamespaces, dimensionPeers} }

// The stages of a point. Only points of dimensionNamespaces have the first two.
const (
	stageEmpty    = "empty"
	stageServices = "Services"
	stagePods     = "pods"
)

// point is the measurement of one size of one dimension.
type point struct {
	Dimension string `json:"dimension"`
	Size      int    `json:"size"`
	// Samples has the floor and then spillway for each stage, as far as they were measured.
	Samples []sample `json:"samples"`
	Error   string   `json:"error,omitempty"`
}

func (p point) String() string { return fmt.Sprintf("%d %s", p.Size, p.Dimension) }

// runScale measures or loads the points, and reports them. A failed point is an error, after the others are reported.
func runScale(ctx context.Context, args []string, out, progress io.Writer) error {
	o, err := parseScaleFlags(args, progress)
	if err != nil {
		return err
	}

	var r *result
	if o.from != nil {
		r, err = loadResults(o.from)
	} else {
		r, err = measureScale(ctx, o, newProgressLogger(progress))
	}
	if err != nil {
		return err
	}

	fmt.Fprint(out, renderScale(r))
	if i := slices.IndexFunc(r.Points, func(p point) bool { return p.Error != "" }); i >= 0 {
		return fmt.Errorf("the point of %s failed: measure it again with another -json, and combine the files with -from", r.Points[i])
	}
	return nil
}

// loadResults reads and merges JSON files.
func loadResults(paths []string) (*result, error) {
	var results []*result
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("read results: %w", err)
		}

		r := &result{}
		if err := json.Unmarshal(data, r); err != nil {
			return nil, fmt.Errorf("parse %s: %w", path, err)
		}
		if len(r.Points) == 0 {
			return nil, fmt.Errorf("%s has no points: specify a file that -scale wrote", path)
		}
		results = append(results, r)
	}

	return mergeResults(results)
}

// mergeResults combines runs of one commit. A later point replaces an earlier one of the same dimension and size.
func mergeResults(results []*result) (*result, error) {
	merged := *results[0]
	merged.Points = nil
	merged.TookSeconds = 0
	for _, r := range results {
		if r.Spillway != merged.Spillway {
			return nil, fmt.Errorf("the results are of the commits %s and %s: specify runs of one commit", merged.Spillway, r.Spillway)
		}
		merged.TookSeconds += r.TookSeconds
		merged.Kubernetes = cmp.Or(merged.Kubernetes, r.Kubernetes)
		for _, p := range r.Points {
			merged.Points = append(slices.DeleteFunc(merged.Points, func(old point) bool { return old.String() == p.String() }), p)
		}
	}

	slices.SortStableFunc(merged.Points, func(a, b point) int { return cmp.Compare(a.Size, b.Size) })
	return &merged, nil
}

// scaleRunner measures points. Its testbed is nil while there are no clusters.
type scaleRunner struct {
	runner
	scale scaleOptions
}

func measureScale(ctx context.Context, o scaleOptions, logger *progressLogger) (*result, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("the benchmark runs Spillway on real nodes, which needs root: run it as root")
	}

	r := newResult(options{rounds: 1}, time.Now())
	if warning := r.Machine.busyWarning(); warning != "" {
		logger.printf("%s", warning)
	}
	if err := buildOnce(ctx, logger); err != nil {
		return nil, err
	}

	s := &scaleRunner{runner{result: r, logger: logger}, o}
	defer s.closeTestbed(ctx)

	for _, dimension := range dimensions() {
		for _, size := range o.sizes[dimension] {
			p := point{Dimension: dimension, Size: size}
			err := s.measurePoint(ctx, &p)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			if err != nil {
				p.Error = err.Error()
				logger.printf("%s: failed: %v", p, err)
			}

			r.Points = append(r.Points, p)
			r.TookSeconds = time.Since(logger.start).Seconds()
			if err := benchutil.Write(o.jsonPath, r); err != nil {
				return nil, err
			}
			// Starting new clusters takes less time than deleting hundreds of namespaces.
			if err != nil || dimension == dimensionNamespaces {
				s.closeTestbed(ctx)
			}
		}
		s.closeTestbed(ctx) // the heaps of one dimension must not count for the next
	}

	logger.printf("results are in %s", o.jsonPath)
	return r, nil
}

// buildOnce builds Spillway for all testbeds, so that a change to the checkout during the run affects no point.
func buildOnce(ctx context.Context, logger *progressLogger) error {
	environment, err := lab.Build(ctx, logger)
	if err != nil {
		return err
	}

	for _, variable := range environment {
		name, value, _ := strings.Cut(variable, "=")
		if err := os.Setenv(name, value); err != nil {
			return fmt.Errorf("set %s: %w", name, err)
		}
	}
	return nil
}

func (s *scaleRunner) closeTestbed(ctx context.Context) {
	if s.testbed != nil {
		s.testbed.close(context.WithoutCancel(ctx))
		s.testbed = nil
	}
}

// measurePoint adds the samples to p, and starts a testbed first if there is none.
func (s *scaleRunner) measurePoint(ctx context.Context, p *point) error {
	if s.testbed == nil {
		s.logger.printf("%s: starting clusters", p)
		if err := s.startTestbed(ctx, p.Dimension); err != nil {
			return err
		}
	}

	pods := s.scale.spreadPods
	switch p.Dimension {
	case dimensionPods:
		pods = p.Size
	case dimensionNamespaces:
		if err := s.measureNamespaces(ctx, p); err != nil {
			return err
		}
		s.testbed.shards = s.testbed.shards[:min(p.Size, pods)]
	case dimensionPeers:
		if err := s.addPeers(ctx, p.Size); err != nil {
			return err
		}
	}

	if p.Dimension != dimensionNamespaces { // there, the earlier stages are the warm-up
		if err := s.warmUpShards(ctx); err != nil {
			return err
		}
	}
	return s.measureStage(p, stagePods, func(load string) (sample, error) { return s.runJob(ctx, job{load, pods, 0}) })
}

func (s *scaleRunner) startTestbed(ctx context.Context, dimension string) (err error) {
	s.options = s.scale.testbedOptions(dimension)
	if s.testbed, err = newTestbed(ctx, s.options, s.logger, false); err != nil {
		return err
	}

	b := s.testbed
	if s.result.Kubernetes, err = b.serverVersion(); err != nil {
		return err
	}
	if err := b.waitForCapacity(ctx, b.node, s.options.maxPods()); err != nil {
		return err
	}
	if err := b.settle(ctx); err != nil {
		return err
	}

	b.baseWatches = newWatchCounts()
	if err := b.countWatches(ctx, b.baseWatches, b.clusters()...); err != nil || dimension == dimensionNamespaces {
		return err
	}
	return b.createNamespaces(ctx)
}

// waitForCapacity waits until a virtual node fits the given number of pods.
func (b *testbed) waitForCapacity(ctx context.Context, name string, pods int) error {
	var allocatable int64
	err := wait.PollUntilContextTimeout(ctx, pollInterval, time.Minute, true, func(ctx context.Context) (bool, error) {
		node, err := b.consumer.client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return false, err
		}
		allocatable = node.Status.Allocatable.Pods().Value()
		return allocatable >= int64(pods), nil
	})
	if err != nil {
		return fmt.Errorf("wait until node %s, which fits %d pods, fits %d: %w", name, allocatable, pods, err)
	}

	return nil
}

// warmUpShards starts and deletes a few pods of both loads in every shard.
func (s *scaleRunner) warmUpShards(ctx context.Context) error {
	const minPods = 20
	for _, load := range []string{loadFloor, loadSpillway} {
		if _, err := s.testbed.startLoad(ctx, load, max(minPods, len(s.testbed.shards))); err != nil {
			return fmt.Errorf("warm up: %w", err)
		}
		if _, err := s.testbed.deleteLoad(ctx, load); err != nil {
			return fmt.Errorf("warm up: %w", err)
		}
	}
	return nil
}

// measureStage calls measure for the floor and then for spillway, and adds the samples to p.
func (s *scaleRunner) measureStage(p *point, stage string, measure func(load string) (sample, error)) error {
	for _, load := range []string{loadFloor, loadSpillway} {
		s.profiler = newProfiler(s.scale.profileDir, fmt.Sprintf("%s-%d-%s-%s", p.Dimension, p.Size, stage, load), s.testbed.clustersOf(load))
		s.logger.printf("%s, %s, %s: started", p, stage, load)
		s.testbed.peaks.reset()
		out, err := measure(load)
		if err != nil {
			return fmt.Errorf("%s, %s: %w", stage, load, err)
		}

		out.Stage = stage
		out.Round = 1
		out.PeakMiB = s.testbed.peaks.get()
		p.Samples = append(p.Samples, out)

		times := fmt.Sprintf("Ready after %.2f s", out.ReadySeconds)
		if stage == stagePods {
			times += fmt.Sprintf(", gone after %.2f s", out.GoneSeconds)
		}
		s.logger.printf("%s, %s, %s: %s, the consumer's leader at %.0f MiB%s", p, stage, load, times, out.PeakMiB.Consumer[roleLeader], noiseSuffix(out.OtherCores))
	}

	return nil
}
