package reflector

import (
	"context"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// normalEvents triggers the watch of Normal Events in a tenant namespace. They are forwarded only for pods that opt in,
// because each pod has three or four, and they are rarely read.
type normalEvents struct {
	requested *atomic.Bool
	restart   chan struct{} // capacity 1; (re)starts the watch, which lists past Events too
}

func newNormalEvents() normalEvents {
	return normalEvents{requested: new(atomic.Bool), restart: make(chan struct{}, 1)}
}

// onPodChange starts the watch for the first pod that opts in, and restarts it for a pod that opts in later in its
// life. Either pod may be nil.
func (n normalEvents) onPodChange(before, now *corev1.Pod) {
	if now == nil || !translate.HearsAll(now) {
		return
	}
	late := before != nil && !translate.HearsAll(before)
	if first := !n.requested.Swap(true); first || late {
		select {
		case n.restart <- struct{}{}:
		default:
		}
	}
}

// watchNormalEvents watches Normal Events, from the first opt-in until ctx is canceled.
func (s *remoteNamespace) watchNormalEvents(ctx context.Context) {
	client := s.pair.cfg.Remote
	normal := fields.Set{"type": corev1.EventTypeNormal, "involvedObject.kind": "Pod"}.String()
	lw := informer.ListWatch(client, client.CoreV1().Events(s.remote), func(o *metav1.ListOptions) { o.FieldSelector = normal })
	stop := func() {}
	for {
		select {
		case <-ctx.Done():
			stop()
			return
		case <-s.normal.restart:
		}
		stop()
		watchCtx, cancel := context.WithCancel(ctx)
		done := make(chan struct{})
		go func() {
			defer close(done)
			informer.Stream(watchCtx, "normal events in "+s.remote, lw, func(e *corev1.Event) { s.pair.home.events.enqueue(s, e) })
		}()
		stop = func() { cancel(); <-done }
	}
}

// checkEventsAnnotation warns about an unsupported value of the annotation v1alpha1.KeyEvents.
func (p *Pair) checkEventsAnnotation(local *corev1.Pod) {
	if value, set := local.Annotations[v1alpha1.KeyEvents]; set && !translate.HearsAll(local) {
		p.home.cfg.Events.Eventf(local, corev1.EventTypeWarning, "UnsupportedValue", "the annotation %s has no effect: its only value is %s, not %.64q",
			v1alpha1.KeyEvents, v1alpha1.EventsAll, value)
	}
}
