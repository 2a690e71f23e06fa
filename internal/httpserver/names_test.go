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

// certified serves the name of its side with a certificate for that name, until the test ends.
func certified(t *testing.T, ctx context.Context, running *sync.WaitGroup, listener net.Listener, name string) {
	t.Helper()
	cert, key, err := MakeCertificate(name, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	running.Go(func() {
		err := Run(ctx, listener, Config{
			Limits: Small(), Log: zap.NewNop(), TLS: &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}},
			Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, name) }),
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	})
}

// TestByName: who asks for the name gets to that server, with its certificate; who asks for another or none, to the other one.
func TestByName(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	at := listener.Addr().String()
	named, others := ByName(listener, "hook.system.svc")
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer running.Wait()
	defer stop()
	certified(t, ctx, &running, named, "hook.system.svc")
	rest, stopRest := context.WithCancel(ctx)
	defer stopRest()
	certified(t, rest, &running, others, "kubelet")

	silent, err := net.Dial("tcp", at) // is in nobody's way
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	for _, row := range []struct{ ask, want string }{
		{"hook.system.svc", "hook.system.svc"}, {"Hook.system.svc", "hook.system.svc"}, {"hook.system", "kubelet"}, {"", "kubelet"},
	} {
		for _, protocol := range []string{"HTTP/1.1", "HTTP/2.0"} {
			transport := &http.Transport{
				TLSClientConfig: &tls.Config{ServerName: row.ask, InsecureSkipVerify: true}, ForceAttemptHTTP2: protocol == "HTTP/2.0", DisableKeepAlives: true,
			}
			answer, err := (&http.Client{Transport: transport}).Get("https://" + at)
			if err != nil {
				t.Fatalf("%q: %v", row.ask, err)
			}
			body, err := io.ReadAll(answer.Body)
			_ = answer.Body.Close()
			if err != nil || string(body) != row.want || answer.TLS.PeerCertificates[0].DNSNames[0] != row.want || answer.Proto != protocol {
				t.Errorf("who asks for %q by %s gets to %q (%s, %v), want %q", row.ask, protocol, body, answer.Proto, err, row.want)
			}
		}
	}
	if answer, err := http.Get("http://" + at); err == nil {
		_ = answer.Body.Close()
		t.Error("somebody without TLS is answered")
	}

	stopRest() // the other goes on
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{ServerName: "hook.system.svc", InsecureSkipVerify: true}, DisableKeepAlives: true}}
	answer, err := client.Get("https://" + at)
	if err != nil {
		t.Fatal(err)
	}
	_ = answer.Body.Close()
	stop()
	running.Wait()
	if _, err := client.Get("https://" + at); err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("after both have ended: %v, want nobody to listen", err)
	}
}
