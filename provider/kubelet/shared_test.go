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

	"github.com/spillway-dev/spillway/internal/httpserver"
)

// podNode is a Node that has a name and pods, each made so many seconds after the beginning.
type podNode struct {
	namedNode
	pods map[string]int64
}

func (n podNode) Pod(namespace, name string) (*corev1.Pod, bool) {
	made, ok := n.pods[namespace+"/"+name]
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{CreationTimestamp: metav1.Unix(made, 0)}}, ok
}

// tokenOnly is access for who has a token.
type tokenOnly struct{ everyone }

func (tokenOnly) AuthenticateRequest(r *http.Request) (*authenticator.Response, bool, error) {
	if r.Header.Get("Authorization") == "" {
		return nil, false, nil
	}
	return everyone{}.AuthenticateRequest(r)
}

// sharedWorld is a Server all of whose nodes are asked at one port.
type sharedWorld struct {
	*Server
	port uint16
}

func newSharedWorld(t *testing.T) sharedWorld {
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
	t.Cleanup(func() { stop(); running.Wait() })
	return sharedWorld{port: port, Server: NewServer(ServerConfig{
		Address: netip.MustParseAddr("127.0.0.1"), Shared: shared, Log: zap.NewNop(),
		Handler: func(n Node) (http.Handler, error) {
			mux, err := sayName(n)
			mux.(*http.ServeMux).HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, n.Name(), r.URL.Path) })
			return named(n.Name(), examined(tokenOnly{}, zap.NewNop(), mux)), err
		},
	})}
}

// run serves a node until stop, which waits.
func (w sharedWorld) run(t *testing.T, name string, pods map[string]int64) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	listening, done := make(chan uint16, 1), make(chan error, 1)
	go func() {
		done <- w.Serve(ctx, podNode{namedNode{name: name}, pods}, func(port uint16) { listening <- port })
	}()
	if port := <-listening; port != w.port {
		t.Errorf("node %s is at port %d, want %d", name, port, w.port)
	}
	return sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("node %s: %v", name, err)
		}
	})
}

func (w sharedWorld) ask(t *testing.T, client *http.Client, path, token string) *http.Response {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprintf("https://127.0.0.1:%d%s", w.port, path), nil)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		request.Header.Set("Authorization", token)
	}
	answer, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	return answer
}

func (w sharedWorld) want(t *testing.T, path, token string, status int, text string) {
	t.Helper()
	answer := w.ask(t, clientOf(t), path, token)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil || answer.StatusCode != status || !strings.Contains(string(body), text) {
		t.Errorf("%s: %d %q (%v), want %d %q", path, answer.StatusCode, body, err, status, text)
	}
}

// TestShared_FindsTheNode: by the pod, or by the name of the node; and nobody is told another node's figures.
func TestShared_FindsTheNode(t *testing.T) {
	w := newSharedWorld(t)
	w.want(t, "/containerLogs/shop/web/main", "alice", http.StatusServiceUnavailable, "no virtual node is served here")
	w.Keep("east", 10351) // as the Node objects say
	w.Keep("west", 10250)
	defer w.run(t, "east", map[string]int64{"shop/web": 1, "shop/moved": 1})()
	w.want(t, "/containerLogs/shop/db/main", "alice", http.StatusServiceUnavailable, "ask again")
	w.want(t, "/metrics/resource", "alice", http.StatusBadRequest, "/nodes/NODE/metrics/resource")
	stopWest := w.run(t, "west", map[string]int64{"shop/db": 1, "shop/moved": 2})

	for path, want := range map[string]string{
		"/containerLogs/shop/web/main":            "east/containerLogs/shop/web/main",
		"/exec/shop/db/main?command=ls":           "west/exec/shop/db/main",
		"/attach/shop/moved/uid/main":             "west/attach/shop/moved/uid/main",
		"/portForward/shop/web":                   "east/portForward/shop/web",
		"/containerLogs/shop/none/main":           "east/containerLogs/shop/none/main", // it says that there is none
		"/nodes/east/metrics/resource":            "east/metrics/resource",
		"/nodes/west/metrics/cadvisor":            "west/metrics/cadvisor",
		"/nodes/west/containerLogs/shop/db/main":  "west/containerLogs/shop/db/main",
		"/healthz":                                "east/healthz",
		w.ResourcePath("west"):                    "west/metrics/resource",
		"/nodes/east/nodes/west/metrics/resource": "east/nodes/west/metrics/resource",
	} {
		w.want(t, path, "alice", http.StatusOK, want)
		w.want(t, path, "", http.StatusUnauthorized, "Unauthorized")
	}
	for path, status := range map[string]int{
		"/metrics": http.StatusBadRequest, "/metrics/cadvisor": http.StatusBadRequest, "/stats/summary": http.StatusBadRequest, "/pods": http.StatusBadRequest,
		"/nodes/north/metrics": http.StatusNotFound,
	} {
		w.want(t, path, "alice", status, "virtual node")
		w.want(t, path, "", http.StatusUnauthorized, "Unauthorized")
	}
	stopWest()
	w.want(t, "/nodes/west/metrics", "alice", http.StatusNotFound, `"west" is not served here`)
	w.Forget("west")
	w.want(t, "/metrics/resource", "alice", http.StatusOK, "east/metrics/resource") // nobody else can be meant
}

// TestShared_AnEndIsSeen: what is under way at a node that goes is cut off, whichever the protocol, and the other node's goes on.
func TestShared_AnEndIsSeen(t *testing.T) {
	for _, protocol := range []string{"HTTP/1.1", "HTTP/2.0"} {
		t.Run(protocol, func(t *testing.T) {
			w := newSharedWorld(t)
			client := clientOf(t)
			client.Transport.(*http.Transport).ForceAttemptHTTP2 = protocol == "HTTP/2.0"
			stopEast := w.run(t, "east", nil)
			defer w.run(t, "west", nil)()
			east, west := w.ask(t, client, "/nodes/east/hang", "alice"), w.ask(t, client, "/nodes/west/hang", "alice")
			defer east.Body.Close()
			ended := make(chan struct{})
			go func() { defer close(ended); _, _ = io.Copy(io.Discard, west.Body) }()
			if east.Proto != protocol {
				t.Fatalf("the protocol is %s", east.Proto)
			}
			stopEast()
			if _, err := io.ReadAll(east.Body); err == nil {
				t.Error("a request that was cut ends as if it were complete")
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

// TestShared_StreamsEnd: those too that have left the server.
func TestShared_StreamsEnd(t *testing.T) {
	w := newSharedWorld(t)
	stop := w.run(t, "east", nil)
	stream, err := tls.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", w.port), &tls.Config{InsecureSkipVerify: true})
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
		t.Errorf("the stream goes on: %v", err)
	}
}
