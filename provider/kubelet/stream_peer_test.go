package kubelet

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/network/proxydial/proxytest"
)

// The TLS handshake is most of a connection's cost, so any later stream resumes the session.
func TestPeerClient_ResumesTLSSessions(t *testing.T) {
	fake := newFakePeer(t)
	fake.log = func(http.ResponseWriter, *http.Request) {}
	p, err := newPeerClient(fake.config(), streamResponseTimeout)
	if err != nil {
		t.Fatal(err)
	}

	location := p.location("west-shop", "web", "log", nil)
	response, err := (&http.Client{Transport: p.logs}).Get(location.String())
	if err != nil {
		t.Fatal(err)
	}

	_, _ = io.Copy(io.Discard, response.Body)
	_ = response.Body.Close()
	conn, err := p.dialUpgrade(t.Context(), "tcp", location.Host)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()

	if state := conn.(*tls.Conn).ConnectionState(); !state.DidResume || state.NegotiatedProtocol == "h2" {
		t.Errorf("resumed %v, protocol %q", state.DidResume, state.NegotiatedProtocol)
	}
}

func TestPeerClient_Location(t *testing.T) {
	for host, want := range map[string]string{
		"https://west.example":             "http://west.example:443/api/v1/namespaces/n/pods/p/exec?",
		"https://west.example:6443/":       "http://west.example:6443/api/v1/namespaces/n/pods/p/exec?",
		"https://west.example/clusters/a/": "http://west.example:443/clusters/a/api/v1/namespaces/n/pods/p/exec?",
		"https://[2001:db8::1]":            "http://[2001:db8::1]:443/api/v1/namespaces/n/pods/p/exec?",
		"http://west.example":              "http://west.example:80/api/v1/namespaces/n/pods/p/exec?",
		"west.example:8080":                "http://west.example:8080/api/v1/namespaces/n/pods/p/exec?",
	} {
		t.Run(host, func(t *testing.T) {
			p, err := newPeerClient(&rest.Config{Host: host}, streamResponseTimeout)
			if err != nil {
				t.Fatal(err)
			}
			if got := p.location("n", "p", "exec", nil).String() + "?"; got != want {
				t.Errorf("%s: %s, want %s", host, got, want)
			}
		})
	}
}

// Without a CA in the configuration, the peer is verified against the system's CAs.
func TestPeerClient_AlwaysVerifiesTLS(t *testing.T) {
	p, err := newPeerClient(&rest.Config{Host: "https://west.example"}, streamResponseTimeout)
	if err != nil {
		t.Fatal(err)
	}
	if p.tls == nil || p.tls.InsecureSkipVerify || p.tls.ServerName != "west.example" {
		t.Errorf("TLS config %v", p.tls)
	}
}

func TestPeerClient_UsesTheProxy(t *testing.T) {
	fake := newFakePeer(t)
	fake.log = func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "a line") }
	config := rest.CopyConfig(fake.config())
	config.Proxy = http.ProxyURL(proxytest.Start(t, "peer.invalid:443", strings.TrimPrefix(config.Host, "https://")))
	config.ServerName = "127.0.0.1"

	for host, refused := range map[string]bool{"peer.invalid": false, "other.invalid": true} {
		t.Run(host, func(t *testing.T) {
			config.Host = "https://" + host
			p, err := newPeerClient(config, streamResponseTimeout)
			if err != nil {
				t.Fatal(err)
			}

			response, err := (&http.Client{Transport: p.logs}).Get(p.location("west-shop", "web", "log", nil).String())
			if refused {
				if err == nil || !strings.Contains(err.Error(), "403") || strings.Contains(err.Error(), "secret") {
					t.Errorf("%s: %v, want the proxy's refusal without its password", host, err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}

			body, _ := io.ReadAll(response.Body)
			_ = response.Body.Close()
			if string(body) != "a line" {
				t.Errorf("got the log %q", body)
			}

			conn, err := p.dialUpgrade(t.Context(), "tcp", p.base.Host)
			if err != nil {
				t.Fatalf("exec and port-forward: %v", err)
			}
			_ = conn.Close()
		})
	}
}
