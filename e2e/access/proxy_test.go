//go:build linux

package access

import (
	"bytes"
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"

	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// proxy terminates TLS in front of an API server, as some load balancers do. It has no credential of its own.
type proxy struct {
	server      *httptest.Server
	certificate atomic.Pointer[tls.Certificate]
	// afterWrite, if set, is called when the API server has accepted a write, before the client gets the response.
	afterWrite atomic.Pointer[func(write)]
	// beforeWrite, if set, is called before a write is forwarded.
	beforeWrite atomic.Pointer[func(*http.Request)]
	// denied counts the responses with status 401 or 403.
	denied atomic.Int64
}

// write is a successful write request.
type write struct {
	method, path string
	response     []byte
}

// newProxy starts a proxy with a certificate of the target's CA. It reports all bearer tokens to leaks.
func newProxy(target *lab.Cluster, leaks *leakDetector) (*proxy, error) {
	config := rest.AnonymousClientConfig(target.Config())
	tlsConfig, err := rest.TLSConfigFor(config)
	if err != nil {
		return nil, err
	}

	// Proxies must not share a connection: after a 401, the API server closes it and fails its other requests.
	transport := &http.Transport{TLSClientConfig: tlsConfig, ForceAttemptHTTP2: true}
	address, err := url.Parse(config.Host)
	if err != nil {
		return nil, err
	}

	p := &proxy{}
	if err := p.useCertificateOf(target); err != nil {
		return nil, err
	}

	quiet := log.New(io.Discard, "", 0) // killed clients cause errors
	p.server = httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Transport: transport, ErrorLog: quiet, ModifyResponse: p.observe,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(address)
			r.Out.Header.Del("Accept-Encoding") // so that observe gets plain responses
			leaks.addSecret("a bearer token", strings.TrimPrefix(r.In.Header.Get("Authorization"), "Bearer "))
			if beforeWrite := p.beforeWrite.Load(); beforeWrite != nil && r.In.Method != http.MethodGet {
				(*beforeWrite)(r.In)
			}
		},
	})

	p.server.EnableHTTP2 = true
	p.server.Config.ErrorLog = quiet
	p.server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return &tls.Config{Certificates: []tls.Certificate{*p.certificate.Load()}, NextProtos: []string{"h2", "http/1.1"}}, nil
	}}
	p.server.StartTLS()
	return p, nil
}

func (p *proxy) url() string { return p.server.URL }

// useCertificateOf serves new connections with a certificate of a cluster's CA.
func (p *proxy) useCertificateOf(issuer *lab.Cluster) error {
	cert, key, err := issuer.Issue("proxy", nil, []string{"127.0.0.1"})
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err == nil {
		p.certificate.Store(&pair)
	}
	return err
}

// holdWrites delays writes until count of them have arrived. Each waits at most until its client gives up.
func (p *proxy) holdWrites(count int64) (release func()) {
	var arrived atomic.Int64
	all := make(chan struct{})
	hold := func(r *http.Request) {
		if arrived.Add(1) == count {
			close(all)
		}
		select {
		case <-all:
		case <-r.Context().Done():
		}
	}

	p.beforeWrite.Store(&hold)
	return func() { p.beforeWrite.Store(nil) }
}

func (p *proxy) observe(response *http.Response) error {
	if response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden {
		p.denied.Add(1)
	}

	request := response.Request
	afterWrite := p.afterWrite.Load()
	if afterWrite == nil || request.Method == http.MethodGet || response.StatusCode/100 != 2 || request.URL.Query().Has("dryRun") {
		return nil
	}

	original := response.Body
	defer original.Close()

	body, err := io.ReadAll(original)
	if err != nil {
		return err
	}

	response.Body = io.NopCloser(bytes.NewReader(body))
	(*afterWrite)(write{method: request.Method, path: request.URL.Path, response: body})
	return nil
}
