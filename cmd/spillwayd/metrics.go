//go:build linux

package main

import (
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/internal/runtime/tracing"
)

var leaderGauge = metrics.NewGauge(metrics.Spec{
	Name: "spillway_leader", Help: "1 while this replica is the leader, 0 after it has lost leadership; absent until it first becomes the leader.",
	In: metrics.Controller,
})

// markLeader sets the leader gauge until the returned function is called.
func markLeader() (unmark func()) {
	leaderGauge.WithLabelValues().Set(1)
	return func() { leaderGauge.WithLabelValues().Set(0) }
}

// instrumentClient adds metrics and tracing to the requests to this cluster's API server, and tracks that server's
// clock from the responses.
func instrumentClient(config *rest.Config) {
	config.Wrap(serverclock.Home.Transport)
	config.Wrap(metrics.Transport(metrics.Home, ""))
	config.Wrap(tracing.Transport(metrics.Home, ""))
}
