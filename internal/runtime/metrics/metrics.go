// Package metrics holds the Prometheus registry of Spillway's programs, the list of all declared metrics, and the
// metrics of API requests and work queues. Other packages declare their own metrics:
//
//	var steps = metrics.NewCounter(metrics.Spec{
//		Name: "spillway_pod_steps_total", Help: "Steps of the pod loop.", In: metrics.Controller, Labels: []string{"peer", "step"},
//	})
//
// Names start with spillway_ and include a base unit. Labels never hold pod names: their cardinality is bounded by the
// number of peers.
package metrics

import (
	"net/http"
	"runtime"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/spillway-dev/spillway/internal/version"
)

// Registry holds all metrics of this process.
var Registry = newRegistry()

func newRegistry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

var buildInfo = NewGauge(Spec{
	Name: "spillway_build_info", Help: "Always 1. The labels describe the build.", In: Both,
	Labels: []string{"version", "commit", "goversion"},
})

// Handler serves the metrics as text, or as protobuf, which includes the native histograms.
func Handler() http.Handler {
	buildInfo.WithLabelValues(version.Version(), version.Commit(), runtime.Version()).Set(1)
	return promhttp.HandlerFor(Registry, promhttp.HandlerOpts{Registry: Registry})
}
