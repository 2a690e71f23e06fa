//go:build linux

package main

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

	"github.com/spillway-dev/spillway/internal/httpserver"
	"github.com/spillway-dev/spillway/peering/admission"
)

func TestOnePort_Refusals(t *testing.T) {
	for name, row := range map[string]struct {
		o         controllerOptions
		inCluster bool
		want      string
	}{
		"off":                {controllerOptions{}, true, ""},
		"an address beside":  {controllerOptions{onePort: 10250, webhook: webhookOptions{address: ":9443"}}, true, "leave out --webhook-address"},
		"a URL beside":       {controllerOptions{onePort: 10250, webhook: webhookOptions{url: "https://192.0.2.7"}}, true, "leave out --webhook-address"},
		"outside of cluster": {controllerOptions{onePort: 10250}, false, "run this in a cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("KUBERNETES_SERVICE_HOST", map[bool]string{true: "10.96.0.1"}[row.inCluster])
			one, err := row.o.openOnePort()
			if one != nil || (err == nil) != (row.want == "") || err != nil && !strings.Contains(err.Error(), row.want) {
				t.Errorf("%v, error %v, want %q", one, err, row.want)
			}
		})
	}
}

// TestOnePort: the webhook is found by name, with its own certificate; tenants by their path; all else goes to virtual nodes, of which there are none.
func TestOnePort(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var o controllerOptions
	one := o.share(listener)
	if o.kubelet.sharedPort != one.port || o.usage.one != one || o.webhook.listener.Addr().String() != listener.Addr().String() {
		t.Errorf("the options do not say port %d: %+v", one.port, o)
	}
	config, err := httpserver.SelfSigned()
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer running.Wait()
	defer stop()
	running.Go(func() { one.run(ctx, nil, zap.NewNop()) })
	running.Go(func() {
		steer := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "webhook") })
		if err := httpserver.Run(ctx, o.webhook.listener, httpserver.Config{Handler: steer, Limits: httpserver.Small(), TLS: config, Log: zap.NewNop()}); err != nil {
			t.Error(err)
		}
	})
	ask := func(name, path string) string {
		t.Helper()
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, ServerName: name}}}
		answer, err := client.Get("https://" + listener.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		body, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(answer.StatusCode, " ", string(body))
	}
	const figures = "/v1/resource"
	if got := ask(admission.ServiceHost, "/steer"); got != "200 webhook" {
		t.Errorf("the webhook: %s", got)
	}
	if got := ask("", figures); !strings.HasPrefix(got, "503 ") {
		t.Errorf("what pods use, while nobody tells it: %s", got)
	}
	unmount := one.mountUsage(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.URL.Path) }))
	if got := ask("", figures); got != "200 "+figures {
		t.Errorf("what pods use: %s", got)
	}
	unmount()
	if got := ask("", figures); !strings.HasPrefix(got, "503 ") {
		t.Errorf("what pods use, after the end of the term: %s", got)
	}
	if got := ask("", "/steer"); !strings.HasPrefix(got, "404 ") {
		t.Errorf("the webhook is answered without its name: %s", got)
	}
}
