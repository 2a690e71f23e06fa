package placer

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// misfitDivisor limits the misfits that move at once to a tenth of their workload.
const misfitDivisor = 10

// misfit returns why a pod on a virtual node must leave it because of misfits: Evict, or "".
func (c *Config) misfit(pod *corev1.Pod) string {
	if c.Remote == nil || isPinnedToNode(pod) || podstatus.IsTerminal(pod) {
		return ""
	}

	namespace, known := c.Remote.Namespace(pod.Namespace)
	if !known {
		return ""
	}
	return c.Misfit(namespace, pod)
}

// setReplacement says where a pod can go if it cannot stay on its virtual node, which is nil for a pod that is on none.
func (b *burstController) setReplacement(pod *placement.Pod, set policy.Set, current *corev1.Node) {
	if current == nil || b.cfg.Remote == nil || isPinnedToNode(pod.Pod) {
		return
	}

	pod.Misfit = b.cfg.misfit(pod.Pod)
	if pod.Misfit == "" && !placement.GetsNoTwin(pod.Pod) && !b.waitsInForbiddenPlace(pod, set, current) {
		return
	}

	next := policy.Replacement(pod.Pod)
	if len(next.Spec.NodeSelector) < len(pod.Spec.NodeSelector) {
		if workload, found := b.caches.Of(pod.Pod); found && workload.Pinned {
			next.Spec.NodeSelector = pod.Spec.NodeSelector // it is the template's
		}
	}

	namespace, known := b.cfg.Remote.Namespace(pod.Namespace)
	pod.Replacement = &placement.Replacement{Pod: next, CanRun: func(node *corev1.Node) bool {
		return known && set.Check(namespace, next, node).Cause == fit.None
	}}
}

// waitsInForbiddenPlace reports whether a pod's twin is pending on a virtual node that the pod may no longer use. It
// ignores the pods of a burst, whose replacements are placed by the current policy anyway.
func (b *burstController) waitsInForbiddenPlace(pod *placement.Pod, set policy.Set, current *corev1.Node) bool {
	if pod.Policy >= 0 || !placement.HasPendingTwin(pod.Pod) {
		return false
	}

	namespace, known := b.cfg.Remote.Namespace(pod.Namespace)
	place := policy.VirtualNode{Peer: current.Labels[v1alpha1.LabelPeer], Labels: current.Labels}
	return known && set.Evaluate(namespace, pod.Pod, place).Refusal != ""
}

// evictOtherMisfits evicts the misfits that placement.Next cannot move, because they belong to no ReplicaSet or
// StatefulSet. pods are all pods of the cluster.
func (b *burstController) evictOtherMisfits(ctx context.Context, pods []*corev1.Pod, decisions []placement.Decision, w *requeue) {
	departure := placement.Departure{Now: w.now}
	byPod := map[types.UID]placement.Decision{}
	for _, d := range decisions {
		owner := metav1.GetControllerOfNoCopy(d.Pod)
		hasWorkload := owner != nil && (isApps(owner, kindReplicaSet) || isApps(owner, kindStatefulSet))
		if d.Action == placement.Leave && !hasWorkload {
			byPod[d.Pod.UID] = d
			departure.Pods = append(departure.Pods, d.Pod)
		}
	}

	if len(byPod) == 0 {
		return
	}

	departure.Others = slices.DeleteFunc(slices.Clone(pods), func(pod *corev1.Pod) bool { return byPod[pod.UID].Pod != nil })
	steps, _ := placement.Vacate(departure)
	for _, step := range steps {
		b.move(ctx, placement.Move{Kind: placement.Evict, Pod: step.Pod}, byPod[step.Pod.UID], w)
	}
}
