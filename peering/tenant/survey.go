package tenant

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// survey is a snapshot of the ledger for one tenant.
type survey struct {
	pools     []poolSurvey
	used      map[string]amounts            // the tenant's current requests, by namespace
	features  []string                      // the features that all lent nodes declare, sorted
	resources sets.Set[corev1.ResourceName] // the resources of all real nodes, offered or not
	labels    map[string]string             // the published labels that all real nodes share
}

// poolSurvey is the part of a survey about one pool.
type poolSurvey struct {
	pool
	nodes     []offeredNode
	labels    map[string]string // the published labels that the nodes share
	lastJoin  time.Time         // when the newest of the nodes was created
	scheduled amounts           // the requests of the pool's pods that have a node, in the pool or elsewhere
	waiting   []waitingPod      // the pool's unschedulable pods
}

// offeredNode is what one node has for the tenant's pods in its pool. No amount is negative.
type offeredNode struct {
	available amounts // allocatable minus the requests of all other pods
	used      amounts
	labels    map[string]string
}

type waitingPod struct {
	uid      types.UID
	name     types.NamespacedName
	requests amounts
	since    time.Time
}

// survey returns the state of a share's pools for the tenant that owns the namespaces.
func (l *ledger) survey(share *v1alpha1.Share, namespaces map[string]bool) survey {
	pools := poolsOf(share)
	s := survey{used: map[string]amounts{}, resources: sets.New[corev1.ResourceName]()}
	for _, p := range pools {
		s.pools = append(s.pools, poolSurvey{pool: p, scheduled: amounts{}})
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	lent := l.surveyPodsLocked(&s, pools, namespaces) // nodes that still run the tenant's pods, or are offered
	selector := labels.SelectorFromSet(share.NodeSelector)
	for name, node := range l.nodes {
		if node.labels[v1alpha1.LabelPeer] != "" { // borrowed capacity is not lent on
			continue
		}

		for resource := range node.allocatable {
			s.resources.Insert(resource)
		}

		s.labels = commonLabels(s.labels, node.labels)
		i := slices.IndexFunc(pools, func(p pool) bool { return p.Selects(node.labels, node.taints) })
		if i < 0 || pools[i].invalid != "" || !node.schedulable || !selector.Matches(labels.Set(node.labels)) {
			continue
		}

		p := &s.pools[i]
		p.nodes = append(p.nodes, offerNode(node, l.byNode[name], func(owner podOwner) bool {
			return namespaces[owner.namespace] && poolIndex(pools, owner.pool) == i
		}))
		p.labels = commonLabels(p.labels, node.labels)
		lent[name] = true
		if node.created.After(p.lastJoin) {
			p.lastJoin = node.created
		}
	}

	s.features = l.commonFeaturesLocked(lent)
	return s
}

// surveyPodsLocked adds the tenant's pods to s, and returns their nodes.
func (l *ledger) surveyPodsLocked(s *survey, pools []pool, namespaces map[string]bool) map[string]bool {
	nodes := map[string]bool{}
	for node, byOwner := range l.byNode {
		for owner, requests := range byOwner {
			if !namespaces[owner.namespace] {
				continue
			}
			if s.used[owner.namespace] == nil {
				s.used[owner.namespace] = amounts{}
			}

			s.used[owner.namespace].add(requests, 1)
			if node != "" { // counting unscheduled pods would make home send even more pods that do not fit
				s.pools[poolIndex(pools, owner.pool)].scheduled.add(requests, 1)
				nodes[node] = true
			}
		}
	}

	for uid, since := range l.unschedulable {
		if pod := l.pods[uid]; namespaces[pod.namespace] {
			p := &s.pools[poolIndex(pools, pod.pool)]
			p.waiting = append(p.waiting, waitingPod{uid: uid, name: types.NamespacedName{Namespace: pod.namespace, Name: pod.name},
				requests: pod.requests, since: since})
		}
	}
	return nodes
}

// offerNode divides the requests on a node into the pool's own and those of others.
func offerNode(node ledgerNode, byOwner map[podOwner]amounts, isOwn func(podOwner) bool) offeredNode {
	own := amounts{}
	others := amounts{}
	for owner, requests := range byOwner {
		if isOwn(owner) {
			own.add(requests, 1)
		} else {
			others.add(requests, 1)
		}
	}
	return offeredNode{available: node.allocatable.minus(others), used: own, labels: node.labels}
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
			common = slices.Clone(node.features)
			first = false
		}
		common = slices.DeleteFunc(common, func(f string) bool { return !slices.Contains(node.features, f) })
	}

	return common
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
