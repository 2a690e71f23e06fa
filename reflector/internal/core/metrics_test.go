package core

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Each write is timed once, from the earliest change that caused it.
func TestChangeTracker(t *testing.T) {
	k := Key{"far", KindPod, "shop", "web"}
	type timing struct {
		n   int
		sum time.Duration
	}

	for name, test := range map[string]struct {
		steps func(c *ChangeTracker, write func())
		want  timing
	}{
		"a change, then its step": {func(c *ChangeTracker, write func()) {
			c.RecordChange(k, SidePeer)
			<-time.After(time.Second)
			c.BeginReconcile(k)
			write()
		}, timing{1, time.Second}},
		"a change that comes during a step is the next one's": {func(c *ChangeTracker, write func()) {
			c.RecordChange(k, SidePeer)
			c.BeginReconcile(k)
			c.RecordChange(k, SidePeer)
			<-time.After(time.Second)
			write()
			c.BeginReconcile(k)
			write()
		}, timing{2, 2 * time.Second}},
		"a change that comes while a step finds nothing to do": {func(c *ChangeTracker, write func()) {
			c.BeginReconcile(k)
			c.RecordChange(k, SidePeer)
			c.Discard(k)
			<-time.After(time.Second)
			c.BeginReconcile(k)
			write()
		}, timing{1, time.Second}},
		"a step that fails leaves the change to the next one": {func(c *ChangeTracker, write func()) {
			c.RecordChange(k, SidePeer)
			c.BeginReconcile(k)
			<-time.After(time.Second)
			c.RecordChange(k, SidePeer)
			c.BeginReconcile(k)
			write()
		}, timing{1, time.Second}},
		"a step reads the change before it is recorded": {func(c *ChangeTracker, write func()) {
			c.BeginReconcile(k)
			write()
			c.RecordChange(k, SidePeer)
			c.BeginReconcile(k)
			c.Discard(k)
		}, timing{1, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newChangeTracker()
				latency := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "took"})
				test.steps(c, func() { c.observeWrite(k, SidePeer, time.Now(), latency) })
				var m dto.Metric
				if err := latency.Write(&m); err != nil {
					t.Fatal(err)
				}

				got := timing{int(m.Histogram.GetSampleCount()), time.Duration(m.Histogram.GetSampleSum() * float64(time.Second))}
				if got != test.want || len(c.pending) > 0 {
					t.Errorf("%+v, want %+v; %d changes are kept", got, test.want, len(c.pending))
				}
			})
		})
	}
}

// BenchmarkMetrics measures the overhead of the metrics for one pod change that causes one write.
func BenchmarkMetrics(b *testing.B) {
	p := &Pair{Metrics: newPairMetrics("bench"), Changes: newChangeTracker()}
	b.Cleanup(func() { DeleteMetrics("bench") })
	k := Key{"far", KindPod, "shop", "web"}
	b.ReportAllocs()

	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			p.Changes.RecordChange(k, SidePeer)
			p.Changes.BeginReconcile(k)
			p.RecordPodStep(k, StepSetStatus, time.Now(), nil)
			p.Changes.Discard(k)
		}
	})
}
