//go:build linux

package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"

	"github.com/spf13/pflag"
	"go.uber.org/zap"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
	"github.com/spillway-dev/spillway/internal/runtime/httpserver/httpauth"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// Values of --http-access. The chart sets Authorized for new installations.
const (
	accessEverybody  = "Everybody"
	accessAuthorized = "Authorized"
)

func addAccessFlag(f *pflag.FlagSet, access *string, paths string) {
	f.StringVar(access, "http-access", accessEverybody,
		"who may read "+paths+" from another host or pod: "+accessEverybody+", or "+accessAuthorized+
			" for HTTPS clients whose bearer token has permission to get that non-resource URL")
}

// newGuard returns a Guard that authorizes callers against the cluster of config, or nil if access is unrestricted.
func newGuard(access string, config *rest.Config, log *zap.Logger) (*httpauth.AuthFilter, error) {
	switch access {
	case accessEverybody:
		return nil, nil
	case accessAuthorized:
	default:
		return nil, fmt.Errorf("--http-access %q: use %s or %s", access, accessEverybody, accessAuthorized)
	}

	client, err := httpauth.NewReviewClient(config)
	if err != nil {
		return nil, err
	}

	reviews, err := httpauth.NewDelegatedAuth(client, nil)
	if err != nil {
		return nil, err
	}
	return &httpauth.AuthFilter{Auth: reviews, Header: report.TokenHeader, Audience: report.Audience, Log: log.Named("http")}, nil
}

// serveDebug serves pprof profiles until ctx is done. There is no write timeout, because the client chooses a profile's
// duration.
func serveDebug(ctx context.Context, address string, log *zap.Logger) {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)

	limits := httpserver.SmallLimits()
	limits.WriteTimeout = 0
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", address)
	if err == nil {
		err = httpserver.Run(ctx, listener, httpserver.Config{Handler: mux, Limits: limits, Log: log.Named("debug")})
	}
	if err != nil {
		log.Warn("cannot serve profiles", zap.Error(err))
	}
}
