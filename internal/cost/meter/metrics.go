package meter

import (
	"cmp"
	"strconv"

	"github.com/spillway-dev/spillway/internal/cost"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
)

var (
	unregistered = metrics.NewCollector()

	requestedSeconds = unregistered.Counter(metrics.Spec{
		Name: cost.MetricSeconds, In: metrics.Controller,
		Labels: []string{"namespace", "peer", "pool", "resource", "currency", "since", "term"},
		Help: "Requests of the pods in peers multiplied by time. The resource is cpu (cores), memory (GiB), gpu, other (further " +
			"extended resources) or no-requests (pods without requests). The currency is " +
			"unknown for usage without a price. The label since is the Unix time at which the counter started. The value " +
			"continues across leaders; the label term is the Unix time at which this leader took over. " +
			"A series ends an hour after its last pod.",
	})
	totalCost = unregistered.Counter(metrics.Spec{
		Name: cost.MetricCost, In: metrics.Controller,
		Labels: []string{"namespace", "peer", "pool", "resource", "currency", "since", "term"},
		Help:   "Cost of spillway_requested_resource_seconds_total, with its labels. Usage without a price has no series.",
	})
	hourlyRate = unregistered.Gauge(metrics.Spec{
		Name: "spillway_cost_hourly_rate", In: metrics.Controller,
		Labels: []string{"namespace", "peer", "pool", "resource", "currency"},
		Help:   "Current cost per hour of the requests that have a price.",
	})
	unpricedRequests = unregistered.Gauge(metrics.Spec{
		Name: "spillway_cost_unpriced_requests", In: metrics.Controller, Labels: []string{"namespace", "peer", "pool", "resource"},
		Help: "Current requests that have no price, in cores, GiB, devices or pods.",
	})
	failingCheckpoints = unregistered.Gauge(metrics.Spec{
		Name: cost.MetricFailing, In: metrics.Controller,
		Help: "Peers for which the leader cannot read or write the ConfigMap that carries the cost counters to the next leader.",
	})

	collector = unregistered.Register()
)

// collect returns the callback for scrapes. With the label term, a replica that leads a second time exports new series.
// Otherwise increase() would count the term of the other replica twice.
func (m *Meter) collect(term int64) func(*metrics.Sink) {
	return func(sink *metrics.Sink) {
		var all []Counter
		failing := 0.0
		m.mu.Lock()
		now := m.cfg.Now()
		for _, p := range m.peers {
			all = append(all, p.counters.list()...)
			failing += metrics.FromBool(p.failing)
		}
		m.mu.Unlock()

		sink.Set(failingCheckpoints, failing)
		for _, c := range all {
			c = c.at(now)
			labels := []string{c.Namespace, c.Peer, c.Pool, string(c.Resource), cmp.Or(c.Currency, cost.Unknown),
				strconv.FormatInt(c.Since, 10), strconv.FormatInt(term, 10)}
			sink.Set(requestedSeconds, c.Seconds, labels...)
			if c.Currency != "" {
				sink.Set(totalCost, c.Cost, labels...)
			}
			switch {
			case c.Amount == 0:
			case c.Currency == "":
				sink.Set(unpricedRequests, c.Amount, labels[:4]...)
			default:
				sink.Set(hourlyRate, c.Amount*c.Price, labels[:5]...)
			}
		}
	}
}
