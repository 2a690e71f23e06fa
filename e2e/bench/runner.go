//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// sample is the measurement of one load in one round, from creation to deletion.
type sample struct {
	Load         string  `json:"load"`
	Pods         int     `json:"pods"`
	RoundTripMs  float64 `json:"roundTripMs"`
	Round        int     `json:"round"`
	ReadySeconds float64 `json:"readySeconds"`
	GoneSeconds  float64 `json:"goneSeconds"`
	// SecretsGoneSeconds ends when no token Secret is left either.
	SecretsGoneSeconds float64 `json:"secretsGoneSeconds"`
	// OtherCores is the average number of cores that other programs used during the sample.
	OtherCores float64 `json:"otherCores"`
	// Start is the cost of starting the pods, Whole that of starting and deleting them. Both extend until the clusters
	// are idle.
	Start *costs `json:"start,omitempty"`
	Whole *costs `json:"whole,omitempty"`
	// WorkingSetMiB is read when all pods are Ready.
	WorkingSetMiB *memoryUsage `json:"workingSetMiB,omitempty"`

	// Only -scale sets the following. Watches is read with WorkingSetMiB.
	Stage   string       `json:"stage,omitempty"`
	PeakMiB *memoryUsage `json:"peakWorkingSetMiB,omitempty"`
	Watches *watchCounts `json:"watches,omitempty"`
}

// runner runs loads on a testbed.
type runner struct {
	options  options
	testbed  *testbed
	result   *result
	logger   *progressLogger
	profiler *profiler // nil if no profiles are taken
}

// job is one load to measure.
type job struct {
	load string
	pods int
	rtt  time.Duration
}

// jobs returns the jobs of one round. Loads that are compared are adjacent, and their order rotates with the round.
// Only the first round has jobs with added latency, which would otherwise take half of the run.
func jobs(o options, round int) []job {
	var all []job
	for _, n := range o.pods {
		group := []job{{loadPlain, n, 0}, {loadFloor, n, 0}, {loadSpillway, n, 0}}
		if n == o.maxPods() && round == 0 {
			for _, rtt := range o.rtts[1:] {
				group = append(group, job{loadSpillway, n, rtt})
			}
		}
		first := round % len(group)
		all = append(append(all, group[first:]...), group[:first]...)
	}

	return all
}

// warmUp runs each load once and discards the sample, to warm up caches, connections and heaps.
func (s *runner) warmUp(ctx context.Context) error {
	n := min(100, s.options.maxPods())
	s.logger.printf("warming up with %d pods of each load", n)
	for _, load := range []string{loadPlain, loadFloor, loadSpillway} {
		if _, err := s.runJob(ctx, job{load, n, 0}); err != nil {
			return err
		}
	}
	return nil
}

// runRounds runs the jobs of all rounds and records the samples.
func (s *runner) runRounds(ctx context.Context) error {
	for round := range s.options.rounds {
		for _, j := range jobs(s.options, round) {
			s.profiler = newProfiler(s.options.profileDir, fmt.Sprintf("%s-%d-%s-%d", j.load, j.pods, j.rtt, round+1), s.testbed.clustersOf(j.load))
			sample, err := s.runJobWithRetry(ctx, j)
			if err != nil {
				return err
			}
			sample.Round = round + 1
			s.result.Samples = append(s.result.Samples, sample)
			s.logger.printf("round %d of %d: %4d pods, %-8s%s  Ready after %6.2f s, gone after %6.2f s%s", round+1, s.options.rounds,
				j.pods, j.load, rttSuffix(j.rtt), sample.ReadySeconds, sample.GoneSeconds, noiseSuffix(sample.OtherCores))
		}
	}

	return nil
}

// runJobWithRetry runs a job. With -calm it repeats the job, twice at most, if other programs used too much CPU.
func (s *runner) runJobWithRetry(ctx context.Context, j job) (sample, error) {
	const maxAttempts = 3
	for attempt := 1; ; attempt++ {
		if s.options.waitForIdle {
			if err := s.testbed.waitForIdleMachine(ctx); err != nil {
				return sample{}, err
			}
		}

		out, err := s.runJob(ctx, j)
		if err != nil || !s.options.waitForIdle || out.OtherCores < noiseThresholdCores || attempt == maxAttempts {
			return out, err
		}
		s.logger.printf("disturbed: other programs used %.1f cores; retrying", out.OtherCores)
	}
}

func rttSuffix(rtt time.Duration) string {
	if rtt == 0 {
		return ""
	}
	return fmt.Sprintf(" at %s", rtt)
}

// noiseThresholdCores is the CPU usage at which other programs affect the results.
const noiseThresholdCores = 0.1

// noiseSuffix returns a warning for the progress line if cores reaches noiseThresholdCores.
func noiseSuffix(cores float64) string {
	if cores < noiseThresholdCores {
		return ""
	}
	return fmt.Sprintf("  (other programs used %.1f cores)", cores)
}

// runJob starts a load and deletes it, and waits for the clusters to be idle before and after each step.
func (s *runner) runJob(ctx context.Context, j job) (sample, error) {
	out := sample{Load: j.load, Pods: j.pods, RoundTripMs: float64(j.rtt.Milliseconds())}
	if err := s.testbed.setLatency(j.rtt); err != nil {
		return out, err
	}
	if err := s.testbed.settle(ctx); err != nil {
		return out, err
	}

	meter, err := s.testbed.startMeter(ctx, j.load)
	if err != nil {
		return out, err
	}

	stopProfile := s.profiler.startCPU(ctx, "start")
	before := s.testbed.snapshotCPU()
	ready, err := s.testbed.startLoad(ctx, j.load, j.pods)
	out.ReadySeconds = ready.Seconds()
	out.OtherCores = s.testbed.otherCoresSince(before, ready)
	if err := errors.Join(err, stopProfile()); err != nil {
		return out, err
	}
	if err := s.testbed.settle(ctx); err != nil {
		return out, err
	}
	if out.Start, err = meter.read(ctx); err != nil {
		return out, err
	}

	if out.WorkingSetMiB, err = s.testbed.workingSets(); err != nil {
		return out, err
	}
	if out.Watches, err = s.testbed.addedWatches(ctx); err != nil {
		return out, err
	}
	if err := s.profiler.saveHeap(ctx); err != nil {
		return out, err
	}

	stopProfile = s.profiler.startCPU(ctx, "delete")
	before = s.testbed.snapshotCPU()
	gone, err := s.testbed.deleteLoad(ctx, j.load)
	out.OtherCores = max(out.OtherCores, s.testbed.otherCoresSince(before, gone.secrets))
	if err := errors.Join(err, stopProfile()); err != nil {
		return out, err
	}
	if err := s.testbed.settle(ctx); err != nil {
		return out, err
	}

	out.Whole, err = meter.read(ctx)
	out.GoneSeconds = gone.pods.Seconds()
	out.SecretsGoneSeconds = gone.secrets.Seconds()
	return out, err
}

// runSinglePods measures pods sequentially, alternating between plain and offloaded ones.
func (s *runner) runSinglePods(ctx context.Context) error {
	if err := s.testbed.setLatency(0); err != nil {
		return err
	}
	if err := s.testbed.settle(ctx); err != nil {
		return err
	}

	s.result.OnePodSeconds = map[string][]float64{}
	for i := range s.options.singlePods + 1 {
		for _, load := range []string{loadPlain, loadSpillway} {
			took, err := s.testbed.measureSinglePod(ctx, load)
			if err != nil {
				return err
			}
			if i > 0 { // the first pod is a warm-up
				s.result.OnePodSeconds[load] = append(s.result.OnePodSeconds[load], took.Seconds())
			}
		}
	}

	s.logger.printf("%d sequential pods of each kind: done", s.options.singlePods)
	return nil
}

// auditPass counts the writes of spillwayd alone, in clusters with audit logging enabled. Audit logging slows the API
// servers, so this pass is not timed.
func auditPass(ctx context.Context, o options, result *result, logger *progressLogger) error {
	logger.printf("untimed pass: counting spillwayd's API writes")
	o.noControls = true
	b, err := newTestbed(ctx, o, logger, true)
	if err != nil {
		return err
	}
	defer b.close(context.WithoutCancel(ctx))

	n := o.maxPods()
	if err := b.settle(ctx); err != nil {
		return err
	}
	if _, err := b.startLoad(ctx, loadSpillway, min(10, n)); err != nil { // creates the tenant namespace
		return err
	}
	if _, err := b.deleteLoad(ctx, loadSpillway); err != nil {
		return err
	}
	if err := b.settle(ctx); err != nil {
		return err
	}

	before, err := requestCounts(ctx, b.allClusters())
	if err != nil {
		return err
	}
	if _, err := b.startLoad(ctx, loadSpillway, n); err != nil {
		return err
	}
	if err := b.settle(ctx); err != nil {
		return err
	}
	if _, err := b.deleteLoad(ctx, loadSpillway); err != nil {
		return err
	}

	if err := b.settle(ctx); err != nil {
		return err
	}

	after, err := requestCounts(ctx, b.allClusters())
	if err != nil {
		return err
	}

	result.Own = &spillwaydWrites{
		Pods:     n,
		Consumer: countWrites(lab.DiffRequests(before[0], after[0]), lab.Spillwayd),
		Provider: countWrites(lab.DiffRequests(before[1], after[1]), lab.Spillwayd),
	}
	return nil
}
