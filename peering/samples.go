package peering

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/network"
)

// sample is a pod that can be named to peers, whose gateways then try whether packets get to it.
type sample struct {
	namespace, name string
	addr            netip.Addr
}

// sampleOf says whether a pod can be a sample. Pure.
func sampleOf(pod *corev1.Pod) (sample, bool) {
	at := network.PodAddrs(pod)
	if pod.Spec.HostNetwork || pod.Status.Phase != corev1.PodRunning || pod.DeletionTimestamp != nil || len(at) == 0 {
		return sample{}, false
	}
	return sample{pod.Namespace, pod.Name, at[0]}, true
}

// samplePods takes of each node the pod that seems to stay longest: one of a DaemonSet, or the oldest. Pure.
func samplePods(pods []corev1.Pod) map[string]sample {
	daemon := func(pod *corev1.Pod) int {
		if owner := metav1.GetControllerOf(pod); owner != nil && owner.Kind == "DaemonSet" {
			return 0
		}
		return 1
	}
	best, out := map[string]*corev1.Pod{}, map[string]sample{}
	for i := range pods {
		pod := &pods[i]
		s, ok := sampleOf(pod)
		if !ok {
			continue
		}
		other := best[pod.Spec.NodeName]
		if other == nil || cmp.Or(daemon(pod)-daemon(other), pod.CreationTimestamp.Compare(other.CreationTimestamp.Time), strings.Compare(string(pod.UID), string(other.UID))) < 0 {
			best[pod.Spec.NodeName], out[pod.Spec.NodeName] = pod, s
		}
	}
	return out
}

// sampleWatch watches the few pods that are named to peers. To a gateway that has never reached it, one that has ended looks like one that is cut off.
type sampleWatch struct {
	client kubernetes.Interface
	stale  chan struct{} // one has ended, or has another address
	wake   chan struct{}

	mu    sync.Mutex
	named []sample // guarded by mu
}

func newSampleWatch(client kubernetes.Interface) *sampleWatch {
	return &sampleWatch{client: client, stale: make(chan struct{}, 1), wake: make(chan struct{}, 1)}
}

// set hands over all pods that are named now. It does not block.
func (w *sampleWatch) set(named []sample) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.named = named
	nudge(w.wake)
}

// run keeps one watch for each pod until ctx ends.
func (w *sampleWatch) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	watched := map[sample]context.CancelFunc{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		}
		w.mu.Lock()
		named := w.named
		w.mu.Unlock()
		for s, stop := range watched {
			if !slices.Contains(named, s) {
				stop()
				delete(watched, s)
			}
		}
		for _, s := range named {
			if watched[s] == nil {
				ctx, stop := context.WithCancel(ctx)
				watched[s] = stop
				wg.Go(func() { w.follow(ctx, s) })
			}
		}
	}
}

// follow tells whenever the pod is not as it was named, until ctx ends. It may be gone before the watch begins.
func (w *sampleWatch) follow(ctx context.Context, named sample) {
	changed := make(chan struct{}, 1)
	pods := informer.New(informer.Options[*corev1.Pod]{
		Name: "sample pod",
		ListWatch: informer.ListWatch(w.client, w.client.CoreV1().Pods(named.namespace), func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, named.name).String()
		}),
		Changed: func(_, _ *corev1.Pod) { nudge(changed) },
	})
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { pods.Run(ctx) })
	for news := pods.Synced(); ; news = changed {
		select {
		case <-ctx.Done():
			return
		case <-news:
		}
		var now sample
		if pod, ok := pods.Get(named.namespace, named.name); ok {
			now, _ = sampleOf(pod)
		}
		if now != named {
			nudge(w.stale)
		}
	}
}

// nudge leaves a sign in a channel of size one, unless there is one.
func nudge(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
