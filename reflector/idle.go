package reflector

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Idle says that a pod on a virtual node runs nowhere: one of a DaemonSet, which has a pod on every node that its pods tolerate, or one
// that keeps others off. Nobody waits for it, and its controller makes it again as long as there is the node.
func Idle(pod *corev1.Pod) bool {
	_, guards := pod.Labels[v1alpha1.LabelGuard]
	owner := metav1.GetControllerOfNoCopy(pod)
	return guards || owner != nil && owner.Kind == "DaemonSet"
}

// syncIdle does the next step for a pod of a DaemonSet. It needs no peer and no tenant namespace.
func (p *Pair) syncIdle(ctx context.Context, local *corev1.Pod) (time.Duration, error) {
	todo := planIdle(local, serverclock.Home.Now())
	if todo.err != nil {
		return 0, todo.err
	}
	return todo.again, p.do(ctx, nil, local, nil, todo)
}

// planIdle decides the one next step for a pod of a DaemonSet. Rolling updates wait until a pod is Ready on each node, so it is, and its
// condition says what is true. That is no fault, and worth no Event.
func planIdle(local *corev1.Pod, now time.Time) step {
	switch {
	case local.DeletionTimestamp != nil:
		return deleteLocal(local, false, now)
	case terminal(local):
		return step{kind: stepNone}
	}
	message := "pods of DaemonSets run on real nodes only: nothing runs here, and the pod counts as Ready so that rollouts go on"
	if owner := metav1.GetControllerOfNoCopy(local); owner != nil {
		message += fmt.Sprintf("; to be without it, let DaemonSet %s select nodes without the label type=virtual-kubelet", owner.Name)
	}
	return setStatus(local, translate.StandIn(local, reasonNotAllowed, message, metav1.NewTime(now)))
}

// ofBusy files pods as index does, but those that run nowhere: what they refer to does not follow.
func ofBusy(index cache.IndexFunc) cache.IndexFunc {
	return func(obj any) ([]string, error) {
		if Idle(obj.(*corev1.Pod)) {
			return nil, nil
		}
		return index(obj)
	}
}

// Pods lists the local pods that run in the peer, or are to, shared: do not change them. Those that run nowhere are left out. The second
// result is false while the cache is not complete.
func (p *Pair) Pods() ([]*corev1.Pod, bool) {
	var busy []*corev1.Pod
	for _, pod := range p.local.List() {
		if !Idle(pod) {
			busy = append(busy, pod)
		}
	}
	return busy, p.local.HasSynced()
}

// Pod gives a local pod that is bound to the node, whether it runs or not; false when there is none of that name. Shared: do not change it.
func (p *Pair) Pod(namespace, name string) (*corev1.Pod, bool) { return p.local.Get(namespace, name) }

// Open lists the namespaces whose pods may leave the cluster, shared: do not change them. The second result is false while they are not
// known.
func (h *Home) Open() ([]*corev1.Namespace, bool) {
	if !h.namespaces.HasSynced() || !h.cfg.Rules.Synced() {
		return nil, false
	}
	var open []*corev1.Namespace
	for _, ns := range h.namespaces.List() {
		if h.allowed(ns) {
			open = append(open, ns)
		}
	}
	return open, true
}

func (h *Home) noteOpen() {
	if h.cfg.OpenChanged != nil {
		h.cfg.OpenChanged()
	}
}
