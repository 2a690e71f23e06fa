package kubelet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/transport/spdy"
	"k8s.io/streaming/pkg/httpstream"
)

func TestStreams_PortForward(t *testing.T) {
	f := newFixture(t)
	u := f.url(t, "/portForward/shop/web")
	transport, upgrader, err := spdy.RoundTripperFor(f.caller)
	if err != nil {
		t.Fatal(err)
	}

	socket, err := portforward.NewSPDYOverWebsocketDialerForStreaming(u, f.caller)
	if err != nil {
		t.Fatal(err)
	}

	for name, dialer := range map[string]httpstream.Dialer{
		"SPDY":      spdy.NewDialerForStreaming(upgrader, &http.Client{Transport: transport}, http.MethodPost, u),
		"WebSocket": socket,
	} {
		t.Run(name, func(t *testing.T) {
			stop := make(chan struct{})
			ready := make(chan struct{})
			f, err := portforward.NewOnAddressesForStreaming(dialer, []string{"127.0.0.1"}, []string{"0:8080"}, stop,
				ready, io.Discard, io.Discard)
			if err != nil {
				t.Fatal(err)
			}

			ended := make(chan error, 1)
			go func() { ended <- f.ForwardPorts() }()
			waitForSignal(t, "the forwarder is ready", ready)
			ports, err := f.GetPorts()
			if err != nil {
				t.Fatal(err)
			}

			for range 2 { // sequential connections over the same stream
				expectEcho(t, fmt.Sprintf("127.0.0.1:%d", ports[0].Local))
			}

			close(stop)
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
}

func expectEcho(t *testing.T, address string) {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()

	if _, err := io.WriteString(conn, "hello\x00"); err != nil {
		t.Fatal(err)
	}
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}

	got, err := io.ReadAll(conn)
	if err != nil || string(got) != "8080:hello\x00" {
		t.Errorf("%v, %q", err, got)
	}
}

// identityHeaders returns headers that could identify the caller to the peer, or impersonate another user.
func identityHeaders() http.Header {
	return http.Header{
		"Authorization": {"Bearer caller-token"}, "Cookie": {"session=1"}, "Impersonate-User": {"admin"},
		"Impersonate-Group": {"system:masters"}, "Impersonate-Uid": {"1"}, "Impersonate-Extra-Scopes": {"all"},
		"X-Remote-User": {"admin"}, "X-Remote-Group": {"system:masters"}, "X-Remote-Extra-Scopes": {"all"}, "X-Remote-Uid": {"1"},
		"X-Forwarded-For": {"192.0.2.1"}, "X-Forwarded-Host": {"evil"}, "X-Forwarded-Proto": {"https"}, "Forwarded": {"for=192.0.2.1"},
		"User-Agent": {"caller"}, "Spillway-Authorization": {"Bearer caller-token"}, "Te": {"trailers"}, "Accept-Encoding": {"gzip"},
		"Kubectl-Command": {"kubectl exec"}, "X-Real-Ip": {"192.0.2.1"}, "Via": {"1.1 caller"}, "Proxy-Authorization": {"Basic eDp5"},
	}
}

func TestStreams_StripsCallerHeaders(t *testing.T) {
	for name, row := range map[string]struct {
		path  string
		extra http.Header
		want  http.Header
	}{
		"log": {"/containerLogs/shop/web/main", nil, http.Header{"Connection": {"close"}}},
		"log with upgrade headers": {"/containerLogs/shop/web/main",
			http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}, http.Header{"Connection": {"close"}}},
		"SPDY": {"/exec/shop/web/init?command=true&output=1",
			http.Header{"Connection": {"Upgrade, Impersonate-User"}, "Upgrade": {"SPDY/3.1"},
				"X-Stream-Protocol-Version": {"v4.channel.k8s.io"}},
			http.Header{"Connection": {"Upgrade"}, "Upgrade": {"SPDY/3.1"}, "X-Stream-Protocol-Version": {"v4.channel.k8s.io"}}},
		"WebSocket with a token": {"/exec/shop/web/init?command=true&output=1",
			http.Header{"Connection": {"upgrade"}, "Upgrade": {"websocket"},
				"Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="}, "Sec-Websocket-Version": {"13"},
				"Sec-Websocket-Protocol": {"base64url.bearer.authorization.k8s.io.Y2FsbGVy, v5.channel.k8s.io",
					"v4.channel.k8s.io"}, "Origin": {"https://evil"}},
			http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"},
				"Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="}, "Sec-Websocket-Version": {"13"},
				"Sec-Websocket-Protocol": {"v5.channel.k8s.io, v4.channel.k8s.io"}}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.peer.log = func(http.ResponseWriter, *http.Request) {}
			header := identityHeaders()
			for name, values := range row.extra {
				header[name] = values
			}

			f.get(t, row.path, header)
			requests := f.peer.receivedRequests()
			if len(requests) != 1 {
				t.Fatalf("%d requests at the peer, want 1", len(requests))
			}

			row.want.Set("Authorization", "Bearer "+tenantToken)
			row.want.Set("User-Agent", "spillwayd")
			if diff := cmp.Diff(row.want, requests[0].Header); diff != "" {
				t.Errorf("header at the peer (-want +got):\n%s", diff)
			}
			if requests[0].Host != strings.TrimPrefix(f.peer.server.URL, "https://") {
				t.Errorf("Host %q", requests[0].Host)
			}
		})
	}
}

func upgradeRequest() http.Header {
	return http.Header{"Connection": {"Upgrade"}, "Upgrade": {"SPDY/3.1"}, "X-Stream-Protocol-Version": {"v4.channel.k8s.io"}}
}

func TestStreams_RejectsUnknownTargetsLocally(t *testing.T) {
	for path, want := range map[string]string{
		"/exec/shop/missing/main?command=true&output=1":     `404 pod "missing" does not exist`,
		"/exec/other/web/main?command=true&output=1":        `404 pod "web" does not exist`,
		"/exec/shop/web/nothing?command=true&output=1":      `404 container "nothing" not found in pod "web"`,
		"/attach/shop/web/other-uid/main?output=1":          `404 pod "web" with uid other-uid not found`,
		"/portForward/shop/web/other-uid":                   `404 pod "web" with uid other-uid not found`,
		"/containerLogs/shop/missing/main":                  `404 pod "missing" does not exist`,
		"/containerLogs/shop/web/nothing":                   `404 container "nothing" not found in pod "web"`,
		"/containerLogs/alone/web/main":                     `404 pod "web" not found at peer west: namespace alone is not offloaded there`,
		"/run/shop/web/main":                                `404 the kubelet API of a virtual node has no /run/shop/web/main`,
		"/exec/shop/web%2F..%2F..%2Fsecrets/main?command=a": `404 pod "web/../../secrets" does not exist`,
		"/exec/shop/early/main?command=true&output=1":       `400 pod "early" is waiting to start: it is not at peer west yet`,
		"/exec/shop/web/main%2F..?command=true&output=1":    `404 container "main/.." not found in pod "web"`,
	} {
		t.Run(path, func(t *testing.T) {
			f := newFixture(t)
			alone := webPod()
			early := webPod()
			alone.Namespace = "alone"
			early.Name = "early"
			f.node.pods = append(f.node.pods, alone, early)

			code, body := f.get(t, path, upgradeRequest())
			if got := fmt.Sprintf("%d %s", code, body); got != want {
				t.Errorf("%s, want %s", got, want)
			}
			if n := len(f.peer.receivedRequests()); n != 0 {
				t.Errorf("%d requests at the peer", n)
			}
		})
	}
}

func TestStreams_ForwardsPeerErrors(t *testing.T) {
	f := newFixture(t)
	code, body := f.get(t, "/exec/shop/web/init?command=true&output=1", upgradeRequest())
	if code != http.StatusForbidden || !strings.Contains(body, `"message":"pods \"web\" is forbidden: not this one"`) {
		t.Errorf("exec: %d %s", code, body)
	}

	code, body = f.get(t, "/containerLogs/shop/web/init", nil)
	if code != http.StatusForbidden || body != `pods "web" is forbidden: not this one` {
		t.Errorf("log: %d %s", code, body)
	}
	if code, body = f.get(t, "/exec/shop/web/main?command=true", nil); code != http.StatusBadRequest || body != "Upgrade request required" {
		t.Errorf("no upgrade: %d %s", code, body)
	}

	remote := f.peer.config()
	remote.BearerToken = "stale"
	f.node.remote = remote // a new credential needs no new handler
	if code, body = f.get(t, "/containerLogs/shop/web/main", nil); code != http.StatusBadGateway ||
		body != "peer west rejects the credential of this cluster: who are you" {
		t.Errorf("stale credential: %d %s", code, body)
	}
}

// expectUnreachable checks that exec and logs fail with the peer's name and the reason.
func expectUnreachable(t *testing.T, reason string, get func(path string) (code int, body string)) {
	t.Helper()
	for path, wantCode := range map[string]int{
		"/exec/shop/web/main?command=true&output=1": http.StatusServiceUnavailable,
		"/containerLogs/shop/web/main":              http.StatusBadGateway,
	} {
		if code, body := get(path); code != wantCode || !strings.HasPrefix(body, "peer west does not answer: ") ||
			!strings.Contains(body, reason) {
			t.Errorf("%s: %d %s", path, code, body)
		}
	}
}

func TestStreams_UnreachablePeer(t *testing.T) {
	const host = "https://127.0.0.1:1"
	hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	refuse := func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	mute := func(context.Context, string, string) (net.Conn, error) {
		conn, _ := net.Pipe()
		return conn, nil
	}
	for name, row := range map[string]struct {
		remote  *rest.Config
		lost    error
		timeout time.Duration
		want    string
	}{
		"lost":         {&rest.Config{Host: host, Dial: hang}, errors.New("no answer for 40s"), time.Second, "no answer for 40s"},
		"no client":    {nil, nil, time.Second, "there is no connection to it"},
		"refused":      {&rest.Config{Host: host, Dial: refuse}, nil, time.Second, "connection refused"},
		"black hole":   {&rest.Config{Host: host, Dial: hang}, nil, 5 * time.Second, "timed out after 3s"},
		"no handshake": {&rest.Config{Host: host, Dial: mute}, nil, 5 * time.Second, "timed out after 4s"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := &fakeNode{pods: []*corev1.Pod{webPod()}, remote: row.remote, lost: row.lost}
				handler := NewHandler(HandlerConfig{Node: node, Auth: allowAll{}, Log: zap.NewNop()})
				expectUnreachable(t, row.want, func(path string) (int, string) {
					w := httptest.NewRecorder()
					r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
					r.Header = upgradeRequest()
					start := time.Now()
					handler.ServeHTTP(w, r)
					if took := time.Since(start); took > row.timeout {
						t.Errorf("%s took %s", path, took)
					}
					return w.Code, w.Body.String()
				})
			})
		})
	}
}

func TestStreams_UntrustedPeer(t *testing.T) {
	f := newFixture(t)
	f.node.remote = &rest.Config{Host: f.peer.server.URL}
	expectUnreachable(t, "certificate", func(path string) (int, string) { return f.get(t, path, upgradeRequest()) })
}

func TestStreams_LogOptions(t *testing.T) {
	f := newFixture(t)
	f.peer.log = func(rw http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(rw, r.URL.Path+" "+r.URL.RawQuery)
	}

	for query, want := range map[string]string{
		"": "container=main",
		"?follow=true&previous=true&timestamps=true&sinceSeconds=5&tailLines=0&limitBytes=9&stream=Stderr": "container=main&follow=true&limitBytes=9&previous=true&sinceSeconds=5&stream=Stderr&tailLines=0&timestamps=true",
		"?sinceTime=2026-01-02T03%3A04%3A05%2B01%3A00":                                                     "container=main&sinceTime=2026-01-02T03%3A04%3A05%2B01%3A00",
		"?container=other&insecureSkipTLSVerifyBackend=true&tail=3":                                        "container=main&tailLines=3",
		"?tail=all&tailLines=4": "container=main",
	} {
		t.Run(query, func(t *testing.T) {
			if _, body := f.get(t, "/containerLogs/shop/web/main"+query, nil); body != "/api/v1/namespaces/west-shop/pods/web/log "+want {
				t.Errorf("%s: %s, want %s", query, body, want)
			}
		})
	}
}

// A follower gets the header before the first line, and each line as it is written. Disconnecting cancels the peer's
// request.
func TestStreams_FollowLog(t *testing.T) {
	f := newFixture(t)
	lines := make(chan string)
	gone := make(chan struct{})
	f.peer.log = func(rw http.ResponseWriter, r *http.Request) {
		defer close(gone)
		rw.WriteHeader(http.StatusOK)
		for {
			_ = http.NewResponseController(rw).Flush()
			select {
			case line := <-lines:
				_, _ = io.WriteString(rw, line)
			case <-r.Context().Done():
				return
			}
		}
	}

	ctx, kill := context.WithCancel(t.Context())
	defer kill()

	r, err := http.NewRequestWithContext(ctx, http.MethodGet, f.kubelet.URL+"/containerLogs/shop/web/main?follow=true", nil)
	if err != nil {
		t.Fatal(err)
	}

	response, err := f.kubelet.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()

	for _, line := range []string{"a\n", "\x00\xff\n", "c"} {
		lines <- line
		got := make([]byte, len(line))
		if _, err := io.ReadFull(response.Body, got); err != nil || string(got) != line {
			t.Fatalf("%v, %q, want %q", err, got, line)
		}
	}

	kill()
	waitForSignal(t, "the peer's request is canceled", gone)
}

// A log that is aborted at the peer must not look complete to the caller.
func TestStreams_TruncatedLogIsAnError(t *testing.T) {
	f := newFixture(t)
	f.peer.log = func(rw http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(rw, "half")
		_ = http.NewResponseController(rw).Flush()
		panic(http.ErrAbortHandler)
	}

	response, err := f.kubelet.Client().Get(f.kubelet.URL + "/containerLogs/shop/web/main")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()

	if body, err := io.ReadAll(response.Body); err == nil {
		t.Errorf("%q was returned without an error", body)
	}
}

// Streams leak no goroutines, whether they complete or are canceled.
func TestStreams_NoGoroutineLeak(t *testing.T) {
	f := newFixture(t)
	f.peer.log = func(rw http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(rw).Flush()
		<-r.Context().Done()
	}

	use := func(n int) {
		for range n {
			for _, e := range executors(t, f, "/exec/shop/web/main?command=cat&input=1&output=1") {
				_ = e.StreamWithContext(t.Context(), remotecommand.StreamOptions{Stdin: strings.NewReader("x"), Stdout: &bytes.Buffer{}})
				ctx, kill := context.WithTimeout(t.Context(), 20*time.Millisecond)
				in, hold := io.Pipe()
				_ = e.StreamWithContext(ctx, remotecommand.StreamOptions{Stdin: in, Stdout: &bytes.Buffer{}})
				kill()
				_ = hold.Close()
			}

			ctx, kill := context.WithTimeout(t.Context(), 20*time.Millisecond)
			r, _ := http.NewRequestWithContext(ctx, http.MethodGet, f.kubelet.URL+"/containerLogs/shop/web/main?follow=true", nil)
			if response, err := f.kubelet.Client().Do(r); err == nil {
				_, _ = io.Copy(io.Discard, response.Body)
				_ = response.Body.Close()
			}
			kill()
		}
	}

	use(10)
	deadline := time.After(10 * time.Second)
	for tick := time.NewTicker(20 * time.Millisecond); ; {
		left := goroutinesIn("kubelet.(*streamProxy)", "kubelet.(*peerClient)", "tryUpgrade", "httputil.(*ReverseProxy)",
			"http.(*persistConn)")
		if left == "" {
			return
		}

		select {
		case <-tick.C:
		case <-deadline:
			t.Fatal(left)
		}
	}
}

// goroutinesIn returns the stacks that contain one of the functions. Other goroutines are ignored, because the fake
// peer keeps some for a while, as a real one does.
func goroutinesIn(functions ...string) string {
	stacks := make([]byte, 4<<20)
	var found []string
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if slices.ContainsFunc(functions, func(f string) bool { return strings.Contains(stack, f) }) {
			found = append(found, stack)
		}
	}
	return strings.Join(found, "\n\n")
}
