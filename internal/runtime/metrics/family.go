package metrics

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Program identifies the program that exports a metric.
type Program string

// Programs of Spillway.
const (
	Controller Program = "controller"
	Node       Program = "node"
	Both       Program = "both"
	Logs       Program = "logs"
)

// Type is a Prometheus metric type.
type Type string

// Metric types.
const (
	Counter   Type = "counter"
	Gauge     Type = "gauge"
	Histogram Type = "histogram"
)

// Spec describes a metric.
type Spec struct {
	// Name ends in the unit, and in _total for a counter.
	Name string
	// Help is a sentence that explains the value.
	Help string
	// In is the program that exports the metric.
	In Program
	// Labels are the label names. Help explains their values unless they are obvious.
	Labels []string
	// Buckets are the classic buckets of a histogram. The default is DurationBuckets. Native histograms do not use
	// them.
	Buckets []float64
}

// Family is a declared metric.
type Family struct {
	Spec
	Type Type
}

// Unit derives the unit from the name: seconds, timestamp seconds (Unix time), bytes, ratio (0 to 1), or empty for a
// plain number.
func (f Family) Unit() string {
	name := strings.TrimSuffix(f.Name, "_total")
	for _, unit := range []string{"timestamp_seconds", "seconds", "bytes", "ratio"} {
		if strings.HasSuffix(name, "_"+unit) {
			return strings.ReplaceAll(unit, "_", " ")
		}
	}
	return ""
}

// DurationBuckets returns buckets in seconds that span from the response of a nearby API server to a timeout.
func DurationBuckets() []float64 {
	return []float64{.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 15, 60}
}

// declared holds every metric that was declared.
var declared familySet

type familySet struct {
	mu     sync.Mutex
	byName map[string]Family // guarded by mu
}

func (l *familySet) add(t Type, s Spec) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byName == nil {
		l.byName = map[string]Family{}
	}
	if _, ok := l.byName[s.Name]; ok {
		panic("metrics: " + s.Name + " is declared twice")
	}
	l.byName[s.Name] = Family{s, t}
}

// Families returns all metrics that the packages of this process declare, sorted by name.
func Families() []Family {
	declared.mu.Lock()
	defer declared.mu.Unlock()
	out := make([]Family, 0, len(declared.byName))
	for _, f := range declared.byName {
		out = append(out, f)
	}
	slices.SortFunc(out, func(a, b Family) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// NewCounter declares and registers a counter. It is exported once it has a value.
func NewCounter(s Spec) *prometheus.CounterVec {
	declared.add(Counter, s)
	v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: s.Name, Help: s.Help}, s.Labels)
	Registry.MustRegister(v)
	return v
}

// NewGauge declares and registers a gauge. It is exported once it has a value.
func NewGauge(s Spec) *prometheus.GaugeVec {
	declared.add(Gauge, s)
	v := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: s.Name, Help: s.Help}, s.Labels)
	Registry.MustRegister(v)
	return v
}

// NewHistogram declares and registers a histogram, both classic and native. It is exported once it has a value.
func NewHistogram(s Spec) *prometheus.HistogramVec {
	declared.add(Histogram, s)
	if s.Buckets == nil {
		s.Buckets = DurationBuckets()
	}
	v := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: s.Name, Help: s.Help, Buckets: s.Buckets,
		NativeHistogramBucketFactor: 1.1, NativeHistogramMaxBucketNumber: 100, NativeHistogramMinResetDuration: time.Hour,
	}, s.Labels)
	Registry.MustRegister(v)
	return v
}
