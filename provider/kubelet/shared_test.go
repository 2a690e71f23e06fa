package kubelet

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/authenticator"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
)

// podNode is a Node with a name and pods. pods maps namespace/name to the creation time in Unix seconds.
type podNode struct {
	namedNode
	pods map[string]int64
}

func (n podNode) Pod(namespace, name string) (*corev1.Pod, bool) {
	created, ok := n.pods[namespace+"/"+name]
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{CreationTimestamp: metav1.Unix(created, 0)}}, ok
}

// tokenOnly allows any caller that sends a token.
type tokenOnly struct{ allowAll }

func (tokenOnly) AuthenticateRequest(r *http.Request) (*authenticator.Response, bool, error) {
	if r.Header.Get("Authorization") == "" {
		return nil, false, nil
	}
	return allowAll{}.AuthenticateRequest(r)
}

// sharedFixture is a Server whose nodes share one port.
type sharedFixture struct {
	*Server
	port uint16
}

func newSharedFixture(t *testing.T) sharedFixture {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	port := uint16(listener.Addr().(*net.TCPAddr).Port)
	shared := NewShared(port, func(string) Access { return tokenOnly{} }, zap.NewNop())
	pair := selfSigned(t)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		config := ServeConfig(shared, func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return pair, nil }, zap.NewNop())
		if err := httpserver.Run(ctx, listener, config); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		stop()
		running.Wait()
	})

	return sharedFixture{port: port, Server: NewServer(ServerConfig{
		Address: netip.MustParseAddr("127.0.0.1"), Shared: shared, Log: zap.NewNop(),
		Handler: func(n Node) (http.Handler, error) {
			mux, err := nodeNameHandler(n)
			mux.(*http.ServeMux).HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, n.Name(), r.URL.Path) })
			return withNodePrefix(n.Name(), withAuth(tokenOnly{}, zap.NewNop(), mux)), err
		},
	})}
}

// startNode serves a node until stop is called. stop waits for Serve to return.
func (f sharedFixture) startNode(t *testing.T, name string, pods map[string]int64) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	listening := make(chan uint16, 1)
	done := make(chan error, 1)
	go func() {
		done <- f.Serve(ctx, podNode{namedNode{name: name}, pods}, func(port uint16) { listening <- port })
	}()
	if port := <-listening; port != f.port {
		t.Errorf("node %s is at port %d, want %d", name, port, f.port)
	}

	return sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("node %s: %v", name, err)
		}
	})
}

func (f sharedFixture) get(t *testing.T, client *http.Client, path, token string) *http.Response {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprintf("https://127.0.0.1:%d%s", f.port, path), nil)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		request.Header.Set("Authorization", token)
	}

	response, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	return response
}

func (f sharedFixture) expect(t *testing.T, path, token string, status int, text string) {
	t.Helper()
	response := f.get(t, newHTTPClient(t), path, token)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != status || !strings.Contains(string(body), text) {
		t.Errorf("%s: %d %q (%v), want %d %q", path, response.StatusCode, body, err, status, text)
	}
}

// Requests are routed by pod or node name. Ambiguous requests fail rather than return another node's metrics.
func TestShared_Routing(t *testing.T) {
	f := newSharedFixture(t)
	f.expect(t, "/containerLogs/shop/web/main", "alice", http.StatusServiceUnavailable, "no virtual node is served here")
	f.ReservePort("east", 10351) // as recorded in the Node objects
	f.ReservePort("west", 10250)
	defer f.startNode(t, "east", map[string]int64{"shop/web": 1, "shop/moved": 1})()
	f.expect(t, "/containerLogs/shop/db/main", "alice", http.StatusServiceUnavailable, "try again")
	f.expect(t, "/metrics/resource", "alice", http.StatusBadRequest, "/nodes/NODE/metrics/resource")
	stopWest := f.startNode(t, "west", map[string]int64{"shop/db": 1, "shop/moved": 2})

	for path, want := range map[string]string{
		"/containerLogs/shop/web/main":            "east/containerLogs/shop/web/main",
		"/exec/shop/db/main?command=ls":           "west/exec/shop/db/main",
		"/attach/shop/moved/uid/main":             "west/attach/shop/moved/uid/main",
		"/portForward/shop/web":                   "east/portForward/shop/web",
		"/containerLogs/shop/none/main":           "east/containerLogs/shop/none/main", // a real handler would return 404
		"/nodes/east/metrics/resource":            "east/metrics/resource",
		"/nodes/west/metrics/cadvisor":            "west/metrics/cadvisor",
		"/nodes/west/containerLogs/shop/db/main":  "west/containerLogs/shop/db/main",
		"/healthz":                                "east/healthz",
		f.ResourcePath("west"):                    "west/metrics/resource",
		"/nodes/east/nodes/west/metrics/resource": "east/nodes/west/metrics/resource",
	} {
		t.Run(path, func(t *testing.T) {
			f.expect(t, path, "alice", http.StatusOK, want)
			f.expect(t, path, "", http.StatusUnauthorized, "Unauthorized")
		})
	}
	for path, status := range map[string]int{
		"/metrics": http.StatusBadRequest, "/metrics/cadvisor": http.StatusBadRequest,
		"/stats/summary": http.StatusBadRequest, "/pods": http.StatusBadRequest,
		"/nodes/north/metrics": http.StatusNotFound,
	} {
		t.Run(path, func(t *testing.T) {
			f.expect(t, path, "alice", status, "virtual node")
			f.expect(t, path, "", http.StatusUnauthorized, "Unauthorized")
		})
	}
	stopWest()
	f.expect(t, "/nodes/west/metrics", "alice", http.StatusNotFound, `"west" is not served here`)
	f.Forget("west")
	f.expect(t, "/metrics/resource", "alice", http.StatusOK, "east/metrics/resource") // unambiguous with one node
}

// Stopping a node aborts its in-flight requests, over HTTP/1.1 and HTTP/2, without affecting other nodes.
func TestShared_StopAbortsRequests(t *testing.T) {
	for _, protocol := range []string{"HTTP/1.1", "HTTP/2.0"} {
		t.Run(protocol, func(t *testing.T) {
			f := newSharedFixture(t)
			client := newHTTPClient(t)
			client.Transport.(*http.Transport).ForceAttemptHTTP2 = protocol == "HTTP/2.0"
			stopEast := f.startNode(t, "east", nil)
			defer f.startNode(t, "west", nil)()

			east := f.get(t, client, "/nodes/east/hang", "alice")
			west := f.get(t, client, "/nodes/west/hang", "alice")
			defer east.Body.Close()

			ended := make(chan struct{})
			go func() {
				defer close(ended)
				_, _ = io.Copy(io.Discard, west.Body)
			}()
			if east.Proto != protocol {
				t.Fatalf("the protocol is %s", east.Proto)
			}

			stopEast()
			if _, err := io.ReadAll(east.Body); err == nil {
				t.Error("an aborted response looks complete")
			}

			select {
			case <-ended:
				t.Error("a request to another node ended too")
			case <-time.After(50 * time.Millisecond):
			}

			_ = west.Body.Close()
			<-ended
		})
	}
}

// Stopping a node also closes its hijacked connections.
func TestShared_StopClosesStreams(t *testing.T) {
	f := newSharedFixture(t)
	stop := f.startNode(t, "east", nil)
	stream, err := tls.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", f.port), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()

	fmt.Fprint(stream, "GET /nodes/east/stream HTTP/1.1\r\nHost: east\r\nAuthorization: alice\r\nConnection: Upgrade\r\nUpgrade: test\r\n\r\n")
	first := make([]byte, len("HTTP/1.1 101"))
	if _, err := io.ReadFull(stream, first); err != nil || !strings.HasSuffix(string(first), "101") {
		t.Fatalf("%q, %v", first, err)
	}

	stop()
	if err := stream.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, stream); err != nil && strings.Contains(err.Error(), "timeout") {
		t.Errorf("the stream is still open: %v", err)
	}
}
