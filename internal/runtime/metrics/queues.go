package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/client-go/util/workqueue"
)

var (
	queueDepth = NewGauge(Spec{
		Name: "spillway_workqueue_depth", Help: "Keys waiting in a work queue.", In: Controller, Labels: []string{"queue"},
	})
	queueAdds = NewCounter(Spec{
		Name: "spillway_workqueue_adds_total", Help: "Keys added to a work queue.", In: Controller, Labels: []string{"queue"},
	})
	queueLatency = NewHistogram(Spec{
		Name: "spillway_workqueue_queue_duration_seconds",
		Help: "Time that a key waited in a work queue before it was processed.", In: Controller,
		Labels: []string{"queue"}, Buckets: queueBuckets(),
	})
	queueWorkDuration = NewHistogram(Spec{
		Name: "spillway_workqueue_work_duration_seconds", Help: "Time taken to process a key.", In: Controller,
		Labels: []string{"queue"}, Buckets: queueBuckets(),
	})
	queueUnfinished = NewGauge(Spec{
		Name: "spillway_workqueue_unfinished_work_seconds", Help: "Total time spent so far on the keys that are being processed.",
		In: Controller, Labels: []string{"queue"},
	})
	queueLongest = NewGauge(Spec{
		Name: "spillway_workqueue_longest_running_processor_seconds",
		Help: "Time that the longest-running worker has spent on its current key.",
		In:   Controller, Labels: []string{"queue"},
	})
	queueRetries = NewCounter(Spec{
		Name: "spillway_workqueue_retries_total", Help: "Keys requeued after a failure.", In: Controller, Labels: []string{"queue"},
	})
)

// queueBuckets start at 10 µs, the duration of a reconcile that writes nothing.
func queueBuckets() []float64 {
	return []float64{.00001, .0001, .001, .005, .025, .1, .5, 2.5, 10}
}

// Queues is the metrics provider for work queues. Unnamed queues have no metrics.
type Queues struct{}

var _ workqueue.MetricsProvider = Queues{}

// NewDepthMetric implements workqueue.MetricsProvider. It resets the value that an earlier queue of that name left.
func (Queues) NewDepthMetric(name string) workqueue.GaugeMetric {
	return resetGauge(queueDepth, name)
}

// NewAddsMetric implements workqueue.MetricsProvider.
func (Queues) NewAddsMetric(name string) workqueue.CounterMetric {
	return queueAdds.WithLabelValues(name)
}

// NewLatencyMetric implements workqueue.MetricsProvider.
func (Queues) NewLatencyMetric(name string) workqueue.HistogramMetric {
	return queueLatency.WithLabelValues(name)
}

// NewWorkDurationMetric implements workqueue.MetricsProvider.
func (Queues) NewWorkDurationMetric(name string) workqueue.HistogramMetric {
	return queueWorkDuration.WithLabelValues(name)
}

// NewUnfinishedWorkSecondsMetric implements workqueue.MetricsProvider.
func (Queues) NewUnfinishedWorkSecondsMetric(name string) workqueue.SettableGaugeMetric {
	return resetGauge(queueUnfinished, name)
}

// NewLongestRunningProcessorSecondsMetric implements workqueue.MetricsProvider.
func (Queues) NewLongestRunningProcessorSecondsMetric(name string) workqueue.SettableGaugeMetric {
	return resetGauge(queueLongest, name)
}

// NewRetriesMetric implements workqueue.MetricsProvider.
func (Queues) NewRetriesMetric(name string) workqueue.CounterMetric {
	return queueRetries.WithLabelValues(name)
}

func resetGauge(v *prometheus.GaugeVec, name string) prometheus.Gauge {
	g := v.WithLabelValues(name)
	g.Set(0)
	return g
}
