package placer

import (
	"cmp"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// burstInput is the input of one pass.
type burstInput struct {
	input    placement.Input
	policies []*v1alpha1.OffloadPolicy // parallel to input.Policies
	closed   []string                  // parallel to policies: why the namespace is closed, or ""
	others   []*v1alpha1.OffloadPolicy // policies without when: Burst, which get no burst conditions
	index    map[types.NamespacedName]int
	virtual  map[string]*corev1.Node // by name
	settled  map[settledKey]bool
}

// cachedRequests caches the requests of one version of a pod.
type cachedRequests struct {
	pod      *corev1.Pod
	requests corev1.ResourceList
}

func (b *burstController) collectInput(pods []*corev1.Pod, now time.Time) *burstInput {
	nodes := b.caches.Nodes()
	g := &burstInput{
		index: map[types.NamespacedName]int{}, virtual: map[string]*corev1.Node{}, settled: map[settledKey]bool{},
		input: placement.Input{Now: now, Nodes: nodes, History: b.history, NamespaceLabels: b.cfg.NamespaceLabels},
	}
	var virtual []*corev1.Node
	for _, n := range nodes {
		if n.Labels[v1alpha1.LabelPeer] != "" {
			g.virtual[n.Name] = n
			virtual = append(virtual, n)
		}
	}

	places := peerPlaces(nodes)
	sets := b.cfg.Policies.Governed()
	for _, namespace := range slices.Sorted(maps.Keys(sets)) {
		set := sets[namespace]
		g.others = append(g.others, set.NonBurstPolicies()...)
		for _, p := range set.BurstPolicies() {
			g.addPolicy(p, b.cfg.Closed(namespace), set.MatchingPeers(p.Name, places), set.ExcludedFrom(p.Name, places))
			restrictToNodes(&g.input.Policies[len(g.policies)-1], set, virtual)
		}
	}

	for _, pod := range pods {
		if podstatus.IsTerminal(pod) {
			continue
		}
		set, governed := sets[pod.Namespace]
		if !governed && pod.Status.Phase == corev1.PodPending {
			set = b.cfg.Policies.Set(pod.Namespace) // its volume may have just come home
		}
		b.addPod(g, pod, set)
	}

	b.groups.assign(&g.input)
	return g
}

// peerPlaces returns the places of the virtual nodes, sorted by peer.
func peerPlaces(nodes []*corev1.Node) []policy.VirtualNode {
	var places []policy.VirtualNode
	for _, n := range nodes {
		if peer := n.Labels[v1alpha1.LabelPeer]; peer != "" {
			places = append(places, policy.VirtualNode{Peer: peer, Labels: n.Labels})
		}
	}
	slices.SortFunc(places, func(a, b policy.VirtualNode) int { return cmp.Compare(a.Peer, b.Peer) })
	return places
}

// addPolicy adds a policy and the peers that it selects.
func (g *burstInput) addPolicy(p *v1alpha1.OffloadPolicy, closed string, chosen []policy.PeerMatch, excluded string) {
	out := placement.Policy{Namespace: p.Namespace, Name: p.Name, Excluded: excluded}
	if p.Spec.Burst != nil {
		out.Burst = *p.Spec.Burst
	}
	if at, err := time.Parse(time.RFC3339, p.Annotations[v1alpha1.AnnotationRepatriate]); err == nil {
		out.Repatriate = at
	}
	if closed != "" {
		chosen = nil
	}

	for _, c := range chosen {
		peer := placement.Peer{Name: c.Peer, Weight: 1}
		if c.Choice != nil {
			peer.MaxPods = c.Choice.MaxPods
			peer.MaxRequests = c.Choice.MaxRequests
			if c.Choice.Weight != nil {
				peer.Weight = max(1, *c.Choice.Weight)
			}
		}
		out.Peers = append(out.Peers, peer)
	}

	g.index[types.NamespacedName{Namespace: p.Namespace, Name: p.Name}] = len(g.policies)
	g.policies = append(g.policies, p)
	g.closed = append(g.closed, closed)
	g.input.Policies = append(g.input.Policies, out)
}

// restrictToNodes names the allowed virtual nodes of the peers that a policy's selectors match only in part.
func restrictToNodes(p *placement.Policy, set policy.Set, virtual []*corev1.Node) {
	allowed := map[string][]string{}
	partly := map[string]bool{}
	for _, n := range virtual {
		peer := n.Labels[v1alpha1.LabelPeer]
		if allowsNode(set, p.Name, n) {
			allowed[peer] = append(allowed[peer], n.Name)
		} else {
			partly[peer] = true
		}
	}

	for i := range p.Peers {
		if peer := &p.Peers[i]; partly[peer.Name] {
			peer.Nodes = slices.Sorted(slices.Values(allowed[peer.Name]))
		}
	}
}

// allowsNode reports whether the named policy allows pods on a virtual node.
func allowsNode(set policy.Set, name string, n *corev1.Node) bool {
	return len(set.MatchingPeers(name, []policy.VirtualNode{{Peer: n.Labels[v1alpha1.LabelPeer], Labels: n.Labels}})) > 0
}

// addPod adds a pod. Pods without a policy are needed too, because they use capacity.
func (b *burstController) addPod(g *burstInput, pod *corev1.Pod, set policy.Set) {
	out := placement.Pod{Pod: pod, Policy: -1, Requests: b.requestsOf(pod)}
	course, governed := set.MigrationPlacement(pod)
	out.Migrating = governed && !course.YieldsToPolicy()
	if policy.IsMover(pod) || b.setFollows(&out, set) {
		g.input.Pods = append(g.input.Pods, out)
		return
	}

	if p := set.For(pod.Labels); p != nil && !isPinnedToNode(pod) {
		if i, ok := g.index[types.NamespacedName{Namespace: p.Namespace, Name: p.Name}]; ok {
			out.Policy = i
			out.KeptAtHome = set.WhyKept(pod)
		}
	}

	unbound := pod.Spec.NodeName == ""
	waitsInPeer := conditionOf(pod, v1alpha1.PodConditionOffloaded).Status == corev1.ConditionFalse
	if (waitsInPeer || (unbound && isSteered(set, pod))) && b.cfg.Closed(pod.Namespace) == "" {
		out.Steered = true
		out.PeersOnly = set.PeersOnly(pod)
		if unbound {
			out.Volumes = set.Volumes(pod)
		}
	}

	if out.Policy >= 0 && g.virtual[pod.Spec.NodeName] != nil && set.StaysInPeer(pod) == "" {
		out.Movable, out.Settled = b.movable(g, pod)
	}

	b.setReplacement(&out, set, g.virtual[pod.Spec.NodeName])
	out.Stays = b.obstacles.reasonFor(pod.UID)
	g.input.Pods = append(g.input.Pods, out)
}

// setFollows marks a pending pod that goes where its volumes are, and reports whether it is one.
func (b *burstController) setFollows(pod *placement.Pod, set policy.Set) bool {
	if pod.Status.Phase != corev1.PodPending || isPinnedToNode(pod.Pod) {
		return false
	}

	v, follows := set.FollowsVolumes(pod.Pod)
	if !follows || (v.Peer != "" && b.cfg.Closed(pod.Namespace) != "") {
		return false
	}

	pod.Follows = true
	pod.Steered = true
	pod.Volumes = v
	return true
}

// isSteered reports whether a policy or a Migration may send a pod to a peer.
func isSteered(set policy.Set, pod *corev1.Pod) bool {
	if isPinnedToNode(pod) || policy.IsMover(pod) {
		return false
	}
	if p := set.For(pod.Labels); p != nil {
		return p.Spec.When != v1alpha1.OffloadNever
	}
	course, governed := set.MigrationPlacement(pod)
	return governed && !course.YieldsToPolicy()
}

func (b *burstController) requestsOf(pod *corev1.Pod) corev1.ResourceList {
	if c, ok := b.requests[pod.UID]; ok && c.pod == pod {
		return c.requests
	}
	c := cachedRequests{pod, resource.PodRequests(pod, resource.PodResourcesOptions{UseStatusResources: true})}
	b.requests[pod.UID] = c
	return c.requests
}

// isPinnedToNode reports whether a pod belongs to a DaemonSet or mirrors a static pod.
func isPinnedToNode(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	_, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]
	return mirror || (owner != nil && owner.Kind == "DaemonSet")
}

// movable reports whether a controller would replace the pod, and whether that controller has all replicas Ready.
func (b *burstController) movable(g *burstInput, pod *corev1.Pod) (movable, settled bool) {
	owner := metav1.GetControllerOf(pod)
	if owner == nil { // it is moving already
		return false, false
	}

	key := settledKey{owner: owner.UID, lacksNetwork: podstatus.LacksNetwork(pod)}
	settled, known := g.settled[key]
	if known {
		return true, settled
	}

	w, ok := b.caches.Of(pod)
	if !ok || w.Pinned {
		return false, false
	}

	settled = hasAllReplicasReady(w, key.lacksNetwork)
	g.settled[key] = settled
	return true, settled
}

// settledKey identifies the pods that wait for the same replicas. A pod without a network does not wait for others like
// it, so it comes home when it would have with a network. A pod that serves waits for them.
type settledKey struct {
	owner        types.UID
	lacksNetwork bool
}

// hasAllReplicasReady reports whether a workload has enough Ready pods. Released pods count until they are evicted, so
// that maxConcurrent moves run continuously instead of in batches.
func hasAllReplicasReady(w placement.Workload, ignoreNetwork bool) bool {
	ready := int32(0)
	for _, m := range w.Members {
		if placement.Ready(m.Pod) || (ignoreNetwork && podstatus.LacksNetwork(m.Pod)) {
			ready++
		}
	}
	return ready >= w.Replicas
}

// isUnschedulable reports whether the scheduler has found no node for a pod.
func isUnschedulable(pod *corev1.Pod) bool {
	c := conditionOf(pod, corev1.PodScheduled)
	return pod.Spec.NodeName == "" && c.Status == corev1.ConditionFalse && c.Reason == corev1.PodReasonUnschedulable
}

func conditionOf(pod *corev1.Pod, conditionType corev1.PodConditionType) corev1.PodCondition {
	if c := podstatus.Condition(pod, conditionType); c != nil {
		return *c
	}
	return corev1.PodCondition{}
}
