//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"testing"
	"time"

	"go.uber.org/zap"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/leader"
)

// remoteListener makes all connections appear to come from another host.
type remoteListener struct{ net.Listener }

type remoteConn struct{ net.Conn }

func (l remoteListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return remoteConn{conn}, err
}

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 4000} }

// TestHealth_Access checks that metrics need credentials unless access is unrestricted, and that kubelets and other
// replicas need none.
func TestHealth_Access(t *testing.T) {
	for access, metricsStatus := range map[string]int{accessEverybody: http.StatusOK, accessAuthorized: http.StatusUnauthorized} {
		t.Run(access, func(t *testing.T) {
			guard, err := newGuard(access, &rest.Config{Host: "http://127.0.0.1:1"}, zap.NewNop())
			if err != nil {
				t.Fatal(err)
			}

			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}

			candidate := leader.New(leader.Config{Client: fake.NewClientset(), Log: zap.NewNop()})
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() {
				done <- newHealthServer(candidate, nil, guard, zap.NewNop()).Run(ctx, remoteListener{listener})
			}()

			client := http.Client{Timeout: 10 * time.Second,
				Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
			for path, want := range map[string]int{
				"/metrics": metricsStatus, "/healthz": http.StatusOK, "/readyz": http.StatusOK, leader.Path: http.StatusConflict,
			} {
				t.Run(path, func(t *testing.T) {
					for _, scheme := range []string{"http://", "https://"} {
						response, err := client.Get(scheme + listener.Addr().String() + path)
						if err != nil {
							t.Fatal(err)
						}
						_ = response.Body.Close()
						if response.StatusCode != want {
							t.Errorf("%s%s: %d, want %d", scheme, path, response.StatusCode, want)
						}
					}
				})
			}

			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestNewGuard_RejectsUnknownValue(t *testing.T) {
	if _, err := newGuard("Nobody", &rest.Config{}, zap.NewNop()); err == nil {
		t.Error("--http-access Nobody was accepted")
	}
}
