package oneport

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

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
	"github.com/spillway-dev/spillway/peering/admission"
)

// TestServer checks that webhook requests are routed by TLS server name, usage requests by path, and all others to the
// kubelet APIs.
func TestServer(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	server := New(listener)
	config, err := httpserver.SelfSigned()
	if err != nil {
		t.Fatal(err)
	}

	var wg sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer wg.Wait()
	defer stop()

	wg.Go(func() { server.Run(ctx, nil, http.NotFoundHandler(), zap.NewNop()) })
	wg.Go(func() {
		webhook := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "webhook") })
		if err := httpserver.Run(ctx, server.Webhook,
			httpserver.Config{Handler: webhook, Limits: httpserver.SmallLimits(), TLS: config, Log: zap.NewNop()}); err != nil {
			t.Error(err)
		}
	})

	get := func(name, path string) string {
		t.Helper()
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true,
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true, ServerName: name}}}
		response, err := client.Get("https://" + listener.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()

		body, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(response.StatusCode, " ", string(body))
	}

	const usagePath = "/v1/resource"
	if got := get(admission.ServiceHost, "/steer"); got != "200 webhook" {
		t.Errorf("the webhook: %s", got)
	}
	if got := get("", usagePath); !strings.HasPrefix(got, "503 ") {
		t.Errorf("usage before it is mounted: %s", got)
	}

	unmount := server.MountUsage(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.URL.Path) }))
	if got := get("", usagePath); got != "200 "+usagePath {
		t.Errorf("usage: %s", got)
	}

	unmount()
	if got := get("", usagePath); !strings.HasPrefix(got, "503 ") {
		t.Errorf("usage after it is unmounted: %s", got)
	}
	if got := get("", "/steer"); !strings.HasPrefix(got, "404 ") {
		t.Errorf("the webhook path without its server name: %s", got)
	}
}
