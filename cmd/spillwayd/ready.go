//go:build linux

package main

import (
	"context"
	"fmt"
	"net"
	"sync"

	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/health"
	"github.com/spillway-dev/spillway/peering"
	"github.com/spillway-dev/spillway/peering/ready"
)

// readyOptions are the flags of the health checks for global load balancers.
type readyOptions struct{ address string }

func (o *readyOptions) addFlags(f *pflag.FlagSet) {
	f.StringVar(&o.address, "services-address", "",
		"serve unauthenticated health checks for global load balancers on this address, for example :9642; they report whether an exported Service with a public DNS name has ready endpoints in this cluster: GET "+
			ready.Path+"NAMESPACE/NAME (default: off)")
}

// start serves the health checks until ctx is done, in goroutines of servers. Every replica does, because a load
// balancer may reach any of them. It returns nil if the health checks are disabled.
func (o *readyOptions) start(ctx context.Context, cfg peering.Config, servers *sync.WaitGroup) (*ready.Services, error) {
	if o.address == "" {
		return nil, nil
	}

	services, err := ready.New(cfg.REST, cfg.Client)
	if err != nil {
		return nil, err
	}

	listener, err := net.Listen("tcp", o.address)
	if err != nil {
		return nil, fmt.Errorf("--services-address: %w", err)
	}

	servers.Go(func() { services.Run(ctx) })
	servers.Go(func() {
		if err := health.ServePublic(ctx, listener, services, cfg.Log.Named("services")); err != nil {
			cfg.Log.Error("cannot serve health checks for global load balancers", zap.Error(err))
		}
	})
	return services, nil
}
