package provider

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

	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"
	certutil "k8s.io/client-go/util/cert"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/provider/kubelet"
)

// allowAllRules allows everything to be offloaded.
type allowAllRules struct{}

func (allowAllRules) Synced() bool                                        { return true }
func (allowAllRules) Namespace(*corev1.Namespace) NamespaceRules          { return NamespaceRules{} }
func (allowAllRules) StorageClass(string, string) string                  { return "" }
func (allowAllRules) Pod(*corev1.Namespace, *corev1.Pod, string) PodRules { return PodRules{} }

// describeNodeHandler responds with a description of its node.
func describeNodeHandler(n kubelet.Node) (http.Handler, error) {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		remote, _ := n.RemoteNamespace("shop")
		_, found := n.Pod("shop", "web")
		fmt.Fprintf(w, "%s of %s at %s: %d pods, web %v, shop is %q, lost: %v", n.Name(), n.Peer(), n.Remote().Host,
			len(n.Pods()), found, remote, n.Lost())
	}), nil
}

// newKubeletServer returns a Server on 127.0.0.1 whose first port is free.
func newKubeletServer(t *testing.T) (s *kubelet.Server, first uint16) {
	t.Helper()
	cert, key, err := certutil.GenerateSelfSignedCertKey("127.0.0.1", []net.IP{net.IPv4(127, 0, 0, 1)}, nil)
	if err != nil {
		t.Fatal(err)
	}

	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	first = uint16(l.Addr().(*net.TCPAddr).Port)
	return kubelet.NewServer(kubelet.ServerConfig{
		Address: netip.MustParseAddr("127.0.0.1"), FirstPort: first, Handler: describeNodeHandler, Log: zaptest.NewLogger(t),
		Certificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &pair, nil },
	}), first
}

// runNodes runs Nodes until stop is called. stop waits for Run to return.
func runNodes(t *testing.T, client kubernetes.Interface, s *kubelet.Server) (n *Nodes, stop func()) {
	t.Helper()
	n = NewNodes(Config{
		Client: client, ClusterID: "id-1", Rules: allowAllRules{}, VolumeNamespace: "spillway-system", Kubelet: s,
		Changed: func(string) {}, Events: record.NewFakeRecorder(100), Log: zaptest.NewLogger(t),
	})

	ctx, cancel := context.WithCancel(t.Context())
	ready := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.Run(ctx, ready)
	}()
	<-ready

	return n, sync.OnceFunc(func() {
		cancel()
		<-done
	})
}

func peerNamed(name string) Peer {
	p := peerWithOffer()
	p.Peer = name
	p.NodeName = "spillway-" + name
	p.Remote = informertest.NewClientset()
	p.RemoteConfig = &rest.Config{Host: "https://" + name}
	p.Namespaces = map[string]string{"shop": "shop-1f2e"}
	return p
}

// nodePort waits until a node is registered, and returns the port of its kubelet API.
func nodePort(t *testing.T, client kubernetes.Interface, name string) int32 {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); ; {
		node, err := client.CoreV1().Nodes().Get(t.Context(), name, metav1.GetOptions{})
		if err == nil {
			return node.Status.DaemonEndpoints.KubeletEndpoint.Port
		}
		if time.Now().After(deadline) {
			t.Fatalf("node %s: %v", name, err)
		}
		<-time.After(5 * time.Millisecond)
	}
}

// getBody returns the response of the kubelet API at a port.
func getBody(t *testing.T, port int32) (string, error) {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprintf("https://127.0.0.1:%d/", port), nil)
	if err != nil {
		t.Fatal(err)
	}

	response, err := transport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	return string(body), err
}

func expectBody(t *testing.T, port int32, want string) {
	t.Helper()
	if got, err := getBody(t, port); err != nil || got != want {
		t.Errorf("port %d returned %q (%v), want %q", port, got, err, want)
	}
}

// The kubelet API follows changes to the peer's connection, and is served until the node is removed.
func TestNodes_KubeletAPI(t *testing.T) {
	client := informertest.NewClientset(&corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}, Spec: corev1.PodSpec{NodeName: "spillway-east"},
	})
	s, first := newKubeletServer(t)
	n, stop := runNodes(t, client, s)
	defer stop()
	east := peerNamed("east")
	n.Ensure(east)
	port := nodePort(t, client, "spillway-east")
	if port < int32(first) {
		t.Fatalf("the node has port %d, want one from %d on", port, first)
	}
	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); <-time.After(5 * time.Millisecond) {
		if pods, complete := n.Pods(); complete && len(pods) == 1 {
			break
		}
	}
	expectBody(t, port, `spillway-east of east at https://east: 1 pods, web true, shop is "shop-1f2e", lost: <nil>`)

	east.Lost = true
	east.Reason = "PeerUnreachable"
	east.Message = "https://east has not answered for 10s"
	n.Ensure(east)
	expectBody(t, port, `spillway-east of east at https://east: 1 pods, web true, shop is "shop-1f2e", lost: peer east is lost: https://east has not answered for 10s`)

	moved := peerNamed("east")
	moved.RemoteConfig = &rest.Config{Host: "https://moved"}
	moved.Namespaces = nil
	conn, err := tls.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	n.Ensure(moved)
	fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: east\r\nConnection: close\r\n\r\n")
	if response, err := io.ReadAll(conn); err != nil || len(response) == 0 {
		t.Errorf("the connection was closed when the peer moved: %q, %v", response, err)
	}
	if got, err := getBody(t, port); err != nil || !strings.Contains(got, "at https://moved") {
		t.Errorf("got %q (%v), want the peer's new address", got, err)
	}

	for deadline := time.Now().Add(10 * time.Second); ; <-time.After(5 * time.Millisecond) {
		gone, left, err := n.Remove(t.Context(), "east", "spillway-east", true)
		if gone {
			break
		}
		if time.Now().After(deadline) {
			pods, _ := client.CoreV1().Pods("").List(t.Context(), metav1.ListOptions{})
			t.Fatalf("the node is not gone: %d pods are left (%v), %v", left, pods.Items, err)
		}
	}
	if got, err := getBody(t, port); err == nil {
		t.Errorf("a removed node still returns %q", got)
	}
}

// After a restart, each node keeps its port regardless of startup order, and the port is not patched again.
func TestNodes_KeepPortsAcrossRestart(t *testing.T) {
	client := informertest.NewClientset()
	s, first := newKubeletServer(t)
	n, stop := runNodes(t, client, s)
	before := map[string]int32{}
	for _, name := range []string{"east", "west"} {
		n.Ensure(peerNamed(name))
		before[name] = nodePort(t, client, "spillway-"+name)
	}
	stop()
	if got, err := getBody(t, before["east"]); err == nil {
		t.Errorf("east still returns %q after Run has stopped", got)
	}

	restarted := kubelet.NewServer(kubelet.ServerConfig{
		Address: s.Address(), FirstPort: first, Handler: describeNodeHandler, Log: zaptest.NewLogger(t),
		Certificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, io.EOF },
	})
	client.ClearActions()
	n, stop = runNodes(t, client, restarted)
	defer stop()
	for _, name := range []string{"north", "west", "east"} {
		n.Ensure(peerNamed(name))
		waitForRegistration(t, n, name)
	}
	for name, want := range before {
		if got := nodePort(t, client, "spillway-"+name); got != want {
			t.Errorf("%s has port %d now, had %d", name, got, want)
		}
	}
	for _, a := range client.Actions() {
		patch, ok := a.(clienttesting.PatchAction)
		if ok && a.GetResource().Resource == "nodes" && patch.GetName() != "spillway-north" &&
			strings.Contains(string(patch.GetPatch()), `"daemonEndpoints"`) {
			t.Errorf("the port was patched again: %s", patch.GetPatch())
		}
	}
}

func waitForRegistration(t *testing.T, n *Nodes, peer string) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); <-time.After(5 * time.Millisecond) {
		if s, ok := n.State(peer); ok && s.Registered {
			return
		}
	}
	t.Fatalf("the node of %s is not registered", peer)
}
