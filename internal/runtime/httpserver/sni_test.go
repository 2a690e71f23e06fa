package httpserver

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
)

// serveName runs a server that has a certificate for name and responds with name, until ctx is done.
func serveName(t *testing.T, ctx context.Context, running *sync.WaitGroup, listener net.Listener, name string) {
	t.Helper()
	cert, key, err := GenerateSelfSignedCertKey(name, time.Hour)
	if err != nil {
		t.Fatal(err)
	}

	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}

	running.Go(func() {
		err := Run(ctx, listener, Config{
			Limits: SmallLimits(), Log: zap.NewNop(), TLS: &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}},
			Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, name) }),
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	})
}

func TestSplitBySNI(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := listener.Addr().String()
	named, others := SplitBySNI(listener, "hook.system.svc")
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer running.Wait()
	defer stop()
	serveName(t, ctx, &running, named, "hook.system.svc")
	rest, stopRest := context.WithCancel(ctx)
	defer stopRest()
	serveName(t, rest, &running, others, "kubelet")

	silent, err := net.Dial("tcp", addr) // must not block other clients
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	for _, row := range []struct{ serverName, want string }{
		{"hook.system.svc", "hook.system.svc"}, {"Hook.system.svc", "hook.system.svc"}, {"hook.system", "kubelet"}, {"", "kubelet"},
	} {
		t.Run(row.serverName, func(t *testing.T) {
			for _, protocol := range []string{"HTTP/1.1", "HTTP/2.0"} {
				transport := &http.Transport{
					TLSClientConfig:   &tls.Config{ServerName: row.serverName, InsecureSkipVerify: true},
					ForceAttemptHTTP2: protocol == "HTTP/2.0", DisableKeepAlives: true,
				}
				response, err := (&http.Client{Transport: transport}).Get("https://" + addr)
				if err != nil {
					t.Fatalf("%q: %v", row.serverName, err)
				}
				body, err := io.ReadAll(response.Body)
				_ = response.Body.Close()
				if err != nil || string(body) != row.want || response.TLS.PeerCertificates[0].DNSNames[0] != row.want ||
					response.Proto != protocol {
					t.Errorf("server name %q over %s reached %q (%s, %v), want %q", row.serverName, protocol, body,
						response.Proto, err, row.want)
				}
			}
		})
	}
	if response, err := http.Get("http://" + addr); err == nil {
		_ = response.Body.Close()
		t.Error("a plain HTTP request got a response")
	}

	stopRest() // the named server keeps running
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{ServerName: "hook.system.svc",
		InsecureSkipVerify: true}, DisableKeepAlives: true}}
	response, err := client.Get("https://" + addr)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	stop()
	running.Wait()
	if _, err := client.Get("https://" + addr); err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("after both servers stopped: %v, want connection refused", err)
	}
}
