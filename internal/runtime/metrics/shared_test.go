package metrics

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Two queues are aggregated, and a queue that has shut down no longer contributes.
func TestSharedQueue(t *testing.T) {
	shared := SharedQueue{Name: "test-shared"}
	one, endOne := shared.Open()
	two, endTwo := shared.Open()
	expect := func(when string, depth, unfinished, longest float64) {
		t.Helper()
		for what, row := range map[string]struct {
			gauge prometheus.Gauge
			want  float64
		}{
			"depth":      {queueDepth.WithLabelValues(shared.Name), depth},
			"unfinished": {queueUnfinished.WithLabelValues(shared.Name), unfinished},
			"longest":    {queueLongest.WithLabelValues(shared.Name), longest},
		} {
			var m dto.Metric
			if err := row.gauge.Write(&m); err != nil {
				t.Fatal(err)
			}
			if got := m.Gauge.GetValue(); got != row.want {
				t.Errorf("%s: %s is %g, want %g", when, what, got, row.want)
			}
		}
	}

	for range 2 {
		one.NewDepthMetric("").Inc()
	}

	two.NewDepthMetric("").Inc()
	one.NewUnfinishedWorkSecondsMetric("").Set(5)
	two.NewUnfinishedWorkSecondsMetric("").Set(2)
	one.NewLongestRunningProcessorSecondsMetric("").Set(4)
	two.NewLongestRunningProcessorSecondsMetric("").Set(1)
	expect("both", 3, 7, 4)
	endOne()
	expect("the second alone", 1, 2, 1)
	endTwo()
	expect("none", 0, 0, 0)
}
