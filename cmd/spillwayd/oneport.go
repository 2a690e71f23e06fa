//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"

	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/cmd/spillwayd/internal/oneport"
)

func addOnePortFlag(f *pflag.FlagSet, port *uint16) {
	f.Uint16Var(port, "one-port", 0,
		"serve all requests from the API server on this port, for control planes that reach few ports of pods, such as 10250 on private GKE clusters: the webhook, the kubelet APIs of all virtual nodes and, as a provider, the resource usage of tenants' pods; only in a cluster (default: separate ports)")
}

// listenOnePort listens on --one-port, and configures the servers that share it. It returns nil if the flag is not set.
func (o *controllerOptions) listenOnePort() (*oneport.Server, error) {
	switch {
	case o.onePort == 0:
		return nil, nil
	case o.webhook.address != "" || o.webhook.url != "":
		return nil, errors.New("--one-port includes the webhook: remove --webhook-address and --webhook-url")
	case !inCluster():
		return nil, errors.New("--one-port needs the API server to call the webhook through its Service: run this in a cluster")
	}

	listener, err := net.Listen("tcp", ":"+strconv.Itoa(int(o.onePort)))
	if err != nil {
		return nil, fmt.Errorf("--one-port: %w", err)
	}
	return o.shareListener(listener), nil
}

// shareListener configures the webhook, the kubelet API and the usage server to use one listener.
func (o *controllerOptions) shareListener(listener net.Listener) *oneport.Server {
	server := oneport.New(listener)
	o.webhook.listener = server.Webhook
	o.kubelet.sharedPort = server.Port
	o.usage.onePort = server
	return server
}

// serveOnePort runs server, if there is one, until ctx is done.
func serveOnePort(ctx context.Context, server *oneport.Server, kubelets *kubeletAPI, log *zap.Logger) {
	if server != nil {
		certificate, nodes := kubelets.shared()
		server.Run(ctx, certificate, nodes, log)
	}
}
