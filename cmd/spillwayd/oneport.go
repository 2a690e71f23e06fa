//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/httpserver"
	"github.com/spillway-dev/spillway/peering/admission"
	"github.com/spillway-dev/spillway/peering/usage"
	"github.com/spillway-dev/spillway/provider/kubelet"
)

func addOnePort(f *pflag.FlagSet, port *uint16) {
	f.Uint16Var(port, "one-port", 0,
		"answer everything that the API server asks at this one port, for control planes that reach few ports of pods, such as 10250 on private GKE clusters: the webhook, the kubelet APIs of all virtual nodes, and as provider what tenants' pods use. In a cluster only (default: a port for each)")
}

// onePort is where everything is that the API server asks. It calls the webhook by the name of its Service, and all else by the address of a pod,
// which TLS does not name. Nil: there is none.
type onePort struct {
	port   uint16
	others net.Listener // without the connections for the webhook
	usage  atomic.Pointer[http.Handler]
}

// openOnePort listens at the one port, if there is to be one, and tells the options of what is answered there.
func (o *controllerOptions) openOnePort() (*onePort, error) {
	switch {
	case o.onePort == 0:
		return nil, nil
	case o.webhook.address != "" || o.webhook.url != "":
		return nil, errors.New("--one-port has the webhook too: leave out --webhook-address and --webhook-url")
	case !inCluster():
		return nil, errors.New("--one-port needs the Service of the webhook, by whose name the API server asks: run this in a cluster")
	}
	listener, err := net.Listen("tcp", ":"+strconv.Itoa(int(o.onePort)))
	if err != nil {
		return nil, fmt.Errorf("--one-port: %w", err)
	}
	return o.share(listener), nil
}

// share has a listener answer for everything.
func (o *controllerOptions) share(listener net.Listener) *onePort {
	one := &onePort{port: uint16(listener.Addr().(*net.TCPAddr).Port)}
	o.webhook.listener, one.others = httpserver.ByName(listener, admission.ServiceHost)
	o.kubelet.sharedPort, o.usage.one = one.port, one
	return one
}

// mountUsage answers what tenants ask, until unmount is called.
func (p *onePort) mountUsage(handler http.Handler) (unmount func()) {
	p.usage.Store(&handler)
	return func() { p.usage.CompareAndSwap(&handler, nil) }
}

// run answers all but the webhook until ctx ends. Every replica does: one that does not lead says so.
func (p *onePort) run(ctx context.Context, kubelets *kubelets, log *zap.Logger) {
	if p == nil {
		return
	}
	certificate, nodes := kubelets.shared()
	own, err := httpserver.SelfSigned()
	if certificate == nil && err == nil {
		certificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &own.Certificates[0], nil }
	}
	if err == nil {
		err = httpserver.Run(ctx, p.others, kubelet.ServeConfig(p.handler(nodes), certificate, log.Named("one-port")))
	}
	if err != nil {
		log.Error("the API server gets no answers at the one port", zap.Error(err))
	}
}

// handler leaves to nodes all that is not about what tenants' pods use.
func (p *onePort) handler(nodes http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, usage.Path) {
			nodes.ServeHTTP(w, r)
			return
		}
		if tell := p.usage.Load(); tell != nil {
			(*tell).ServeHTTP(w, r)
			return
		}
		http.Error(w, "nobody is told here what pods use: ask the replica of spillwayd that leads", http.StatusServiceUnavailable)
	})
}
