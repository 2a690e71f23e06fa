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

	"github.com/spillway-dev/spillway/internal/informer/informertest"
)

// world is a home with one virtual node, a peer's kubelet behind it, and a log store.
type world struct {
	t    *testing.T
	home kubernetes.Interface
	kubernetes.Interface
	logs  *kubernetes.Clientset // asks kubelet
	store *Store

	mu     sync.Mutex
	boxes  map[string]*box // by pod/container
	open   []*body
	broken int // answers of the store; zero: it takes lines
	got    []string
	sizes  []int // lines of each request that was taken

	watches []context.Context // of all pod watches
}

// box is a container at the peer.
type box struct {
	runs []*run
}

type run struct {
	id       string
	began    time.Time
	lines    []string // as a kubelet gives them
	over     bool
	restarts int32
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, boxes: map[string]*box{}}
	w.home = informertest.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "spillway-cloud", Labels: map[string]string{"virtual": ""}}})
	w.Interface = w.home
	w.logs = kubernetes.NewForConfigOrDie(&rest.Config{Host: "http://home", Transport: kubeletOf{w}, QPS: -1})
	store, err := NewStore(StoreConfig{URL: "http://store", Format: OTLP})
	if err != nil {
		t.Fatal(err)
	}
	store.client.Transport = storeOf{w}
	w.store = store
	return w
}

// collect runs a Collector until the result is called, which waits for its end.
func (w *world) collect() (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	c := New(Config{Client: w, Nodes: "virtual", Store: w.store, Namespace: "spillway-system", Log: zaptest.NewLogger(w.t)})
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	return func() {
		cancel()
		if err := <-ended; err != nil {
			w.t.Error(err)
		}
	}
}

// IsWatchListSemanticsUnSupported says what the fake client says.
func (w *world) IsWatchListSemanticsUnSupported() bool { return true }

// CoreV1 gives logs from the kubelet, and all else from the fake client, which has none.
func (w *world) CoreV1() typedcore.CoreV1Interface { return core{w.home.CoreV1(), w} }

type core struct {
	typedcore.CoreV1Interface
	w *world
}

func (c core) Pods(namespace string) typedcore.PodInterface {
	return pods{c.CoreV1Interface.Pods(namespace), c.w.logs.CoreV1().Pods(namespace), c.w}
}

type pods struct {
	typedcore.PodInterface
	logs typedcore.PodInterface
	w    *world
}

// selects applies the field selector, which the fake client ignores.
func selects(o metav1.ListOptions, pod *corev1.Pod) bool {
	return o.FieldSelector == "spec.nodeName="+pod.Spec.NodeName
}

func (p pods) List(ctx context.Context, o metav1.ListOptions) (*corev1.PodList, error) {
	list, err := p.PodInterface.List(ctx, o)
	if err == nil {
		list.Items = slices.DeleteFunc(list.Items, func(pod corev1.Pod) bool { return !selects(o, &pod) })
	}
	return list, err
}

func (p pods) Watch(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	all, err := p.PodInterface.Watch(ctx, o)
	if err != nil {
		return nil, err
	}
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	p.w.watches = append(p.w.watches, ctx)
	return watch.Filter(all, func(e watch.Event) (watch.Event, bool) { return e, selects(o, e.Object.(*corev1.Pod)) }), nil
}

func (p pods) GetLogs(name string, o *corev1.PodLogOptions) *rest.Request {
	return p.logs.GetLogs(name, o)
}

// begin starts a container, or starts it again.
func (w *world) begin(name string) {
	after(time.Millisecond) // no runtime is faster
	w.mu.Lock()
	defer w.mu.Unlock()
	b := w.boxes[name]
	if b == nil {
		b = &box{}
		w.boxes[name] = b
	}
	if n := len(b.runs); n > 0 {
		b.runs[n-1].over = true
	}
	b.runs = append(b.runs, &run{id: fmt.Sprintf("containerd://%s-%d", name, len(b.runs)), began: time.Now(), restarts: int32(len(b.runs))})
	w.stir()
}

func (w *world) end(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := w.boxes[name]
	b.runs[len(b.runs)-1].over = true
	w.stir()
}

// say makes a container write a line.
func (w *world) say(name, text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := w.boxes[name]
	r := b.runs[len(b.runs)-1]
	r.lines = append(r.lines, time.Now().UTC().Format("2006-01-02T15:04:05.000000000Z07:00")+" "+text+"\n")
	w.stir()
}

// stir wakes the streams. It needs mu.
func (w *world) stir() {
	for _, b := range w.open {
		select {
		case b.news <- struct{}{}:
		default:
		}
	}
}

// cut ends all streams, as if their containers had ended.
func (w *world) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, b := range w.open {
		b.cut = true
	}
	w.stir()
}

// show writes the status of a pod with these containers into home.
func (w *world) show(pod string, containers ...string) {
	w.showOn("spillway-cloud", pod, containers...)
}

// showOn is show for a pod on any node.
func (w *world) showOn(node, pod string, containers ...string) {
	w.mu.Lock()
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: pod, Namespace: "shop", UID: types.UID("uid-" + pod), Labels: map[string]string{"app": "web"}},
		Spec:       corev1.PodSpec{NodeName: node},
	}
	for _, name := range containers {
		runs := w.boxes[pod+"/"+name].runs
		last := runs[len(runs)-1]
		s := corev1.ContainerStatus{Name: name, ContainerID: last.id, RestartCount: last.restarts}
		s.State.Running = &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(last.began.Truncate(time.Second))}
		if last.over {
			s.State = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ContainerID: last.id}}
		}
		if len(runs) > 1 {
			s.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{ContainerID: runs[len(runs)-2].id}
		}
		p.Status.ContainerStatuses = append(p.Status.ContainerStatuses, s)
	}
	w.mu.Unlock()
	ctx := w.t.Context()
	if _, err := w.home.CoreV1().Pods("shop").Update(ctx, p, metav1.UpdateOptions{}); err != nil {
		if _, err := w.home.CoreV1().Pods("shop").Create(ctx, p, metav1.CreateOptions{}); err != nil {
			w.t.Error(err)
		}
	}
}

// hungPrefix begins the names of pods whose log requests get no response.
const hungPrefix = "hung-"

// kubeletOf answers requests for logs.
type kubeletOf struct{ w *world }

func (k kubeletOf) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.Contains(r.URL.Path, "/pods/"+hungPrefix) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	k.w.mu.Lock()
	defer k.w.mu.Unlock()
	parts, q := strings.Split(r.URL.Path, "/"), r.URL.Query()
	answer := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Request: r}
	b := k.w.boxes[parts[6]+"/"+q.Get("container")]
	i := len(b.runs) - 1
	if q.Get("previous") == "true" {
		i--
	}
	if i < 0 || q.Get("timestamps") != "true" {
		answer.StatusCode, answer.Body = http.StatusBadRequest, io.NopCloser(strings.NewReader("previous terminated container not found"))
		return answer, nil
	}
	since, _ := time.Parse(time.RFC3339, q.Get("sinceTime")) // or none
	out := &body{w: k.w, run: b.runs[i], follow: q.Get("follow") == "true", since: since, news: make(chan struct{}, 1), ctx: r.Context()}
	k.w.open = append(k.w.open, out)
	answer.Body = out
	return answer, nil
}

// body is an open log.
type body struct {
	w      *world
	ctx    context.Context
	run    *run
	follow bool
	since  time.Time
	next   int
	rest   string
	cut    bool
	news   chan struct{}
}

func (b *body) Read(p []byte) (int, error) {
	for {
		b.w.mu.Lock()
		for b.rest == "" && b.next < len(b.run.lines) && !b.cut {
			at, _, _ := strings.Cut(b.run.lines[b.next], " ")
			if when, err := time.Parse(time.RFC3339Nano, at); err != nil || !when.Before(b.since) {
				b.rest = b.run.lines[b.next]
			}
			b.next++
		}
		over := b.cut || b.run.over && b.next == len(b.run.lines) || !b.follow
		b.w.mu.Unlock()
		if b.rest != "" {
			n := copy(p, b.rest)
			b.rest = b.rest[n:]
			return n, nil
		}
		if over {
			return 0, io.EOF
		}
		select {
		case <-b.news:
		case <-b.ctx.Done():
			return 0, b.ctx.Err()
		}
	}
}

func (b *body) Close() error {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	b.w.open = slices.DeleteFunc(b.w.open, func(o *body) bool { return o == b })
	return nil
}

// storeOf is a log store.
type storeOf struct{ w *world }

func (s storeOf) RoundTrip(r *http.Request) (*http.Response, error) {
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
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	answer := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody, Request: r}
	if s.w.broken != 0 {
		answer.StatusCode = s.w.broken
		return answer, nil
	}
	n := 0
	for _, of := range request.ResourceLogs {
		name := map[string]string{}
		for _, a := range of.Resource.Attributes {
			name[a.Key] = a.Value.GetStringValue()
		}
		for _, l := range of.ScopeLogs[0].LogRecords {
			n++
			s.w.got = append(s.w.got, name["k8s.pod.name"]+"/"+name["k8s.container.name"]+" "+l.Body.GetStringValue())
		}
	}
	s.w.sizes = append(s.w.sizes, n)
	return answer, nil
}

func (w *world) breakStore(code int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.broken = code
}

// taken are the lines that the store has.
func (w *world) taken() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.got)
}

// after lets time pass.
func after(d time.Duration) { <-time.After(d) }

func upTo(r *rand.Rand, d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }
