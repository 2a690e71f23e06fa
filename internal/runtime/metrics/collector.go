package metrics

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// Collector computes metrics at scrape time from callbacks. The metrics cost nothing between scrapes, and disappear
// with the objects that they describe. Declare one per package. Safe for concurrent use.
type Collector struct {
	descs []*prometheus.Desc

	mu      sync.Mutex
	sources map[*source]struct{} // guarded by mu
}

// source wraps a callback, so that its address can be a map key.
type source struct{ collect func(*Sink) }

// Value is a metric of a Collector.
type Value struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
}

// NewCollector returns a Collector without metrics.
func NewCollector() *Collector {
	return &Collector{sources: map[*source]struct{}{}}
}

// Gauge declares a gauge. It must be called before Register.
func (s *Collector) Gauge(spec Spec) Value { return s.value(Gauge, prometheus.GaugeValue, spec) }

// Counter declares a counter whose value the callback provides. It must be called before Register.
func (s *Collector) Counter(spec Spec) Value { return s.value(Counter, prometheus.CounterValue, spec) }

func (s *Collector) value(t Type, kind prometheus.ValueType, spec Spec) Value {
	declared.add(t, spec)
	desc := prometheus.NewDesc(spec.Name, spec.Help, spec.Labels, nil)
	s.descs = append(s.descs, desc)
	return Value{desc, kind}
}

// Register adds s to the Registry and returns s.
func (s *Collector) Register() *Collector {
	Registry.MustRegister(s)
	return s
}

// Add calls collect on each scrape until stop is called. collect must be fast and safe for concurrent use.
func (s *Collector) Add(collect func(*Sink)) (stop func()) {
	src := &source{collect}
	s.mu.Lock()
	s.sources[src] = struct{}{}
	s.mu.Unlock()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.sources, src)
	}
}

// Describe implements prometheus.Collector.
func (s *Collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range s.descs {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (s *Collector) Collect(out chan<- prometheus.Metric) {
	s.mu.Lock()
	sources := make([]*source, 0, len(s.sources))
	for src := range s.sources {
		sources = append(sources, src)
	}
	s.mu.Unlock()
	for _, src := range sources {
		src.collect(&Sink{out})
	}
}

// Sink receives the samples of a callback.
type Sink struct{ out chan<- prometheus.Metric }

// Set emits a sample. It panics unless there is one value for each declared label, in order.
func (s *Sink) Set(v Value, value float64, labels ...string) {
	s.out <- prometheus.MustNewConstMetric(v.desc, v.kind, value, labels...)
}

// FromBool returns 1 for true and 0 for false.
func FromBool(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
