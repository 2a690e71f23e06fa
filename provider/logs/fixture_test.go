package logs

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	"go.uber.org/zap/zaptest"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
)

// fixture is a home cluster with one virtual node, the kubelet behind it, and a log store.
type fixture struct {
	t    *testing.T
	home kubernetes.Interface
	kubernetes.Interface
	logs  *kubernetes.Clientset // sends requests to fakeKubelet
	store *Store

	mu          sync.Mutex
	containers  map[string]*fakeContainer // by pod/container
	streams     []*logStream
	storeStatus int // the store's error status; zero if it accepts lines
	stored      []string
	sizes       []int // number of lines in each accepted request

	watches []context.Context // of all pod watches
}

// fakeContainer is a container at the peer.
type fakeContainer struct {
	instances []*containerInstance
}

type containerInstance struct {
	id         string
	startedAt  time.Time
	lines      []string // as a kubelet returns them
	terminated bool
	restarts   int32
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, containers: map[string]*fakeContainer{}}
	f.home = informertest.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "spillway-cloud",
		Labels: map[string]string{"virtual": ""}}})
	f.Interface = f.home
	f.logs = kubernetes.NewForConfigOrDie(&rest.Config{Host: "http://home", Transport: fakeKubelet{f}, QPS: -1})

	store, err := NewStore(StoreConfig{URL: "http://store", Format: OTLP})
	if err != nil {
		t.Fatal(err)
	}

	store.client.Transport = fakeStore{f}
	f.store = store
	return f
}

// startCollector runs a Collector until stop is called. stop waits for Run to return.
func (f *fixture) startCollector() (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	c := New(Config{Client: f, Nodes: "virtual", Store: f.store, Namespace: "spillway-system", Log: zaptest.NewLogger(f.t)})
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	return func() {
		cancel()
		if err := <-done; err != nil {
			f.t.Error(err)
		}
	}
}

// IsWatchListSemanticsUnSupported returns true, like the fake client.
func (f *fixture) IsWatchListSemanticsUnSupported() bool { return true }

// CoreV1 serves logs from fakeKubelet, and everything else from the fake client.
func (f *fixture) CoreV1() typedcore.CoreV1Interface { return coreClient{f.home.CoreV1(), f} }

type coreClient struct {
	typedcore.CoreV1Interface
	f *fixture
}

func (c coreClient) Pods(namespace string) typedcore.PodInterface {
	return podClient{c.CoreV1Interface.Pods(namespace), c.f.logs.CoreV1().Pods(namespace), c.f}
}

type podClient struct {
	typedcore.PodInterface
	logs typedcore.PodInterface
	f    *fixture
}

// matchesFieldSelector applies the field selector, which the fake client ignores.
func matchesFieldSelector(o metav1.ListOptions, pod *corev1.Pod) bool {
	return o.FieldSelector == "spec.nodeName="+pod.Spec.NodeName
}

func (p podClient) List(ctx context.Context, o metav1.ListOptions) (*corev1.PodList, error) {
	list, err := p.PodInterface.List(ctx, o)
	if err == nil {
		list.Items = slices.DeleteFunc(list.Items, func(pod corev1.Pod) bool { return !matchesFieldSelector(o, &pod) })
	}
	return list, err
}

func (p podClient) Watch(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	all, err := p.PodInterface.Watch(ctx, o)
	if err != nil {
		return nil, err
	}
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	p.f.watches = append(p.f.watches, ctx)
	return informertest.FilterWatch(all, func(e watch.Event) (watch.Event, bool) { return e, matchesFieldSelector(o, e.Object.(*corev1.Pod)) }), nil
}

func (p podClient) GetLogs(name string, o *corev1.PodLogOptions) *rest.Request {
	return p.logs.GetLogs(name, o)
}

// startContainer starts or restarts a container.
func (f *fixture) startContainer(name string) {
	advance(time.Millisecond) // instances never share a timestamp
	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.containers[name]
	if c == nil {
		c = &fakeContainer{}
		f.containers[name] = c
	}
	if n := len(c.instances); n > 0 {
		c.instances[n-1].terminated = true
	}

	c.instances = append(c.instances, &containerInstance{id: fmt.Sprintf("containerd://%s-%d", name, len(c.instances)),
		startedAt: time.Now(), restarts: int32(len(c.instances))})
	f.wakeStreamsLocked()
}

func (f *fixture) stopContainer(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.containers[name]
	c.instances[len(c.instances)-1].terminated = true
	f.wakeStreamsLocked()
}

// writeLine appends a line to a container's log.
func (f *fixture) writeLine(name, text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.containers[name]
	r := c.instances[len(c.instances)-1]
	r.lines = append(r.lines, time.Now().UTC().Format("2006-01-02T15:04:05.000000000Z07:00")+" "+text+"\n")
	f.wakeStreamsLocked()
}

// wakeStreamsLocked wakes all open streams.
func (f *fixture) wakeStreamsLocked() {
	for _, b := range f.streams {
		select {
		case b.wake <- struct{}{}:
		default:
		}
	}
}

// breakStreams ends all streams with EOF, as if their containers had terminated.
func (f *fixture) breakStreams() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range f.streams {
		b.broken = true
	}
	f.wakeStreamsLocked()
}

// publishPod creates or updates a pod with the current status of the given containers.
func (f *fixture) publishPod(pod string, containers ...string) {
	f.publishPodOn("spillway-cloud", pod, containers...)
}

// publishPodOn is like publishPod, for any node.
func (f *fixture) publishPodOn(node, pod string, containers ...string) {
	f.mu.Lock()
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: pod, Namespace: "shop", UID: types.UID("uid-" + pod), Labels: map[string]string{"app": "web"}},
		Spec:       corev1.PodSpec{NodeName: node},
	}
	for _, name := range containers {
		instances := f.containers[pod+"/"+name].instances
		last := instances[len(instances)-1]
		s := corev1.ContainerStatus{Name: name, ContainerID: last.id, RestartCount: last.restarts}
		s.State.Running = &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(last.startedAt.Truncate(time.Second))}
		if last.terminated {
			s.State = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ContainerID: last.id}}
		}
		if len(instances) > 1 {
			s.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{ContainerID: instances[len(instances)-2].id}
		}
		p.Status.ContainerStatuses = append(p.Status.ContainerStatuses, s)
	}
	f.mu.Unlock()

	ctx := f.t.Context()
	if _, err := f.home.CoreV1().Pods("shop").Update(ctx, p, metav1.UpdateOptions{}); err != nil {
		if _, err := f.home.CoreV1().Pods("shop").Create(ctx, p, metav1.CreateOptions{}); err != nil {
			f.t.Error(err)
		}
	}
}

// hungPrefix marks pods whose log requests get no response.
const hungPrefix = "hung-"

// fakeKubelet serves log requests.
type fakeKubelet struct{ f *fixture }

func (k fakeKubelet) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.Contains(r.URL.Path, "/pods/"+hungPrefix) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}

	k.f.mu.Lock()
	defer k.f.mu.Unlock()

	parts := strings.Split(r.URL.Path, "/")
	q := r.URL.Query()
	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Request: r}
	c := k.f.containers[parts[6]+"/"+q.Get("container")]

	i := len(c.instances) - 1
	if q.Get("previous") == "true" {
		i--
	}
	if i < 0 || q.Get("timestamps") != "true" {
		response.StatusCode = http.StatusBadRequest
		response.Body = io.NopCloser(strings.NewReader("previous terminated container not found"))
		return response, nil
	}

	since, _ := time.Parse(time.RFC3339, q.Get("sinceTime")) // zero if absent
	out := &logStream{f: k.f, instance: c.instances[i], follow: q.Get("follow") == "true", since: since,
		wake: make(chan struct{}, 1), ctx: r.Context()}
	k.f.streams = append(k.f.streams, out)
	response.Body = out
	return response, nil
}

// logStream is the body of a log response.
type logStream struct {
	f        *fixture
	ctx      context.Context
	instance *containerInstance
	follow   bool
	since    time.Time
	next     int
	rest     string
	broken   bool
	wake     chan struct{}
}

func (b *logStream) Read(p []byte) (int, error) {
	for {
		b.f.mu.Lock()
		for b.rest == "" && b.next < len(b.instance.lines) && !b.broken {
			at, _, _ := strings.Cut(b.instance.lines[b.next], " ")
			if when, err := time.Parse(time.RFC3339Nano, at); err != nil || !when.Before(b.since) {
				b.rest = b.instance.lines[b.next]
			}
			b.next++
		}

		eof := b.broken || (b.instance.terminated && b.next == len(b.instance.lines)) || !b.follow
		b.f.mu.Unlock()

		if b.rest != "" {
			n := copy(p, b.rest)
			b.rest = b.rest[n:]
			return n, nil
		}
		if eof {
			return 0, io.EOF
		}

		select {
		case <-b.wake:
		case <-b.ctx.Done():
			return 0, b.ctx.Err()
		}
	}
}

func (b *logStream) Close() error {
	b.f.mu.Lock()
	defer b.f.mu.Unlock()
	b.f.streams = slices.DeleteFunc(b.f.streams, func(o *logStream) bool { return o == b })
	return nil
}

// fakeStore is an OTLP log store.
type fakeStore struct{ f *fixture }

func (s fakeStore) RoundTrip(r *http.Request) (*http.Response, error) {
	zip, err := gzip.NewReader(r.Body)
	if err != nil {
		return nil, err
	}

	text, err := io.ReadAll(zip)
	if err != nil {
		return nil, err
	}

	var request collector.ExportLogsServiceRequest
	if err := proto.Unmarshal(text, &request); err != nil {
		return nil, err
	}

	s.f.mu.Lock()
	defer s.f.mu.Unlock()

	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody, Request: r}
	if s.f.storeStatus != 0 {
		response.StatusCode = s.f.storeStatus
		return response, nil
	}

	n := 0
	for _, resource := range request.ResourceLogs {
		attrs := map[string]string{}
		for _, a := range resource.Resource.Attributes {
			attrs[a.Key] = a.Value.GetStringValue()
		}
		for _, l := range resource.ScopeLogs[0].LogRecords {
			n++
			s.f.stored = append(s.f.stored, attrs["k8s.pod.name"]+"/"+attrs["k8s.container.name"]+" "+l.Body.GetStringValue())
		}
	}

	s.f.sizes = append(s.f.sizes, n)
	return response, nil
}

func (f *fixture) setStoreStatus(code int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.storeStatus = code
}

// storedLines returns the lines that the store has accepted.
func (f *fixture) storedLines() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.stored)
}

// advance advances the fake time of a synctest bubble.
func advance(d time.Duration) { <-time.After(d) }

func randomDuration(r *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(d)))
}
