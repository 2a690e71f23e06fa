package usage

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/rest"
	statsv1alpha1 "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// fakeKubelet reports one pod in each of two namespaces.
type fakeKubelet struct {
	*httptest.Server
	requests atomic.Int32
	open     atomic.Int32  // connections
	hold     chan struct{} // if set, responses wait until it is closed
}

func newFakeKubelet(t *testing.T, token string) *fakeKubelet {
	k := &fakeKubelet{}
	k.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		k.requests.Add(1)
		if k.hold != nil {
			select {
			case <-k.hold:
			case <-r.Context().Done():
			}
		}

		if r.Header.Get("Authorization") != "Bearer "+token {
			http.Error(w, "Unauthorized", http.StatusUnauthorized)
			return
		}

		switch r.URL.Path {
		case "/metrics/resource":
			_, _ = io.WriteString(w,
				"# TYPE a gauge\na{namespace=\"shop-1\",pod=\"web\"} 1.50 17\na{namespace=\"secret-2\",pod=\"x\"} 2 17\n")
		case "/stats/summary":
			_, _ = io.WriteString(w, `{"node":{"nodeName":"real","startTime":null},"pods":[`+
				`{"podRef":{"name":"web","namespace":"shop-1","uid":"u"},"cpu":{"usageNanoCores":12}},{"podRef":{"name":"x","namespace":"secret-2"}}]}`)
		default:
			http.NotFound(w, r)
		}
	}))

	k.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			k.open.Add(1)
		case http.StateClosed:
			k.open.Add(-1)
		}
	}

	k.StartTLS()
	t.Cleanup(k.Close)
	return k
}

func (k *fakeKubelet) node(name string) *corev1.Node {
	addr := netip.MustParseAddrPort(k.Listener.Addr().String())
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
	n.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: name},
		{Type: corev1.NodeInternalIP, Address: addr.Addr().String()}}
	n.Status.DaemonEndpoints.KubeletEndpoint.Port = int32(addr.Port())
	return n
}

// fakeSource has one tenant with namespace shop-1 and another with secret-2, both on all nodes.
type fakeSource struct {
	mu      sync.Mutex
	nodes   []*corev1.Node // guarded by mu
	unready bool           // guarded by mu
}

func (c *fakeSource) Synced() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.unready
}

func (c *fakeSource) Tenant(identity string) (map[string]bool, bool) {
	namespaces, ok := map[string]map[string]bool{
		"spillway-tenant-home": set("shop-1"), "spillway-tenant-other": set("secret-2"), "spillway-tenant-idle": set("idle-3"),
	}[identity]
	return namespaces, ok
}

func (c *fakeSource) Nodes() ([]*corev1.Node, map[string]map[string]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	tenants := map[string]map[string]bool{}
	for _, n := range c.nodes {
		tenants[n.Name] = set("shop-1", "secret-2")
	}
	return c.nodes, tenants
}

// fakeAuthenticator accepts a user name that starts with "system:" as that user's token.
type fakeAuthenticator struct{}

func (fakeAuthenticator) AuthenticateToken(_ context.Context, token string) (*authenticator.Response, bool, error) {
	if !strings.HasPrefix(token, "system:") {
		return nil, false, errors.New("bad")
	}
	return &authenticator.Response{User: &user.DefaultInfo{Name: token}}, true, nil
}

const tenantToken = "system:serviceaccount:spillway-tenant-home:consumer"

// newServer returns a Server that trusts k's certificate.
func newServer(t *testing.T, source Source, k *fakeKubelet, interval time.Duration) *Server {
	config := &rest.Config{BearerToken: "own", TLSClientConfig: rest.TLSClientConfig{
		ServerName: "kubernetes.default", CAData: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: k.Certificate().Raw}),
	}}
	client, err := kubeletClient(config, false)
	if err != nil {
		t.Fatal(err)
	}

	return &Server{
		tokens: fakeAuthenticator{}, inflight: make(chan struct{}, maxInflightRequests), runCtx: t.Context(),
		scraper: &scraper{source: source, client: client, interval: interval, log: zap.NewNop()},
	}
}

func doGet(t *testing.T, s *Server, path, token string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequest(http.MethodGet, path, nil)
	if token != "" {
		r.Header.Set(tokenHeader, "Bearer "+token)
	}
	w := httptest.NewRecorder()
	s.handler().ServeHTTP(w, r)
	return w
}

func TestServer_ServesOwnPods(t *testing.T) {
	k := newFakeKubelet(t, "own")
	s := newServer(t, &fakeSource{nodes: []*corev1.Node{k.node("one"), k.node("two")}}, k, time.Hour)
	before := time.Now().UnixMilli()
	w := doGet(t, s, "/v1/resource", tenantToken)
	want := "# TYPE a gauge\na{namespace=\"shop-1\",pod=\"web\"} 1.50 17\na{namespace=\"shop-1\",pod=\"web\"} 1.50 17\n"
	if diff := cmp.Diff(want, w.Body.String()); w.Code != http.StatusOK || diff != "" {
		t.Errorf("status %d (-want +got):\n%s", w.Code, diff)
	}

	scraped, err := strconv.ParseInt(w.Header().Get("Spillway-Scraped"), 10, 64)
	if err != nil || scraped < before || scraped > time.Now().UnixMilli() || w.Header().Get("Spillway-Nodes-Failed") != "" {
		t.Errorf("headers %v: %v", w.Header(), err)
	}
	if w := doGet(t, s, "/v1/resource", "system:serviceaccount:spillway-tenant-idle:consumer"); w.Code != http.StatusOK ||
		w.Body.Len() > 0 {
		t.Errorf("a tenant without pods: %d %q", w.Code, w.Body)
	}
	if n := k.requests.Load(); n != 2 {
		t.Errorf("%d kubelet requests within one interval, want one for each of 2 nodes", n)
	}

	w = doGet(t, s, "/v1/summary", tenantToken)
	var got statsv1alpha1.Summary
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil {
		t.Fatalf("%v: %s", err, w.Body)
	}
	if len(got.Pods) != 2 || got.Pods[0].PodRef.Name != "web" || *got.Pods[0].CPU.UsageNanoCores != 12 || got.Node.NodeName != "" ||
		strings.Contains(w.Body.String(), "secret") {
		t.Errorf("summary %s", w.Body)
	}
}

func TestServer_Errors(t *testing.T) {
	k := newFakeKubelet(t, "own")
	source := &fakeSource{nodes: []*corev1.Node{k.node("one")}}
	s := newServer(t, source, k, time.Hour)
	for name, row := range map[string]struct {
		token, path string
		unready     bool
		want        int
	}{
		"no token":                   {"", "/v1/resource", false, http.StatusUnauthorized},
		"invalid token":              {"x", "/v1/resource", false, http.StatusUnauthorized},
		"not a ServiceAccount":       {"system:admin", "/v1/resource", false, http.StatusForbidden},
		"the tenant's other account": {"system:serviceaccount:spillway-tenant-home:renewal", "/v1/summary", false, http.StatusForbidden},
		"not an identity namespace":  {"system:serviceaccount:shop-1:consumer", "/v1/cadvisor", false, http.StatusForbidden},
		"unknown tenant":             {"system:serviceaccount:spillway-tenant-x:consumer", "/v1/resource", false, http.StatusForbidden},
		"caches not synced":          {tenantToken, "/v1/resource", true, http.StatusServiceUnavailable},
		"another path":               {tenantToken, "/metrics", false, http.StatusNotFound},
		"all kubelets fail":          {tenantToken, "/v1/cadvisor", false, http.StatusServiceUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			source.mu.Lock()
			source.unready = row.unready
			source.mu.Unlock()
			if w := doGet(t, s, row.path, row.token); w.Code != row.want || w.Body.Len() == 0 {
				t.Errorf("%d %q, want %d with a message", w.Code, w.Body, row.want)
			}
		})
	}

	w := httptest.NewRecorder()
	s.handler().ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/v1/resource", nil))
	if w.Code != http.StatusMethodNotAllowed {
		t.Errorf("POST: %d", w.Code)
	}

	for _, values := range [][]string{{"Basic x"}, {"Bearer "}, {"Bearer x", "Bearer y"}} {
		if _, ok := bearerToken(http.Header{tokenHeader: values}); ok {
			t.Errorf("%q counts as a token", values)
		}
	}
}

// Authentication comes before the limit on requests in flight.
func TestServer_AuthenticatesBeforeLimiting(t *testing.T) {
	k := newFakeKubelet(t, "own")
	s := newServer(t, &fakeSource{nodes: []*corev1.Node{k.node("one")}}, k, time.Hour)
	s.inflight = make(chan struct{}) // no capacity
	for token, want := range map[string]int{"": http.StatusUnauthorized, "x": http.StatusUnauthorized,
		tenantToken: http.StatusServiceUnavailable} {
		t.Run(token, func(t *testing.T) {
			if w := doGet(t, s, "/v1/resource", token); w.Code != want {
				t.Errorf("token %q: %d, want %d", token, w.Code, want)
			}
		})
	}
}

// Concurrent clients share one scrape, and a client that disconnects does not cancel it.
func TestServer_OneScrape(t *testing.T) {
	k := newFakeKubelet(t, "own")
	k.hold = make(chan struct{})
	s := newServer(t, &fakeSource{nodes: []*corev1.Node{k.node("one")}}, k, time.Hour)
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	go func() {
		_, err := s.scraper.get(ctx, t.Context(), resourceEndpoint)
		result <- err
	}()

	var clients sync.WaitGroup
	for range 20 {
		clients.Go(func() {
			if w := doGet(t, s, "/v1/resource", tenantToken); w.Code != http.StatusOK {
				t.Errorf("status %d: %s", w.Code, w.Body)
			}
		})
	}

	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("canceled client: %v", err)
	}

	close(k.hold)
	clients.Wait()
	if n := s.scraper.scrapes.Load(); n != 1 || k.requests.Load() != 1 {
		t.Errorf("%d scrapes, %d kubelet requests; want one", n, k.requests.Load())
	}
}

// The metrics of the other nodes are served, and a header counts the failed nodes.
func TestServer_NodeFails(t *testing.T) {
	k := newFakeKubelet(t, "own")
	unauthorized := newFakeKubelet(t, "another")
	silent := k.node("silent")
	silent.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown}}
	s := newServer(t, &fakeSource{nodes: []*corev1.Node{k.node("one"), unauthorized.node("two"), silent}}, k, time.Hour)

	w := doGet(t, s, "/v1/resource", tenantToken)
	if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "1.50 17") || w.Header().Get("Spillway-Nodes-Failed") != "2" {
		t.Errorf("%d %v %q", w.Code, w.Header(), w.Body)
	}
	if k.requests.Load() != 1 {
		t.Errorf("%d kubelet requests, want 1: a node with unknown status must not be scraped", k.requests.Load())
	}
}

// After the interval, kubelets are scraped again, and an unused snapshot is freed.
func TestServer_SnapshotExpires(t *testing.T) {
	k := newFakeKubelet(t, "own")
	s := newServer(t, &fakeSource{nodes: []*corev1.Node{k.node("one")}}, k, 20*time.Millisecond)
	eventually := func(what string, condition func() bool) {
		err := wait.PollUntilContextTimeout(t.Context(), time.Millisecond, 10*time.Second, true,
			func(context.Context) (bool, error) { return condition(), nil })
		if err != nil {
			t.Error(what)
		}
	}

	eventually("the kubelet is not scraped again", func() bool {
		doGet(t, s, "/v1/resource", tenantToken)
		return s.scraper.scrapes.Load() > 1
	})
	eventually("the expired snapshot is not freed", func() bool { return s.scraper.cached[resourceEndpoint].Load() == nil })
}

// Covers the TokenReview, TLS and compression, and checks that no connection is leaked on shutdown.
func TestServer_Run(t *testing.T) {
	var reviews atomic.Int32
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/tokenreviews") {
			http.Error(w, "{}", http.StatusForbidden)
			return
		}

		reviews.Add(1)
		var review authenticationv1.TokenReview
		_ = json.NewDecoder(r.Body).Decode(&review)
		review.Status = authenticationv1.TokenReviewStatus{Authenticated: review.Spec.Token == "good",
			User: authenticationv1.UserInfo{Username: tenantToken}}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusCreated)
		_ = json.NewEncoder(w).Encode(review)
	}))
	t.Cleanup(api.Close)

	k := newFakeKubelet(t, "own")
	config := &rest.Config{Host: api.URL, BearerToken: "own"}
	s, err := New(Config{
		REST: config, Client: kubernetes.NewForConfigOrDie(config), Source: &fakeSource{nodes: []*corev1.Node{k.node("one")}},
		Address: netip.MustParseAddrPort("127.0.0.1:0"), Pod: "spillwayd", Interval: time.Minute, InsecureKubelets: true, Log: zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.Run(ctx)
	}()

	// as the API server does
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	defer client.CloseIdleConnections()

	for i, token := range []string{"good", "good", "bad", "bad"} {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprintf("https://%s/v1/resource", s.Addr()), nil)
		r.Header.Set(tokenHeader, "Bearer "+token)
		response, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}

		body, err := io.ReadAll(response.Body)
		_ = response.Body.Close()
		if want := i < 2; err != nil || (response.StatusCode == http.StatusOK) != want ||
			strings.Contains(string(body), "1.50 17") != want || (want && !response.Uncompressed) {
			t.Errorf("token %s: %s %q %v", token, response.Status, body, err)
		}
	}

	if n := reviews.Load(); n != 2 {
		t.Errorf("%d reviews of two tokens", n)
	}
	if k.open.Load() == 0 {
		t.Error("no connection to the kubelet is kept for reuse")
	}

	cancel()
	<-done
	err = wait.PollUntilContextTimeout(t.Context(), time.Millisecond, 10*time.Second, true,
		func(context.Context) (bool, error) { return k.open.Load() == 0, nil })
	if err != nil {
		t.Errorf("%d connections to the kubelet are left", k.open.Load())
	}
}

// Objects are written only when they differ.
func TestEnsureService(t *testing.T) {
	client := fake.NewClientset()
	s, err := New(Config{REST: &rest.Config{}, Client: kubernetes.NewForConfigOrDie(&rest.Config{Host: "127.0.0.1"}),
		Address: netip.MustParseAddrPort("127.0.0.1:0")})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.listener.Close() }()

	s.cfg.Client = client
	for i, row := range []struct {
		pod    string
		writes int
	}{{"one", 2}, {"one", 0}, {"two", 1}, {"two", 0}} {
		s.cfg.Pod = row.pod
		client.ClearActions()
		if err := s.ensureService(t.Context()); err != nil {
			t.Fatal(err)
		}

		writes := 0
		for _, a := range client.Actions() {
			if a.GetVerb() != "get" {
				writes++
			}
		}

		if writes != row.writes {
			t.Errorf("round %d: %d writes, want %d: %v", i, writes, row.writes, client.Actions())
		}
	}

	endpoints, err := client.CoreV1().Endpoints(v1alpha1.SystemNamespace).Get(t.Context(), "spillway-usage", metav1.GetOptions{})
	if err != nil || len(endpoints.Subsets) != 1 || len(endpoints.Subsets[0].Addresses) != 1 ||
		endpoints.Subsets[0].Addresses[0].TargetRef.Name != "two" ||
		endpoints.Subsets[0].Ports[0].Port != int32(s.Addr().Port()) {
		t.Errorf("endpoints %+v: %v", endpoints, err)
	}
}

func TestTargets(t *testing.T) {
	node := func(name string, change func(*corev1.Node)) *corev1.Node {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
		n.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "fd00::1"}}
		n.Status.DaemonEndpoints.KubeletEndpoint.Port = 10250
		change(n)
		return n
	}

	nodes := []*corev1.Node{
		node("real", func(*corev1.Node) {}),
		node("peer", func(n *corev1.Node) { n.Labels = map[string]string{v1alpha1.LabelPeer: "x"} }),
		node("other virtual kubelet", func(n *corev1.Node) { n.Labels = map[string]string{"type": "virtual-kubelet"} }),
		node("tainted", func(n *corev1.Node) { n.Spec.Taints = []corev1.Taint{{Key: "virtual-kubelet.io/provider", Value: "x"}} }),
		node("no port", func(n *corev1.Node) { n.Status.DaemonEndpoints = corev1.NodeDaemonEndpoints{} }),
		node("idle", func(*corev1.Node) {}),
	}

	tenants := map[string]map[string]bool{}
	for _, n := range nodes[:5] {
		tenants[n.Name] = set("shop-1")
	}

	var got []string
	for _, target := range targets(nodes, tenants) {
		got = append(got, target.node+" "+target.addr.String())
	}

	if diff := cmp.Diff([]string{"no port invalid AddrPort", "real [fd00::1]:10250"}, got); diff != "" {
		t.Errorf("targets (-want +got):\n%s", diff)
	}
}
