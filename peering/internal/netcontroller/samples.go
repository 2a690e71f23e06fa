package netcontroller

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

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/network"
)

// sample is a pod that is announced to peers, whose gateways probe it.
type sample struct {
	namespace, name string
	addr            netip.Addr
}

// sampleOf returns the pod as a sample, or false if it cannot be probed.
func sampleOf(pod *corev1.Pod) (sample, bool) {
	addrs := network.PodAddrs(pod)
	if pod.Spec.HostNetwork || pod.Status.Phase != corev1.PodRunning || pod.DeletionTimestamp != nil || len(addrs) == 0 {
		return sample{}, false
	}
	return sample{pod.Namespace, pod.Name, addrs[0]}, true
}

// samplePods picks for each node the pod that is likely to live longest: a DaemonSet pod, or else the oldest.
func samplePods(pods []corev1.Pod) map[string]sample {
	rank := func(pod *corev1.Pod) int {
		if owner := metav1.GetControllerOf(pod); owner != nil && owner.Kind == "DaemonSet" {
			return 0
		}
		return 1
	}

	best := map[string]*corev1.Pod{}
	out := map[string]sample{}
	for i := range pods {
		pod := &pods[i]
		s, ok := sampleOf(pod)
		if !ok {
			continue
		}

		other := best[pod.Spec.NodeName]
		if other == nil || cmp.Or(rank(pod)-rank(other), pod.CreationTimestamp.Compare(other.CreationTimestamp.Time),
			strings.Compare(string(pod.UID), string(other.UID))) < 0 {
			best[pod.Spec.NodeName] = pod
			out[pod.Spec.NodeName] = s
		}
	}

	return out
}

// sampleWatcher watches the announced sample pods. A gateway that has never reached a pod cannot tell whether it has
// terminated or is unreachable, so stale samples must be replaced quickly.
type sampleWatcher struct {
	client  kubernetes.Interface
	stale   chan struct{} // signaled when a sample has terminated or changed its IP
	updated chan struct{}

	mu      sync.Mutex
	samples []sample // guarded by mu
}

func newSampleWatcher(client kubernetes.Interface) *sampleWatcher {
	return &sampleWatcher{client: client, stale: make(chan struct{}, 1), updated: make(chan struct{}, 1)}
}

// set replaces the samples to watch. It does not block.
func (w *sampleWatcher) set(samples []sample) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.samples = samples
	loop.Trigger(w.updated)
}

// run keeps one watch per sample until ctx is canceled.
func (w *sampleWatcher) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	watched := map[sample]context.CancelFunc{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.updated:
		}

		w.mu.Lock()
		samples := w.samples
		w.mu.Unlock()

		for s, stop := range watched {
			if !slices.Contains(samples, s) {
				stop()
				delete(watched, s)
			}
		}

		for _, s := range samples {
			if watched[s] == nil {
				ctx, stop := context.WithCancel(ctx)
				watched[s] = stop
				wg.Go(func() { w.watchPod(ctx, s) })
			}
		}
	}
}

// watchPod signals stale whenever the pod no longer matches want, including if it was deleted before the watch started.
func (w *sampleWatcher) watchPod(ctx context.Context, want sample) {
	changed := make(chan struct{}, 1)
	pods := informer.New(informer.Options[*corev1.Pod]{
		Name: "sample pod",
		ListWatch: informer.ListWatch(w.client, w.client.CoreV1().Pods(want.namespace), func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, want.name).String()
		}),
		Changed: func(_, _ *corev1.Pod) { loop.Trigger(changed) },
	})

	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { pods.Run(ctx) })
	for trigger := pods.Synced(); ; trigger = changed {
		select {
		case <-ctx.Done():
			return
		case <-trigger:
		}

		var got sample
		if pod, ok := pods.Get(want.namespace, want.name); ok {
			got, _ = sampleOf(pod)
		}
		if got != want {
			loop.Trigger(w.stale)
		}
	}
}
