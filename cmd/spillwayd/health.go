//go:build linux

package main

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/health"
	"github.com/spillway-dev/spillway/internal/runtime/httpserver/httpauth"
	"github.com/spillway-dev/spillway/internal/runtime/leader"
)

const (
	// inClusterHTTPAddress is the default of --http-address in a cluster.
	inClusterHTTPAddress = ":9641"
	// inClusterDrainPeriod is longer than it takes for clients to stop using a terminating endpoint.
	inClusterDrainPeriod = 5 * time.Second
)

// inCluster reports whether this process runs in a pod.
func inCluster() bool { return os.Getenv("KUBERNETES_SERVICE_HOST") != "" }

// healthOptions are the flags for health checks, metrics and shutdown.
type healthOptions struct {
	address, access     string
	drain, drainStreams time.Duration
}

func (o *healthOptions) addFlags(f *pflag.FlagSet) {
	drain := time.Duration(0)
	if inCluster() {
		drain = inClusterDrainPeriod
	}

	f.StringVar(&o.address, "http-address", "",
		"serve /healthz, /readyz and /metrics on this address; in a cluster, replicas also watch each other on this port (default: "+
			inClusterHTTPAddress+" in a cluster; otherwise off)")
	addAccessFlag(f, &o.access, "/metrics")
	f.DurationVar(&o.drain, "drain", drain,
		"how long to keep serving the API server after SIGTERM and after releasing leadership, until no more requests are routed here (default: "+
			inClusterDrainPeriod.String()+" in a cluster; otherwise 0)")
	f.DurationVar(&o.drainStreams, "drain-streams", 0,
		"how long exec, attach, port-forward and log streams may continue after SIGTERM; the chart sets it just below the termination grace period")
}

// listen opens the listener early, so that a port conflict fails the start. It returns nil if there is no address.
func (o *healthOptions) listen() (net.Listener, error) {
	address := o.address
	if address == "" && inCluster() {
		address = inClusterHTTPAddress
	}
	if address == "" {
		return nil, nil
	}

	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("--http-address: %w", err)
	}
	return listener, nil
}

// replicaPort returns the port on which the other replicas listen, which is this replica's because they share a
// Deployment. It returns 0 if they cannot be reached.
func replicaPort(listener net.Listener) uint16 {
	if listener == nil || !inCluster() {
		return 0 // replicas outside a cluster have no pod IP to look up
	}
	return uint16(listener.Addr().(*net.TCPAddr).Port)
}

// newHealthServer returns the controller's health server, at which standby replicas also watch the leader.
func newHealthServer(candidate *leader.Candidate, ready health.Check, guard *httpauth.AuthFilter, log *zap.Logger) health.Server {
	return health.Server{
		Live: candidate.Healthy, Ready: ready, Guard: guard, Log: log,
		Extra: map[string]http.Handler{"GET " + leader.Path: candidate},
	}
}
