// Package proxytest has an HTTP CONNECT proxy for tests.
package proxytest

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
)

// Handler is a proxy that connects each request to the address that target returns, or refuses it if that is "".
func Handler(target func(*http.Request) string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		address := target(r)
		if r.Method != http.MethodConnect || address == "" {
			w.WriteHeader(http.StatusForbidden)
			return
		}

		upstream, err := net.Dial("tcp", address)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer upstream.Close()

		client, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer client.Close()

		_, _ = io.WriteString(client, "HTTP/1.1 200 Connection established\r\n\r\n")
		go func() {
			_, _ = io.Copy(upstream, client)
			_ = upstream.Close()
		}()
		_, _ = io.Copy(client, upstream)
	}
}

// Start returns the URL, with credentials, of a proxy on loopback that connects requests for name to target, and refuses
// all others.
func Start(t testing.TB, name, target string) *url.URL {
	server := httptest.NewServer(Handler(func(r *http.Request) string {
		if r.Host != name || r.Header.Get("Proxy-Authorization") != "Basic dXNlcjpzZWNyZXQ=" {
			return ""
		}
		return target
	}))
	t.Cleanup(server.Close)
	return &url.URL{Scheme: "http", User: url.UserPassword("user", "secret"), Host: server.Listener.Addr().String()}
}
