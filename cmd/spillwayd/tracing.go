//go:build linux

package main

import (
	"context"
	"time"

	"github.com/spf13/pflag"

	"github.com/spillway-dev/spillway/internal/runtime/tracing"
	"github.com/spillway-dev/spillway/internal/version"
)

// traceFlushTimeout bounds how long shutdown waits for spans to be sent.
const traceFlushTimeout = 2 * time.Second

// tracingOptions are the flags of tracing.
type tracingOptions struct {
	endpoint, protocol string
	insecure           bool
	ratio              float64
}

func (o *tracingOptions) addFlags(f *pflag.FlagSet) {
	f.StringVar(&o.endpoint, "otlp-endpoint", "",
		"send traces of pods, from their binding until they are Ready at home, to this OpenTelemetry collector: host:port or a URL (default: no tracing)")
	f.StringVar(&o.protocol, "otlp-protocol", tracing.GRPC,
		"protocol of the collector: grpc (usually port 4317) or http/protobuf (port 4318)")
	f.BoolVar(&o.insecure, "otlp-insecure", false, "connect to the collector without TLS; for a collector in the same pod or cluster")
	f.Float64Var(&o.ratio, "otlp-sample-ratio", 0.1, "fraction of pods to trace, from 0 to 1; each pod produces about ten spans")
}

// start starts tracing if it is enabled. flush sends the remaining spans.
func (o *tracingOptions) start(ctx context.Context, identity, clusterID string) (flush func(), err error) {
	stop, err := tracing.Start(ctx, tracing.Config{
		Endpoint: o.endpoint, Protocol: o.protocol, Insecure: o.insecure, SampleRatio: o.ratio,
		Service: "spillwayd", Version: version.Version(), Instance: identity, Attributes: map[string]string{"k8s.cluster.uid": clusterID},
	})
	if err != nil {
		return nil, err
	}

	return func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), traceFlushTimeout)
		defer cancel()
		_ = stop(ctx) // an unreachable collector must not fail the shutdown
	}, nil
}
