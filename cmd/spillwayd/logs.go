//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/internal/httpserver"
	"github.com/spillway-dev/spillway/internal/metrics"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/logs"
)

// spillwayNodes selects virtual nodes of Spillway: other virtual kubelets have the type too.
const spillwayNodes = "type=virtual-kubelet," + v1alpha1.LabelPeer

// logsOptions are the flags of spillwayd logs.
type logsOptions struct {
	kubeconfig, context string
	health              healthOptions
	logLevel            string
	store               logs.StoreConfig
}

func logsCommand() *cobra.Command {
	var o logsOptions
	cmd := &cobra.Command{
		Use:   "logs",
		Short: "Bring the logs of offloaded pods into this cluster's log store",
		Long: "Read the logs of all pods on virtual nodes through this cluster's API server, as kubectl logs does, and send them to its log store under\n" +
			"the names that the pods have here. Run one of these in a cluster. If the store is away, logs wait where they are.",
		Example: "  spillwayd logs --url http://victoria-logs.monitoring:9428/insert/opentelemetry/v1/logs\n" +
			"  spillwayd logs --url http://loki.monitoring:3100 --format loki",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runLogs(cmd.Context(), o) },
	}
	f := cmd.Flags()
	f.StringVar(&o.store.URL, "url", "", "where the log store takes logs; without a path, the usual one of the format: /v1/logs or /loki/api/v1/push")
	f.StringVar(&o.store.Format, "format", logs.OTLP, "what it takes: "+logs.OTLP+", OpenTelemetry's protocol over HTTP in protobuf; or "+logs.Loki+", Loki's push API with the labels that Promtail sets")
	f.StringVar(&o.store.HeadersDir, "headers-dir", "", "folder with a file for each header to send, named as the header, for example Authorization; read again for each request (default: none)")
	f.StringVar(&o.store.CAFile, "ca-file", "", "PEM file with authorities of the log store's certificate, beside those of the system (default: none)")
	f.StringVar(&o.kubeconfig, "kubeconfig", "", "kubeconfig of the cluster whose virtual nodes count (default: the cluster this runs in)")
	f.StringVar(&o.context, "context", "", "context of the kubeconfig (default: its current one)")
	f.StringVar(&o.health.address, "http-address", "", "serve /healthz, /readyz and /metrics on this address (default: "+inClusterHTTPAddress+" in a cluster; beside one, nowhere)")
	addAccess(f, &o.health.access, "/metrics")
	f.StringVar(&o.logLevel, "log-level", "info", "debug, info, warn or error")
	if err := cmd.MarkFlagRequired("url"); err != nil {
		panic(err) // it is defined above
	}
	return cmd
}

func runLogs(ctx context.Context, o logsOptions) error {
	log, err := newLogger(o.logLevel)
	if err != nil {
		return err
	}
	defer func() { _ = log.Sync() }() // stderr may be a pipe that cannot be synced
	store, err := logs.NewStore(o.store)
	if err != nil {
		return fmt.Errorf("log store: %w", err)
	}
	config, err := restConfig(controllerOptions{kubeconfig: o.kubeconfig, context: o.context})
	if err != nil {
		return err
	}
	client, err := logs.Client(config)
	if err != nil {
		return err
	}
	guard, err := guardOf(o.health.access, config, log)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var answering sync.WaitGroup
	defer answering.Wait()
	defer cancel(nil)
	h := &health{guard: guard, log: log}
	if h.listener, err = o.health.listen(); err != nil {
		return err
	}
	if h.listener != nil {
		answering.Go(func() {
			if err := h.runLogs(ctx); err != nil {
				cancel(err) // who does not answer here counts as ended
			}
		})
	}
	err = logs.New(logs.Config{Client: client, Nodes: spillwayNodes, Store: store, Namespace: systemNamespace, Log: log}).Run(ctx)
	if cause := context.Cause(ctx); err == nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

// runLogs answers the kubelet and Prometheus until ctx ends. A collector whose store is away is well: a restart would not help.
func (h *health) runLogs(ctx context.Context) error {
	cert, err := httpserver.SelfSigned()
	if err != nil {
		return err
	}
	well := answer(func(*http.Request) error { return nil })
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", h.guard.Protect(metrics.Handler()))
	mux.HandleFunc("GET /healthz", well)
	mux.HandleFunc("GET /readyz", well)
	return httpserver.Run(ctx, h.listener, httpserver.Config{Handler: mux, Limits: httpserver.Small(), TLS: cert, Plain: true, Log: h.log.Named("http")})
}
