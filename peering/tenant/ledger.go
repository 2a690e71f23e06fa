package tenant

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	podresource "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/podstatus"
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
	mu           sync.Mutex
	changed      bool                          // guarded by mu; since the last takeChanged
	nodes        map[string]ledgerNode         // guarded by mu
	pods         map[types.UID]ledgerPod       // guarded by mu
	byNode       map[string]map[string]amounts // guarded by mu; requests by node ("" for unscheduled pods), then namespace
	reservations reservations                  // guarded by mu
}

type ledgerNode struct {
	allocatable amounts
	labels      map[string]string
	features    []string
	schedulable bool
}

type ledgerPod struct {
	node, namespace string
	requests        amounts
}

func newLedger() *ledger {
	return &ledger{
		nodes: map[string]ledgerNode{}, pods: map[types.UID]ledgerPod{}, byNode: map[string]map[string]amounts{},
		reservations: newReservations(),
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
		schedulable: isSchedulable(node),
	}
	same := existed && old.schedulable == current.schedulable && slices.Equal(old.features, current.features) &&
		maps.Equal(old.allocatable, current.allocatable) && maps.Equal(old.labels, current.labels)
	l.nodes[name] = current
	l.changed = l.changed || !same
}

// isSchedulable reports whether tenant pods can be scheduled to the node. It must be ready, not cordoned, and free of
// taints that an ordinary pod does not tolerate. Virtual nodes are excluded, because borrowed capacity is not lent on.
func isSchedulable(node *corev1.Node) bool {
	if node.Spec.Unschedulable || node.Labels[v1alpha1.LabelPeer] != "" {
		return false
	}
	for _, t := range node.Spec.Taints {
		if t.Effect != corev1.TaintEffectPreferNoSchedule {
			return false
		}
	}
	return network.Ready(node)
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
		}
		return
	}
	current := ledgerPod{node: pod.Spec.NodeName, namespace: pod.Namespace, requests: podRequests(pod)}
	l.reservations.observePod(pod, current.requests)
	if existed && old.node == current.node && maps.Equal(old.requests, current.requests) {
		return
	}
	if existed {
		l.addPodLocked(old, -1)
	}
	l.addPodLocked(current, 1)
	l.pods[uid] = current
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
	byNamespace := l.byNode[pod.node]
	if byNamespace == nil {
		byNamespace = map[string]amounts{}
		l.byNode[pod.node] = byNamespace
	}
	if byNamespace[pod.namespace] == nil {
		byNamespace[pod.namespace] = amounts{}
	}
	byNamespace[pod.namespace].add(pod.requests, factor)
	l.reservations.add(pod.namespace, pod.requests, factor)
	if byNamespace[pod.namespace][corev1.ResourcePods] == 0 {
		delete(byNamespace, pod.namespace)
	}
	if len(byNamespace) == 0 {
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

// offer is what a tenant may use in this cluster.
type offer struct {
	total    amounts            // the limit for all the tenant's requests, including current ones
	used     map[string]amounts // the tenant's current requests, by namespace
	labels   map[string]string  // the published labels that all offered nodes share
	withheld amounts            // zero limits for resources that exist only on nodes outside the offer, which a toleration could reach

	features []string // the features that all lent nodes declare, sorted
}

// totalUsed returns the tenant's requests across all its namespaces.
func (o offer) totalUsed() amounts {
	all := amounts{}
	for _, used := range o.used {
		all.add(used, 1)
	}
	return all
}

// offer computes the offer for the tenant that owns the namespaces.
//
// The offer is share.percent of what the selected schedulable nodes have left after the requests of other pods, capped
// by share.resources, and never less than the requests of the tenant's scheduled pods. The tenant's own usage does not
// enter the percentage. Offering a percentage of the currently free capacity on top of that usage would let the tenant
// grow its share with each pod, until it had the whole cluster.
func (l *ledger) offer(share *v1alpha1.Share, namespaces map[string]bool) offer {
	l.mu.Lock()
	defer l.mu.Unlock()
	free, used, scheduled := amounts{}, map[string]amounts{}, amounts{}
	var shared map[string]string
	lent := map[string]bool{} // nodes that are offered, or still run the tenant's pods
	selector := labels.SelectorFromSet(share.NodeSelector)
	for name, node := range l.nodes {
		if !node.schedulable || !selector.Matches(labels.Set(node.labels)) {
			continue
		}
		free.add(availableOn(node, l.byNode[name], namespaces), 1)
		shared, lent[name] = commonLabels(shared, node.labels), true
	}
	for node, byNamespace := range l.byNode {
		for namespace, requests := range byNamespace {
			if namespaces[namespace] {
				if used[namespace] == nil {
					used[namespace] = amounts{}
				}
				used[namespace].add(requests, 1)
				if node != "" { // counting unscheduled pods would make home send even more pods that do not fit
					scheduled.add(requests, 1)
					lent[node] = true
				}
			}
		}
	}
	o := offer{total: applyShare(free, scheduled, share), used: used, labels: shared, withheld: amounts{},
		features: l.commonFeaturesLocked(lent)}
	for _, node := range l.nodes {
		for name := range node.allocatable {
			if _, offered := o.total[name]; !offered && node.labels[v1alpha1.LabelPeer] == "" {
				o.withheld[name] = 0
			}
		}
	}
	return o
}

// commonFeaturesLocked returns the features that all named nodes declare. It ignores nodes that no longer exist.
func (l *ledger) commonFeaturesLocked(names map[string]bool) []string {
	var common []string
	first := true
	for name := range names {
		node, ok := l.nodes[name]
		if !ok {
			continue
		}
		if first {
			common, first = slices.Clone(node.features), false
		}
		common = slices.DeleteFunc(common, func(f string) bool { return !slices.Contains(node.features, f) })
	}
	return common
}

// availableOn returns a node's allocatable resources minus the requests of all pods but the tenant's. No amount is
// negative.
func availableOn(node ledgerNode, byNamespace map[string]amounts, tenant map[string]bool) amounts {
	free := maps.Clone(node.allocatable)
	for namespace, requests := range byNamespace {
		if !tenant[namespace] {
			free.add(requests, -1)
		}
	}
	for name, n := range free {
		if _, offered := node.allocatable[name]; !offered {
			delete(free, name)
		} else {
			free[name] = max(n, 0)
		}
	}
	return free
}

// applyShare applies the share to the free capacity, rounding down to whole units (millicores for CPU). The result is
// at least the requests of the tenant's scheduled pods.
func applyShare(free, scheduled amounts, share *v1alpha1.Share) amounts {
	total := amounts{}
	percent := int64(share.Percent)
	percent = cmp.Or(percent, 100)
	if len(free) == 0 { // without nodes, set zero limits: an empty quota would limit nothing
		free = amounts{corev1.ResourceCPU: 0, corev1.ResourceMemory: 0, corev1.ResourcePods: 0}
	}
	for name, n := range free {
		n = n / 100 * percent
		if q, limited := share.Resources[name]; limited {
			n = min(n, q.MilliValue())
		}
		if name != corev1.ResourceCPU {
			n -= n % 1000
		}
		total[name] = max(n, scheduled[name])
	}
	return total
}

// PublishedNodeLabels returns the keys of the node labels that a provider reports to its consumers.
func PublishedNodeLabels() []string {
	return []string{corev1.LabelArchStable, corev1.LabelOSStable, corev1.LabelTopologyRegion, corev1.LabelTopologyZone}
}

// commonLabels returns the published labels that have the same value in a and b. A nil a matches every value.
func commonLabels(a, b map[string]string) map[string]string {
	out := map[string]string{}
	for _, name := range PublishedNodeLabels() {
		if v := b[name]; v != "" && (a == nil || a[name] == v) {
			out[name] = v
		}
	}
	return out
}

// namespaceQuotas divides an offer among a tenant's namespaces: each may use what the others leave. A ResourceQuota
// covers only one namespace, so the limits are recomputed as pods come and go.
func namespaceQuotas(o offer, namespaces map[string]bool) map[string]amounts {
	out, all := make(map[string]amounts, len(namespaces)), o.totalUsed()
	for namespace := range namespaces {
		hard := make(amounts, len(o.total))
		for name, n := range o.total {
			hard[name] = max(n-all[name]+o.used[namespace][name], 0)
		}
		maps.Copy(hard, o.withheld)
		out[namespace] = hard
	}
	return out
}
