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
	_, isGuard := pod.Labels[v1alpha1.LabelGuard]
	owner := metav1.GetControllerOfNoCopy(pod)
	return isGuard || owner != nil && owner.Kind == "DaemonSet"
}

// reconcileIdle performs the next step for a DaemonSet pod. It needs neither the peer nor a tenant namespace.
func (p *Pair) reconcileIdle(ctx context.Context, local *corev1.Pod) (time.Duration, error) {
	next := planIdle(local, serverclock.Home.Now())
	if next.err != nil {
		return 0, next.err
	}
	return next.requeueAfter, p.apply(ctx, nil, local, nil, next)
}

// planIdle returns the next step for a DaemonSet pod. The pod is reported Ready, because rolling updates wait for a
// Ready pod on each node, and its Offloaded condition explains that nothing runs. This is expected, so there is no
// Event.
func planIdle(local *corev1.Pod, now time.Time) step {
	switch {
	case local.DeletionTimestamp != nil:
		return planDeleteLocal(local, false, now)
	case terminal(local):
		return step{kind: stepNone}
	}
	message := "pods of DaemonSets run on real nodes only: nothing runs here, and the pod counts as Ready so that rollouts continue"
	if owner := metav1.GetControllerOfNoCopy(local); owner != nil {
		message += fmt.Sprintf("; to avoid this pod, let DaemonSet %s select nodes without the label type=virtual-kubelet", owner.Name)
	}
	return planStatus(local, translate.StandIn(local, reasonNotAllowed, message, metav1.NewTime(now)))
}

// skipIdle wraps an index so that it omits idle pods, whose references are not copied.
func skipIdle(index cache.IndexFunc) cache.IndexFunc {
	return func(obj any) ([]string, error) {
		if Idle(obj.(*corev1.Pod)) {
			return nil, nil
		}
		return index(obj)
	}
}

// Pods lists the pods on the virtual node, except idle ones. The caller must not modify them. The second result is
// false until the cache has synced.
func (p *Pair) Pods() ([]*corev1.Pod, bool) {
	var active []*corev1.Pod
	for _, pod := range p.pods.List() {
		if !Idle(pod) {
			active = append(active, pod)
		}
	}
	return active, p.pods.HasSynced()
}

// Pod returns a pod on the virtual node, idle or not. The caller must not modify it.
func (p *Pair) Pod(namespace, name string) (*corev1.Pod, bool) { return p.pods.Get(namespace, name) }

// Open lists the namespaces whose pods may be offloaded. The caller must not modify them. The second result is false
// until the namespaces and rules have synced.
func (h *Home) Open() ([]*corev1.Namespace, bool) {
	if !h.namespaces.HasSynced() || !h.cfg.Rules.Synced() {
		return nil, false
	}
	var open []*corev1.Namespace
	for _, ns := range h.namespaces.List() {
		if h.allowsPods(ns) {
			open = append(open, ns)
		}
	}
	return open, true
}

func (h *Home) notifyOpenChanged() {
	if h.cfg.OpenChanged != nil {
		h.cfg.OpenChanged()
	}
}
