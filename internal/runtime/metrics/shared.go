package metrics

import (
	"sync"

	"k8s.io/client-go/util/workqueue"
)

// SharedQueue aggregates the metrics of several work queues under one name. Only Name needs to be set.
type SharedQueue struct {
	Name string

	mu      sync.Mutex
	longest map[*gaugePart]float64 // guarded by mu
}

// Open returns the metrics provider for one more queue. Call done after that queue has shut down.
func (s *SharedQueue) Open() (provider workqueue.MetricsProvider, done func()) {
	depth := queueDepth.WithLabelValues(s.Name)
	unfinished := queueUnfinished.WithLabelValues(s.Name)
	p := sharedQueueProvider{depth: &gaugePart{add: depth.Add}, unfinished: &gaugePart{add: unfinished.Add}}
	longest := &gaugePart{}
	longest.set = func(v float64) { s.setLongest(longest, v) }
	p.longest = longest
	return p, func() {
		for _, part := range []*gaugePart{p.depth, p.unfinished, p.longest} {
			part.close()
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.longest, longest)
	}
}

// setLongest records the longest-running worker of one queue, and exports the maximum of all queues.
func (s *SharedQueue) setLongest(queue *gaugePart, v float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.longest == nil {
		s.longest = map[*gaugePart]float64{}
	}
	s.longest[queue] = v
	for _, other := range s.longest {
		v = max(v, other)
	}
	queueLongest.WithLabelValues(s.Name).Set(v)
}

// sharedQueueProvider is the metrics provider of one queue of a SharedQueue.
type sharedQueueProvider struct {
	Queues
	depth, unfinished, longest *gaugePart
}

func (p sharedQueueProvider) NewDepthMetric(string) workqueue.GaugeMetric { return p.depth }

func (p sharedQueueProvider) NewUnfinishedWorkSecondsMetric(string) workqueue.SettableGaugeMetric {
	return p.unfinished
}

func (p sharedQueueProvider) NewLongestRunningProcessorSecondsMetric(string) workqueue.SettableGaugeMetric {
	return p.longest
}

// gaugePart is one queue's contribution to a shared gauge.
type gaugePart struct {
	add func(float64) // receives the change; if it is nil, set receives the value
	set func(float64)

	mu     sync.Mutex
	value  float64 // guarded by mu
	closed bool    // guarded by mu
}

var _ workqueue.SettableGaugeMetric = (*gaugePart)(nil)

func (s *gaugePart) update(next func(float64) float64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return
	}

	value := next(s.value)
	if s.add != nil {
		s.add(value - s.value)
	} else {
		s.set(value)
	}
	s.value = value
}

// Inc implements workqueue.GaugeMetric.
func (s *gaugePart) Inc() { s.update(func(v float64) float64 { return v + 1 }) }

// Dec implements workqueue.GaugeMetric.
func (s *gaugePart) Dec() { s.update(func(v float64) float64 { return v - 1 }) }

// Set implements workqueue.SettableGaugeMetric.
func (s *gaugePart) Set(value float64) { s.update(func(float64) float64 { return value }) }

func (s *gaugePart) close() {
	s.Set(0)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}
