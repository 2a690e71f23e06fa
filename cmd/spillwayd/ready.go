//go:build linux

package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/httpserver"
	"github.com/spillway-dev/spillway/peering"
	"github.com/spillway-dev/spillway/peering/ready"
)

// readyOptions are the flags of what global load balancers ask.
type readyOptions struct{ address string }

func (o *readyOptions) addTo(f *pflag.FlagSet) {
	f.StringVar(&o.address, "services-address", "",
		"answer everybody at this address whether exported Services with public names have ready endpoints here, for health checks of global load balancers: GET "+ready.Path+"NAMESPACE/NAME, for example :9642 (default: do not)")
}

// start answers until ctx ends, in running. Every replica does: a load balancer asks any of them. Nil when nobody is to be told.
func (o *readyOptions) start(ctx context.Context, cfg peering.Config, running *sync.WaitGroup) (*ready.Services, error) {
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
	running.Go(func() { services.Run(ctx) })
	running.Go(func() {
		if err := tellStrangers(ctx, listener, services, cfg.Log.Named("services")); err != nil {
			cfg.Log.Error("global load balancers get no answers", zap.Error(err))
		}
	})
	return services, nil
}

// tellStrangers answers until ctx ends, by HTTP and HTTPS.
func tellStrangers(ctx context.Context, listener net.Listener, services http.Handler, log *zap.Logger) error {
	cert, err := httpserver.SelfSigned()
	if err != nil {
		_ = listener.Close() // nobody has been told of it
		return err
	}
	return httpserver.Run(ctx, listener, httpserver.Config{Handler: services, Limits: readyLimits(), TLS: cert, Plain: true, Log: log, Level: zap.DebugLevel})
}

// readyLimits are for strangers: each asks one thing at a time. Those behind a load balancer have one address together.
func readyLimits() httpserver.Limits {
	limits := httpserver.Small()
	limits.Write, limits.Idle = 5*time.Second, time.Second
	limits.Connections, limits.PerCaller = 256, 128
	return limits
}
