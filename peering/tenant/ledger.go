package tenant

import (
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	podresource "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// amounts holds resource quantities in milli-units. A nil map reads as zero.
type amounts map[corev1.ResourceName]int64

func (a amounts) add(b amounts, factor int64) {
	for name, n := range b {
		a[name] += factor * n
	}
}

// minus returns a minus b for the resources of a. No amount is negative.
func (a amounts) minus(b amounts) amounts {
	out := make(amounts, len(a))
	for name, n := range a {
		out[name] = max(n-b[name], 0)
	}
	return out
}

func amountsOf(list corev1.ResourceList) amounts {
	out := make(amounts, len(list))
	for name, q := range list {
		out[name] = q.MilliValue()
	}
	return out
}

// list converts the amounts to quantities: CPU in millicores, everything else in whole units.
func (a amounts) list() corev1.ResourceList {
	out := make(corev1.ResourceList, len(a))
	for name, n := range a {
		switch name {
		case corev1.ResourceCPU:
			out[name] = *resource.NewMilliQuantity(n, resource.DecimalSI)
		case corev1.ResourceMemory, corev1.ResourceEphemeralStorage, corev1.ResourceStorage:
			out[name] = *resource.NewQuantity(n/1000, resource.BinarySI)
		default:
			out[name] = *resource.NewQuantity(n/1000, resource.DecimalSI)
		}
	}

	return out
}

// ledger tracks the allocatable resources of every node and the requests of its pods. It is updated incrementally, so
// the cost of a change does not depend on the size of the cluster. It is safe for concurrent use.
type ledger struct {
	mu            sync.Mutex
	changed       bool                            // guarded by mu; since the last takeChanged
	nodes         map[string]ledgerNode           // guarded by mu
	pods          map[types.UID]ledgerPod         // guarded by mu
	byNode        map[string]map[podOwner]amounts // guarded by mu; requests by node ("" for unscheduled pods), then owner
	unschedulable map[types.UID]time.Time         // guarded by mu; since when the scheduler finds no node for these pods
	reservations  reservations                    // guarded by mu
}

type ledgerNode struct {
	allocatable amounts
	labels      map[string]string
	features    []string
	taints      []string // those that keep pods away, as KEY=VALUE
	schedulable bool     // ready and not cordoned
	created     time.Time
}

// podOwner is what the requests of a pod count towards.
type podOwner struct {
	namespace string
	pool      string // the value of v1alpha1.LabelPool
}

type ledgerPod struct {
	podOwner
	name, node string
	requests   amounts
}

func newLedger() *ledger {
	return &ledger{
		nodes: map[string]ledgerNode{}, pods: map[types.UID]ledgerPod{}, byNode: map[string]map[podOwner]amounts{},
		unschedulable: map[types.UID]time.Time{}, reservations: newReservations(),
	}
}

// setNode records the current state of a node. A nil node was deleted.
func (l *ledger) setNode(name string, node *corev1.Node) {
	l.mu.Lock()
	defer l.mu.Unlock()

	old, existed := l.nodes[name]
	if node == nil {
		delete(l.nodes, name)
		l.changed = l.changed || existed
		return
	}

	current := ledgerNode{
		allocatable: amountsOf(node.Status.Allocatable), labels: node.Labels, features: node.Status.DeclaredFeatures,
		schedulable: !node.Spec.Unschedulable && network.Ready(node), created: node.CreationTimestamp.Time,
	}
	for _, t := range node.Spec.Taints {
		if t.Effect != corev1.TaintEffectPreferNoSchedule {
			current.taints = append(current.taints, t.Key+"="+t.Value)
		}
	}

	sameCapabilities := existed && old.schedulable == current.schedulable && slices.Equal(old.features, current.features) &&
		maps.Equal(old.allocatable, current.allocatable)
	same := sameCapabilities && maps.Equal(old.labels, current.labels) && slices.Equal(old.taints, current.taints)
	l.nodes[name] = current
	l.changed = l.changed || !same
}

// setPod records the current state of a pod. A nil or terminal pod requests nothing.
func (l *ledger) setPod(uid types.UID, pod *corev1.Pod) {
	l.mu.Lock()
	defer l.mu.Unlock()

	old, existed := l.pods[uid]
	if pod == nil || podstatus.IsTerminal(pod) {
		l.reservations.removePod(uid)
		if existed {
			l.addPodLocked(old, -1)
			delete(l.pods, uid)
			delete(l.unschedulable, uid)
		}
		return
	}

	current := ledgerPod{podOwner: ownerOf(pod), name: pod.Name, node: pod.Spec.NodeName, requests: podRequests(pod)}
	l.reservations.observePod(pod, inPool(current.pool, current.requests))
	if c, ok := unschedulableCondition(pod); !ok {
		delete(l.unschedulable, uid)
	} else if !l.unschedulable[uid].Equal(c.LastTransitionTime.Time) {
		l.unschedulable[uid] = c.LastTransitionTime.Time
		l.changed = true
	}

	if existed && old.podOwner == current.podOwner && old.node == current.node && maps.Equal(old.requests, current.requests) {
		return
	}
	if existed {
		l.addPodLocked(old, -1)
	}

	l.addPodLocked(current, 1)
	l.pods[uid] = current
}

func ownerOf(pod *corev1.Pod) podOwner {
	return podOwner{namespace: pod.Namespace, pool: pod.Labels[v1alpha1.LabelPool]}
}

// podRequests returns the requests that the scheduler counts for a pod, plus one of the resource "pods".
func podRequests(pod *corev1.Pod) amounts {
	out := amountsOf(podresource.PodRequests(pod, podresource.PodResourcesOptions{}))
	out[corev1.ResourcePods] = 1000
	return out
}

// addPodLocked adds a pod's requests, or subtracts them if factor is -1.
func (l *ledger) addPodLocked(pod ledgerPod, factor int64) {
	l.changed = true
	byOwner := l.byNode[pod.node]
	if byOwner == nil {
		byOwner = map[podOwner]amounts{}
		l.byNode[pod.node] = byOwner
	}
	if byOwner[pod.podOwner] == nil {
		byOwner[pod.podOwner] = amounts{}
	}

	byOwner[pod.podOwner].add(pod.requests, factor)
	l.reservations.add(pod.namespace, inPool(pod.pool, pod.requests), factor)
	if byOwner[pod.podOwner][corev1.ResourcePods] == 0 {
		delete(byOwner, pod.podOwner)
	}
	if len(byOwner) == 0 {
		delete(l.byNode, pod.node)
	}
}

// markChanged causes the offers to be recomputed.
func (l *ledger) markChanged() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changed = true
}

// takeChanged reports whether anything changed since the last call.
func (l *ledger) takeChanged() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	changed := l.changed
	l.changed = false
	return changed
}
