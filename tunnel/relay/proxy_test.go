//go:build linux

package relay

import (
	"net/netip"
	"net/url"
	"testing"

	"github.com/spillway-dev/spillway/internal/network/proxydial/proxytest"
)

func TestClient_Proxy(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"only through the proxy", "the proxy refuses the port"} {
		t.Run(name, func(t *testing.T) {
			a := newTestDevice(t, "10.0.0.1")
			b := newTestDevice(t, "10.0.0.2")
			server, _ := startServer(t, "127.0.0.1:0", b.listenAddr())
			proxy := proxytest.Start(t, "gateway.invalid:443", server)
			if name == "only through the proxy" {
				server = "gateway.invalid:443"
			}

			client, err := Dial(Options{Server: server, WireGuard: a.listenAddr(), Proxy: func(*url.URL) (*url.URL, error) { return proxy, nil }})
			if err != nil {
				t.Fatal(err)
			}

			go func() { _ = client.Run(t.Context()) }()
			b.addPeer(a, netip.AddrPort{})
			a.addPeer(b, client.LocalAddr())
			a.pingUntilReceived(b)
		})
	}
}
