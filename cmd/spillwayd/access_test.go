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

	"github.com/spillway-dev/spillway/internal/leader"
)

// far has all connections come from another machine.
type far struct{ net.Listener }

type farConn struct{ net.Conn }

func (l far) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return farConn{conn}, err
}

func (farConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 4000} }

// TestHealth_WhoMayRead: figures are for those who are known, unless an installation is open; kubelets and the other replicas ask without a token.
func TestHealth_WhoMayRead(t *testing.T) {
	for access, figures := range map[string]int{accessEverybody: http.StatusOK, accessAuthorized: http.StatusUnauthorized} {
		t.Run(access, func(t *testing.T) {
			guard, err := guardOf(access, &rest.Config{Host: "http://127.0.0.1:1"}, zap.NewNop())
			if err != nil {
				t.Fatal(err)
			}
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			fine := func(*http.Request) error { return nil }
			h := &health{listener: far{listener}, guard: guard, alive: fine, ready: fine, log: zap.NewNop()}
			candidate := leader.New(leader.Config{Client: fake.NewClientset(), Log: zap.NewNop()})
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() { ended <- h.run(ctx, candidate) }()
			client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
			for path, want := range map[string]int{
				"/metrics": figures, "/healthz": http.StatusOK, "/readyz": http.StatusOK, leader.Path: http.StatusConflict,
			} {
				for _, scheme := range []string{"http://", "https://"} {
					response, err := client.Get(scheme + listener.Addr().String() + path)
					if err != nil {
						t.Fatal(err)
					}
					if _ = response.Body.Close(); response.StatusCode != want {
						t.Errorf("%s%s: %d, want %d", scheme, path, response.StatusCode, want)
					}
				}
			}
			cancel()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestGuardOf_NeedsAWordItKnows(t *testing.T) {
	if _, err := guardOf("Nobody", &rest.Config{}, zap.NewNop()); err == nil {
		t.Error("--http-access Nobody is taken")
	}
}
