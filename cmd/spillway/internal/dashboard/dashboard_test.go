package dashboard

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// behavior is how a fakeAPI differs from a healthy API server that allows everything.
type behavior struct {
	allow  func(verb, resource, namespace string) bool
	fail   string // requests whose path contains it get code
	code   int
	frozen bool // no request is answered, and no event delivered
}

// fakeAPI is a proxy in front of a clustertest.Server that adds authorization and outages.
type fakeAPI struct {
	*clustertest.Server
	t          *testing.T
	kubeconfig string
	proxy      *httputil.ReverseProxy

	mu       sync.Mutex
	behavior behavior
}

func newFakeAPI(t *testing.T, b behavior) *fakeAPI {
	clusters := clustertest.New(t)
	transport, err := rest.TransportFor(clusters.Open(t, "home").Config)
	if err != nil {
		t.Fatal(err)
	}

	backend, _ := url.Parse(clusters.Home.URL)
	api := &fakeAPI{Server: clusters.Home, t: t, behavior: b, kubeconfig: filepath.Join(t.TempDir(), "config"),
		proxy: &httputil.ReverseProxy{Transport: transport, FlushInterval: -1, ErrorLog: zap.NewStdLog(zap.NewNop()),
			Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(backend) }}}
	front := httptest.NewServer(api)
	t.Cleanup(front.Close)

	config := clientcmdapi.Config{CurrentContext: "home", Clusters: map[string]*clientcmdapi.Cluster{"home": {Server: front.URL}},
		Contexts: map[string]*clientcmdapi.Context{"home": {Cluster: "home", Namespace: "shop"}}}
	if err := clientcmd.WriteToFile(config, api.kubeconfig); err != nil {
		t.Fatal(err)
	}
	return api
}

func (a *fakeAPI) set(b behavior) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.behavior = b
}

func (a *fakeAPI) get() behavior {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.behavior
}

func (a *fakeAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b := a.get()
	verb := "list"
	namespace := ""
	body, _ := io.ReadAll(r.Body)
	if match := regexp.MustCompile(`/namespaces/([^/]+)/`).FindStringSubmatch(r.URL.Path); match != nil {
		namespace = match[1]
	}

	if timeout, err := time.ParseDuration(r.URL.Query().Get("timeoutSeconds") + "s"); err == nil && !b.frozen {
		ctx, cancel := context.WithTimeout(r.Context(), timeout)
		defer cancel()
		verb = "watch"
		r = r.WithContext(ctx)
	}

	switch resource := path.Base(r.URL.Path); {
	case b.frozen:
		<-r.Context().Done()
	case b.code != 0 && strings.Contains(r.URL.Path, b.fail):
		http.Error(w, "injected", b.code)
	case resource == "selfsubjectaccessreviews":
		var review authorizationv1.SelfSubjectAccessReview
		if _, _, err := scheme.Codecs.UniversalDeserializer().Decode(body, nil, &review); err != nil {
			return // the client has disconnected
		}
		attributes := review.Spec.ResourceAttributes
		review.Status.Allowed = b.allow == nil || b.allow(attributes.Verb, attributes.Resource, attributes.Namespace)
		clustertest.WriteJSON(w, review)
	case r.Method != http.MethodGet:
		a.t.Errorf("the dashboard sent %s %s", r.Method, r.URL)
	case b.allow != nil && !b.allow(verb, resource, namespace):
		http.Error(w, "forbidden", http.StatusForbidden)
	default:
		a.proxy.ServeHTTP(&freezingWriter{w, a}, r)
	}
}

// freezingWriter drops the events of open watches while the API is frozen.
type freezingWriter struct {
	http.ResponseWriter
	api *fakeAPI
}

func (w *freezingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *freezingWriter) Write(p []byte) (int, error) {
	if w.api.get().frozen {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

func (a *fakeAPI) put(path string, object runtime.Object, edits ...func(map[string]any)) {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
	if err != nil {
		a.t.Fatal(err)
	}
	for _, edit := range edits {
		edit(fields)
	}
	a.Put(path, fields)
}

func (a *fakeAPI) putPod(pod *corev1.Pod) {
	a.Put("/api/v1/namespaces/"+pod.Namespace, clustertest.Stored("", pod.Namespace, nil, map[string]any{"apiVersion": "v1", "kind": "Namespace"}))
	a.put("/api/v1/namespaces/"+pod.Namespace+"/pods/"+pod.Name, pod)
}

// page is a client of a running dashboard.
type page struct {
	t      *testing.T
	ctx    context.Context
	url    string
	events *bufio.Scanner
}

// open runs the dashboard until the test ends, and connects to its events.
func (a *fakeAPI) open(namespaces ...string) *page {
	const tick = 50 * time.Millisecond
	ctx, cancel := context.WithTimeout(a.t.Context(), 2*time.Minute)
	reader, writer := io.Pipe()
	var group sync.WaitGroup
	group.Go(func() {
		defer writer.Close()
		if err := run(ctx, console.Terminal{Out: writer, Err: io.Discard}, options{local: cluster.KubeconfigRef{Kubeconfig: a.kubeconfig},
			namespaces: namespaces, format: console.FormatJSON, intervals: intervals{publish: time.Millisecond, probe: tick,
				probeTimeout: 2 * time.Second, retry: tick, notServed: 4 * tick, permissions: time.Second, scope: time.Second}}); err != nil {
			a.t.Error(err)
		}
	})

	a.t.Cleanup(func() {
		cancel()
		group.Wait()
	})

	var printed struct{ URL string }
	if err := json.NewDecoder(reader).Decode(&printed); err != nil {
		a.t.Fatal(err)
	}

	p := &page{t: a.t, ctx: ctx, url: printed.URL}
	_, body := p.get("api/events")
	p.events = bufio.NewScanner(body)
	return p
}

func (p *page) get(path string) (code int, body io.Reader) {
	r, _ := http.NewRequestWithContext(p.ctx, http.MethodGet, p.url+path, nil)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = response.Body.Close() })
	return response.StatusCode, response.Body
}

// await returns the next loaded state that satisfies condition.
func (p *page) await(what string, condition func(state) bool) state {
	p.t.Helper()
	var last string
	for p.events.Scan() {
		var s state
		if data, found := strings.CutPrefix(p.events.Text(), "data: "); found && json.Unmarshal([]byte(data), &s) == nil && s.Context != "" {
			last = data
			if !s.Loading && condition(s) {
				return s
			}
		}
	}

	p.t.Fatalf("no state with %s; the last was %s", what, last)
	return state{}
}

func isLive(s state) bool { return s.Stale == nil }

func hasProblem(text string) func(state) bool {
	return func(s state) bool {
		data, _ := json.Marshal(s.Problems)
		return strings.Contains(string(data), text)
	}
}

func TestRun_FollowsTheCluster(t *testing.T) {
	t.Parallel()
	api := newFakeAPI(t, behavior{fail: "/apis/spillway.dev", code: http.StatusNotFound})
	api.put("/api/v1/nodes/spillway-cloud", poolNode("spillway-cloud", "spot"))
	p := api.open()
	p.await("the install command", hasProblem("spillway install"))

	api.set(behavior{})
	p.await("no peers yet", func(s state) bool { return !hasProblem("spillway install")(s) })
	api.put("/apis/spillway.dev/v1alpha1/peerings/cloud", cloudPeering(), func(fields map[string]any) {
		fields["spec"].(map[string]any)["share"] = map[string]any{"resources": map[string]any{"cpu": "a lot"}}
	})
	p.await("an unreadable Peering", hasProblem("cannot be read"))
	api.putPod(webPod("shop", "web-1", "spillway-cloud"))
	p.await("a priced pod", func(s state) bool { return len(s.Cost) == 1 && s.Cost[0].PerHour == 0.75 && s.Peers[0].Pods == 1 })
	api.Drop("/api/v1/namespaces/shop/pods/web-1")
	p.await("no pods", func(s state) bool { return len(s.Workloads) == 0 })
}

func TestRun_ExplainsWithoutReadingSecrets(t *testing.T) {
	t.Parallel()
	api := newFakeAPI(t, behavior{})
	api.put("/api/v1/nodes/spillway-cloud", poolNode("spillway-cloud", "spot"))
	api.put("/apis/spillway.dev/v1alpha1/peerings/cloud", cloudPeering())
	api.putPod(webPod("shop", "web-1", "spillway-cloud", func(pod *corev1.Pod) {
		pod.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "db"}}}}
	}))

	p := api.open()
	p.await("all objects", isLive)
	var got explanation
	if _, body := p.get("api/explain?namespace=shop&name=web-1"); json.NewDecoder(body).Decode(&got) != nil ||
		got.Verdict == "" || !strings.HasPrefix(got.Details, "Where\n") || !strings.HasPrefix(got.Command, "spillway explain pod/web-1 -n shop") {
		t.Errorf("got %+v", got)
	}
	if code, _ := p.get("api/explain?namespace=shop&name=gone"); code != http.StatusNotFound {
		t.Errorf("a missing pod got %d", code)
	}

	secrets := slices.DeleteFunc(api.Reads(), func(read string) bool { return !strings.Contains(read, "/secrets") })
	if len(secrets) == 0 || slices.ContainsFunc(secrets, func(read string) bool { return !strings.HasSuffix(read, "(metadata)") }) {
		t.Errorf("want only metadata of Secrets, got %q", secrets)
	}
}

func TestRun_ReportsStaleData(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		outage behavior
		reason string
	}{
		"the API server hangs":       {behavior{frozen: true}, "does not answer"},
		"the API server fails":       {behavior{code: http.StatusServiceUnavailable}, "cannot watch"},
		"the credential has expired": {behavior{code: http.StatusUnauthorized}, "does not accept your credential"},
		"one resource fails":         {behavior{fail: "/migrations", code: http.StatusInternalServerError}, "cannot watch migrations"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			api := newFakeAPI(t, behavior{})
			api.putPod(webPod("shop", "web-1", "a"))
			p := api.open()
			p.await("all objects", isLive)
			api.set(tc.outage)
			if s := p.await(tc.reason, func(s state) bool { return s.Stale != nil && strings.Contains(s.Stale.Reason, tc.reason) }); s.Home.Pods != 1 {
				t.Errorf("the stale state has %d pods, want 1", s.Home.Pods)
			}

			api.put("/apis/spillway.dev/v1alpha1/namespaces/shop/migrations/web-to-cloud", clustertest.Migrated(func(m *v1alpha1.Migration) {
				m.APIVersion = v1alpha1.GroupVersion.String()
				m.Kind = "Migration"
			}))
			api.set(behavior{})
			if s := p.await("current data", isLive); len(s.Migrations) != 1 {
				t.Error("the state is no longer stale, but lacks a Migration that was created during the outage")
			}
		})
	}
}

func TestRun_ShowsPermittedNamespaces(t *testing.T) {
	t.Parallel()
	in := func(namespaces ...string) behavior {
		return behavior{allow: func(verb, resource, namespace string) bool {
			return slices.Contains(namespaces, namespace) || slices.Contains(namespaces, verb+" "+resource)
		}}
	}

	for name, tc := range map[string]struct {
		before, after behavior
		flag, want    []string
		problem       string
	}{
		"listable namespaces":     {after: in("shop", "batch", "list namespaces", "list nodes"), want: []string{"batch", "shop"}},
		"the context's namespace": {after: in("shop", "batch"), want: []string{"shop"}},
		"a forbidden namespace":   {after: in("batch"), flag: []string{"batch", "hr"}, want: []string{"batch"}, problem: "in namespace hr"},
		"a lost permission":       {before: behavior{allow: func(_, _, _ string) bool { return true }}, after: in("shop"), want: []string{"shop"}},
		"a gained permission": {before: in("shop", "list namespaces"), after: in("shop", "hr", "list namespaces"),
			want: []string{"hr", "shop"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			api := newFakeAPI(t, tc.after)
			if tc.before.allow != nil {
				api.set(tc.before)
			}

			for _, namespace := range []string{"shop", "batch", "hr"} {
				api.putPod(webPod(namespace, "web-1", "spillway-cloud"))
			}

			p := api.open(tc.flag...)
			if tc.before.allow != nil {
				p.await("all objects", isLive)
				api.set(tc.after)
			}

			s := p.await("the namespaces", func(s state) bool {
				return isLive(s) && slices.Equal(s.Namespaces, tc.want) && !slices.Contains(s.Forbidden, resourcePods) &&
					len(slices.DeleteFunc([]string{resourceNodes, resourcePeerings, resourceLeases},
						func(r string) bool { return slices.Contains(s.Forbidden, r) })) == 0
			})
			if len(s.Workloads) != len(tc.want) || len(s.Peers) != 1 || s.Peers[0].Pods != len(tc.want) || s.PeerCommand != "" ||
				len(s.Cost) == 0 || len(s.Cost[0].Unpriced) == 0 || !hasProblem(tc.problem)(s) || (tc.problem == "" && len(s.Problems) > 0) {
				t.Errorf("got %+v", s)
			}
		})
	}
}

func TestRun_PortInUse(t *testing.T) {
	listener, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	err = run(t.Context(), console.Terminal{}, options{local: cluster.KubeconfigRef{Kubeconfig: clustertest.New(t).Kubeconfig},
		port: listener.Addr().(*net.TCPAddr).Port})
	if err == nil || !strings.Contains(err.Error(), "Choose another --port") {
		t.Errorf("got %v", err)
	}
}

func TestOptions_RejectInvalidPort(t *testing.T) {
	for _, port := range []int{-1, 65536} {
		opts := options{port: port}
		if err := opts.complete(); err == nil || !strings.Contains(err.Error(), "from 1 to 65535") {
			t.Errorf("--port %d: got %v, want an error that names the valid ports", port, err)
		}
	}
}
