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

	"github.com/spillway-dev/spillway/internal/httpserver"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// Who may read /metrics and /report. The chart says Authorized for new installations.
const (
	accessEverybody  = "Everybody"
	accessAuthorized = "Authorized"
)

func addAccess(f *pflag.FlagSet, access *string, paths string) {
	f.StringVar(access, "http-access", accessEverybody, "who may read "+paths+" from another machine or pod: "+accessEverybody+", or "+accessAuthorized+
		": who asks by https with a bearer token, and has the right to get that non-resource URL")
}

// guardOf examines callers at the cluster of config; nil: everybody may read everything.
func guardOf(access string, config *rest.Config, log *zap.Logger) (*httpserver.Guard, error) {
	switch access {
	case accessEverybody:
		return nil, nil
	case accessAuthorized:
	default:
		return nil, fmt.Errorf("--http-access %q: give %s or %s", access, accessEverybody, accessAuthorized)
	}
	client, err := httpserver.ReviewClient(config)
	if err != nil {
		return nil, err
	}
	reviews, err := httpserver.NewReviews(client, nil)
	if err != nil {
		return nil, err
	}
	return &httpserver.Guard{Reviews: reviews, Header: report.TokenHeader, Audience: report.Audience, Log: log.Named("http")}, nil
}

// serveDebug serves profiles until ctx ends. How long one takes is up to who asks.
func serveDebug(ctx context.Context, address string, log *zap.Logger) {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	limits := httpserver.Small()
	limits.Write = 0
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", address)
	if err == nil {
		err = httpserver.Run(ctx, listener, httpserver.Config{Handler: mux, Limits: limits, Log: log.Named("debug")})
	}
	if err != nil {
		log.Warn("profiles are not served", zap.Error(err))
	}
}
