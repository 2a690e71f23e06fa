//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/internal/runtime/health"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/logs"
)

// virtualNodeSelector selects Spillway's virtual nodes. Other virtual kubelets use the type label too.
const virtualNodeSelector = "type=virtual-kubelet," + v1alpha1.LabelPeer

// logsOptions are the flags of spillwayd logs.
type logsOptions struct {
	client   clientOptions
	health   healthOptions
	logLevel string
	store    logs.StoreConfig
}

func logsCommand() *cobra.Command {
	var o logsOptions
	cmd := &cobra.Command{
		Use:   "logs",
		Short: "Ship the logs of offloaded pods to this cluster's log store",
		Long: "Read the logs of all pods on virtual nodes through this cluster's API server, as kubectl logs does, and send them to its log store under\n" +
			"the pods' names in this cluster. Run one instance per cluster. While the store is unavailable, the logs stay at their source.",
		Example: "  spillwayd logs --url http://victoria-logs.monitoring:9428/insert/opentelemetry/v1/logs\n" +
			"  spillwayd logs --url http://loki.monitoring:3100 --format loki",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runLogs(cmd.Context(), o) },
	}

	f := cmd.Flags()
	f.StringVar(&o.store.URL, "url", "",
		"ingestion URL of the log store; the path defaults to that of the format: /v1/logs or /loki/api/v1/push")
	f.StringVar(&o.store.Format, "format", logs.OTLP,
		"format of the log store: "+logs.OTLP+", OpenTelemetry's protocol over HTTP in protobuf; or "+logs.Loki+
			", Loki's push API with the labels that Promtail sets")
	f.StringVar(&o.store.HeadersDir, "headers-dir", "",
		"directory with one file per HTTP header to send, named after the header, for example Authorization; reloaded for each request (default: none)")
	f.StringVar(&o.store.CAFile, "ca-file", "",
		"PEM file with CAs for the log store's certificate, in addition to the system's (default: none)")
	o.client.addFlags(f)
	f.StringVar(&o.health.address, "http-address", "",
		"serve /healthz, /readyz and /metrics on this address (default: "+inClusterHTTPAddress+" in a cluster; otherwise off)")
	addAccessFlag(f, &o.health.access, "/metrics")
	f.StringVar(&o.logLevel, "log-level", "info", "debug, info, warn or error")
	if err := cmd.MarkFlagRequired("url"); err != nil {
		panic(err) // the flag is defined above
	}

	return cmd
}

func runLogs(ctx context.Context, o logsOptions) error {
	log, err := newLogger(o.logLevel)
	if err != nil {
		return err
	}
	defer func() { _ = log.Sync() }() // Sync fails if stderr is a pipe

	store, err := logs.NewStore(o.store)
	if err != nil {
		return fmt.Errorf("log store: %w", err)
	}

	config, err := o.client.restConfig()
	if err != nil {
		return err
	}

	client, err := logs.Client(config)
	if err != nil {
		return err
	}

	guard, err := newGuard(o.health.access, config, log)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	var servers sync.WaitGroup
	defer servers.Wait()
	defer cancel(nil)

	listener, err := o.health.listen()
	if err != nil {
		return err
	}

	if listener != nil {
		servers.Go(func() {
			// The checks always pass: a restart would not help while the store is unavailable.
			if err := (health.Server{Guard: guard, Log: log}).Run(ctx, listener); err != nil {
				cancel(err)
			}
		})
	}

	err = logs.New(logs.Config{Client: client, Nodes: virtualNodeSelector, Store: store,
		Namespace: v1alpha1.SystemNamespace, Log: log}).Run(ctx)
	if cause := context.Cause(ctx); err == nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}
