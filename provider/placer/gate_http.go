package placer

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

const (
	// sampleInterval is the time between requests to the gate's URL.
	sampleInterval = 100 * time.Millisecond
	// minSampleDuration is the minimum time of sampling, however short the soak, because a few responses prove little.
	minSampleDuration = time.Second
	// sampleTimeout is the timeout of one request.
	sampleTimeout = time.Second
	// defaultErrorPercent is the default of maxErrorPercent.
	defaultErrorPercent = 1
	// maxResponseBytes is how much of a response body is read.
	maxResponseBytes = 1 << 20
)

// samples holds the request results of one soak period.
type samples struct {
	mu        sync.Mutex
	errors    int             // guarded by mu
	latencies []time.Duration // guarded by mu; includes failed requests
}

func (s *samples) add(latency time.Duration, failed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latencies = append(s.latencies, latency)
	if failed {
		s.errors++
	}
}

// checkHTTP samples the gate's URL until a time and evaluates the results. It returns early once failure is certain.
func (g *gateRunner) checkHTTP(ctx context.Context, mg *v1alpha1.Migration, until time.Time) (migration.GateView, bool) {
	gate := mg.Spec.Gate.HTTP
	if gate == nil {
		g.sleepUntil(ctx, until)
		return migration.GateView{}, false
	}

	start := g.clock.Now()
	if earliest := start.Add(minSampleDuration); until.Before(earliest) {
		until = earliest
	}

	expected := int(until.Sub(start) / sampleInterval)
	var all samples
	var wg sync.WaitGroup
	for next := start; next.Before(until); next = next.Add(sampleInterval) {
		if !g.sleepUntil(ctx, next) {
			break
		}
		wg.Go(func() { g.sample(ctx, gate.URL, &all) })
		if v := all.evaluate(gate, expected); v.State == migration.GateFails {
			wg.Wait()
			return all.evaluate(gate, 0), true
		}
	}

	wg.Wait()
	return all.evaluate(gate, 0), true
}

func (g *gateRunner) sample(ctx context.Context, url string, all *samples) {
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	start := g.clock.Now()
	status, err := g.get(ctx, url)
	all.add(g.clock.Since(start), err != nil || status >= http.StatusInternalServerError)
}

// get requests a URL and discards the response body.
func (g *gateRunner) get(ctx context.Context, url string) (status int, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}

	resp, err := g.http.Do(req)
	if err != nil {
		return 0, err
	}
	defer func() { _ = resp.Body.Close() }()

	if _, err := io.Copy(io.Discard, io.LimitReader(resp.Body, maxResponseBytes)); err != nil {
		return 0, fmt.Errorf("read response from %s: %w", url, err)
	}
	return resp.StatusCode, nil
}

// evaluate compares the samples with the gate's limits. While sampling continues, expected is the final number of
// samples, and evaluate reports only a failure that further samples cannot undo.
func (s *samples) evaluate(gate *v1alpha1.HTTPGate, expected int) migration.GateView {
	s.mu.Lock()
	defer s.mu.Unlock()

	percent := defaultErrorPercent
	if gate.MaxErrorPercent != nil {
		percent = int(*gate.MaxErrorPercent)
	}

	n := max(len(s.latencies), expected)
	if s.errors*100 > percent*n {
		return migration.GateView{State: migration.GateFails,
			Why: fmt.Sprintf("%d of %d requests failed; the limit is %d%%", s.errors, len(s.latencies), percent)}
	}
	if expected > 0 || len(s.latencies) == 0 {
		return migration.GateView{}
	}

	p99 := percentile99(s.latencies)
	if gate.MaxP99 != nil && p99 > gate.MaxP99.Duration {
		return migration.GateView{State: migration.GateFails,
			Why: fmt.Sprintf("p99 of %d requests was %s; the limit is %s", len(s.latencies), p99.Round(time.Millisecond),
				gate.MaxP99.Duration)}
	}

	return migration.GateView{State: migration.GateHolds,
		Why: fmt.Sprintf("%d of %d requests failed, p99 was %s", s.errors, len(s.latencies), p99.Round(time.Millisecond))}
}

// percentile99 returns the 99th percentile by the nearest-rank method.
func percentile99(latencies []time.Duration) time.Duration {
	sorted := slices.Sorted(slices.Values(latencies))
	return sorted[(len(sorted)*99+99)/100-1]
}
