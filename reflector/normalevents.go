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

// What goes well is told at home only of pods that ask for it: a pod has three or four such Events, and most of them nobody reads.

// normalEvents say when to hear the normal Events of a tenant namespace, from the first pod on that asks.
type normalEvents struct {
	asked  *atomic.Bool
	listen chan struct{} // capacity 1; what was said before is to be heard too
}

func newNormalEvents() normalEvents {
	return normalEvents{asked: new(atomic.Bool), listen: make(chan struct{}, 1)}
}

// ask is called with each change of a local pod; either may be nil.
func (n normalEvents) ask(before, now *corev1.Pod) {
	if now == nil || !translate.HearsAll(now) {
		return
	}
	late := before != nil && !translate.HearsAll(before)
	if first := !n.asked.Swap(true); first || late {
		select {
		case n.listen <- struct{}{}:
		default:
		}
	}
}

// watchNormalEvents hears them until ctx ends, and from the beginning again when a pod asks that has run for a while.
func (s *space) watchNormalEvents(ctx context.Context) {
	client := s.pair.cfg.Remote
	normal := fields.Set{"type": corev1.EventTypeNormal, "involvedObject.kind": "Pod"}.String()
	lw := informer.ListWatch(client, client.CoreV1().Events(s.remote), func(o *metav1.ListOptions) { o.FieldSelector = normal })
	stop := func() {}
	for {
		select {
		case <-ctx.Done():
			stop()
			return
		case <-s.normal.listen:
		}
		stop()
		hearing, cancel := context.WithCancel(ctx)
		done := make(chan struct{})
		go func() {
			defer close(done)
			informer.Stream(hearing, "normal events in "+s.remote, lw, func(e *corev1.Event) { s.pair.home.events.hear(s, e) })
		}()
		stop = func() { cancel(); <-done }
	}
}

// checkEventsAnnotation warns of a value of v1alpha1.KeyEvents that has no effect.
func (p *Pair) checkEventsAnnotation(local *corev1.Pod) {
	if value, set := local.Annotations[v1alpha1.KeyEvents]; set && !translate.HearsAll(local) {
		p.home.cfg.Events.Eventf(local, corev1.EventTypeWarning, "UnsupportedValue", "the annotation %s has no effect: its only value is %s, not %.64q",
			v1alpha1.KeyEvents, v1alpha1.EventsAll, value)
	}
}
