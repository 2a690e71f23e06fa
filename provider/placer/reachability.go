package placer

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/internal/rules/reachability"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

const (
	// reachabilityPollInterval is how often the caches are searched for policies and Migrations that have not been
	// checked.
	reachabilityPollInterval = 5 * time.Second
	// reachabilityResyncInterval is how often all of them are checked again.
	reachabilityResyncInterval = time.Minute
)

// networkLoader is reachability.Load with a client.
type networkLoader func(ctx context.Context, namespaces ...string) (*reachability.Snapshot, error)

func newNetworkLoader(cfg Config) networkLoader {
	return func(ctx context.Context, namespaces ...string) (*reachability.Snapshot, error) {
		return reachability.Load(ctx, cfg.Client.Discovery().RESTClient(), namespaces...)
	}
}

// reachabilityMonitor computes the Reachable condition of burst policies and of Migrations that have begun. It runs in
// its own goroutine, so that a slow or failing list never delays a pod.
type reachabilityMonitor struct {
	cfg     Config
	caches  placementLister
	load    networkLoader
	changed func()

	checked    sets.Set[types.UID]
	checkedAt  time.Time
	incomplete string // the last warning that was logged

	mu       sync.Mutex
	messages map[types.UID]string // of the objects whose pods lose traffic; nil before the first check
}

type placementLister interface {
	Synced() bool
	Pods() []*corev1.Pod
	Nodes() []*corev1.Node
}

// podGroup is the pods that one policy or Migration may send to peers.
type podGroup struct {
	owner corev1.ObjectReference
	pods  []*corev1.Pod
	peers []string
}

func (r *reachabilityMonitor) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.cfg.Clock.After(reachabilityPollInterval):
		}
		if r.cfg.Policies.Synced() && r.caches.Synced() {
			r.sync(ctx)
		}
	}
}

func (r *reachabilityMonitor) sync(ctx context.Context) {
	groups := groupPods(r.cfg.Policies.Governed(), r.caches.Pods(), r.caches.Nodes())
	owners := sets.KeySet(groups)
	namespaces := sets.New[string]()
	if owners.Equal(r.checked) && r.cfg.Clock.Since(r.checkedAt) < reachabilityResyncInterval {
		return
	}

	r.checked = owners
	r.checkedAt = r.cfg.Clock.Now()
	for _, g := range groups {
		namespaces.Insert(g.owner.Namespace)
	}

	var network *reachability.Snapshot
	if len(groups) > 0 {
		var err error
		if network, err = r.load(ctx, sets.List(namespaces)...); err != nil {
			if ctx.Err() == nil {
				r.cfg.Log.Warn("load balancers and network policies not checked", zap.Error(err))
			}
			return
		}
	}

	if warning := network.Incomplete(); warning != "" && warning != r.incomplete {
		r.cfg.Log.Warn("load balancers and network policies checked in part", zap.String("reason", warning))
		r.incomplete = warning
	}
	r.publish(network, groups)
}

// publish stores the result of the check, and records an Event for each new message.
func (r *reachabilityMonitor) publish(network *reachability.Snapshot, groups map[types.UID]*podGroup) {
	messages := map[types.UID]string{}
	for uid, g := range groups {
		if blocking, _ := reachability.Split(network.Check(g.pods, g.peers)); len(blocking) > 0 {
			messages[uid] = "pods lose traffic in a peer: " + reachability.Summarize(blocking)
		}
	}

	r.mu.Lock()
	previous := r.messages
	r.messages = messages
	r.mu.Unlock()

	for uid, message := range messages {
		if message != previous[uid] {
			r.cfg.Events.Event(&groups[uid].owner, corev1.EventTypeWarning, v1alpha1.ReasonUnreachableInPeer, message)
		}
	}

	if previous == nil || !maps.Equal(previous, messages) {
		r.changed()
	}
}

// updateCondition sets or removes the Reachable condition of an object. Before the first check, and on a nil monitor,
// it does nothing.
func (r *reachabilityMonitor) updateCondition(conditions *[]metav1.Condition, owner metav1.Object) {
	if r == nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	if message, ok := r.messages[owner.GetUID()]; ok {
		meta.SetStatusCondition(conditions, metav1.Condition{
			Type: v1alpha1.ConditionReachable, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonUnreachableInPeer, Message: message,
			ObservedGeneration: owner.GetGeneration(), LastTransitionTime: metav1.NewTime(r.cfg.Clock.Now().Truncate(time.Second)),
		})
	} else if r.messages != nil {
		meta.RemoveStatusCondition(conditions, v1alpha1.ConditionReachable)
	}
}

// groupPods groups pods by the UID of the Migration or burst policy that may send them to a peer.
func groupPods(governed map[string]policy.Set, pods []*corev1.Pod, nodes []*corev1.Node) map[types.UID]*podGroup {
	groups := map[types.UID]*podGroup{}
	places := peerPlaces(nodes)
	add := func(kind string, owner metav1.Object, pod *corev1.Pod) *podGroup {
		g := groups[owner.GetUID()]
		if g == nil {
			g = &podGroup{owner: corev1.ObjectReference{APIVersion: v1alpha1.GroupVersion.String(), Kind: kind,
				Namespace: owner.GetNamespace(), Name: owner.GetName(), UID: owner.GetUID()}}
			groups[owner.GetUID()] = g
		}
		g.pods = append(g.pods, pod)
		return g
	}

	for _, pod := range pods {
		set, ok := governed[pod.Namespace]
		if !ok || placement.IsInactive(pod) || isPinnedToNode(pod) {
			continue
		}

		if course, ok := set.MigrationPlacement(pod); ok && sendsToPeer(course) {
			add(v1alpha1.MigrationKind, course.Migration, pod).peers = []string{course.Migration.Spec.To.Peer}
		}

		p := set.For(pod.Labels)
		if p == nil || p.Spec.When != v1alpha1.OffloadBurst {
			continue
		}
		if g := add(v1alpha1.OffloadPolicyKind, p, pod); len(g.pods) == 1 {
			for _, chosen := range set.MatchingPeers(p.Name, places) {
				g.peers = append(g.peers, chosen.Peer)
			}
		}
	}

	return groups
}

// sendsToPeer reports whether a Migration sends new pods to its destination, and that is a peer.
func sendsToPeer(course policy.MigrationPlacement) bool {
	to := course.Migration.Spec.To.Peer
	return to != "" && (course.Divided || course.Place == to) && !slices.Contains(course.Migration.Status.Unpeered, to)
}
