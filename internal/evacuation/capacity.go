package evacuation

import (
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// Reserver returns Departure.Reserve for the pods of a departure. It lists all nodes and pods on its first call, which a
// departure without StatefulSets rarely makes.
func Reserver(live *state.Live, leaving []*corev1.Pod, placesOf func(namespace string) Places, now time.Time) func(*corev1.Pod) bool {
	capacity := sync.OnceValue(func() *placement.Capacity {
		nodes, _ := live.Nodes()
		pods, _ := live.Pods(metav1.NamespaceAll)
		capacity := placement.NewCapacity(nodes, pods, now)
		for _, pod := range leaving {
			if pod.DeletionTimestamp != nil && removal.IsStatefulSetPod(pod) { // its replacement does not exist yet
				capacity.Reserve(pod, placesOf(pod.Namespace).replacement(pod))
			}
		}
		return capacity
	})

	return func(pod *corev1.Pod) bool { return capacity().Reserve(pod, placesOf(pod.Namespace).replacement(pod)) }
}

func (p Places) replacement(pod *corev1.Pod) placement.Replacement {
	next := policy.Replacement(pod)
	return placement.Replacement{Pod: next, CanRun: func(node *corev1.Node) bool {
		if node != nil && node.Labels[v1alpha1.LabelPeer] == p.Peer {
			return false
		}
		return p.Policies.Check(p.Namespace, next, node).Cause == fit.None
	}}
}
