package placement

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// poolNode returns the virtual node of one of a peer's several pools. labels are pairs of key and value.
func poolNode(peer, pool, cpu string, order int, capacity v1alpha1.PoolCapacity, labels ...string) *corev1.Node {
	n := virtualNode(peer, cpu)
	n.Name += "." + pool
	n.Labels = nodepool.SizeLabels(capacity.LargestNode)
	n.Labels[v1alpha1.LabelPeer] = peer
	n.Labels[v1alpha1.LabelPool] = pool

	for pair := range slices.Chunk(labels, 2) {
		n.Labels[pair[0]] = pair[1]
	}

	n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: v1alpha1.TaintPool, Value: pool, Effect: corev1.TaintEffectNoSchedule})
	n.Annotations = map[string]string{v1alpha1.AnnotationCapacity: (&nodepool.Info{PoolCapacity: capacity, Order: order}).Encode()}
	return n
}

// withFree returns the capacity of a pool of equal, empty nodes.
func withFree(nodes int32, cpu string) v1alpha1.PoolCapacity {
	size := resourceList("cpu", cpu)
	return v1alpha1.PoolCapacity{Nodes: nodes, LargestNode: size, FreeNodes: []v1alpha1.FreeNodes{{Count: nodes, Free: size}}}
}

// growing returns the capacity of a pool without nodes that can grow.
func growing(cpu string) v1alpha1.PoolCapacity {
	size := resourceList("cpu", cpu)
	return v1alpha1.PoolCapacity{LargestNode: size, Grows: &v1alpha1.PoolGrowth{NodeSize: size}}
}

func exhausted(cpu string) v1alpha1.PoolCapacity {
	return v1alpha1.PoolCapacity{LargestNode: resourceList("cpu", cpu), Grows: growing(cpu).Grows, ExhaustedUntil: &metav1.Time{Time: noon().Add(time.Minute)}}
}

// cloud returns the pools a, b and so on of the peer cloud, which each offer 40 CPUs.
func cloud(capacities ...v1alpha1.PoolCapacity) (nodes []*corev1.Node) {
	for i, c := range capacities {
		nodes = append(nodes, poolNode("cloud", string(rune('a'+i)), "40", i, c))
	}
	return nodes
}

func twinUnschedulable(since time.Time) corev1.PodCondition {
	return corev1.PodCondition{Type: v1alpha1.PodConditionOffloaded, Status: corev1.ConditionFalse,
		Reason: v1alpha1.ReasonTwinUnschedulable, LastTransitionTime: metav1.NewTime(since)}
}

// runningIn marks a pod as overflowed to a pool of cloud and Ready.
func runningIn(pool string) podOption {
	return func(p *Pod) {
		sentTo("cloud/"+pool, time.Hour)(p)
		on("spillway-cloud." + pool)(p)
		p.Status.StartTime = &p.CreationTimestamp
	}
}

// hanging marks a pod as overflowed to a pool in which its twin has been unschedulable for some time.
func hanging(peer, pool string, ago time.Duration) podOption {
	return func(p *Pod) {
		sentTo(peer+"/"+pool, ago)(p)
		p.Spec.NodeName = "spillway-" + peer + "." + pool
		p.Status.Conditions = []corev1.PodCondition{twinUnschedulable(noon().Add(-ago))}
	}
}

// nodeStarting and noNewNode add what the provider's autoscaler says to a hanging pod.
func nodeStarting(p *Pod) { p.Status.Conditions[0].Message = string(autoscaler.ScaleUpTriggered) }
func noNewNode(p *Pod)    { p.Status.Conditions[0].Message = string(autoscaler.ScaleUpRefused) }

func inGroup(name string, size int) podOption {
	return func(p *Pod) {
		p.Group = name
		p.GroupSize = size
	}
}

// steered turns a pod into one of a policy with when: Allowed, or Always, as the webhook leaves it.
func steered(peersOnly bool) podOption {
	return func(p *Pod) {
		delete(p.Annotations, v1alpha1.AnnotationBurst)
		p.Policy = -1
		p.Steered = true
		p.PeersOnly = peersOnly
		p.Movable = false
		p.Spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists},
			{Key: v1alpha1.TaintPool, Operator: corev1.TolerationOpExists}}

		terms := []corev1.NodeSelectorTerm{{MatchExpressions: nodepool.SizeRequirements(p.Requests)}}
		if !peersOnly {
			terms = append(terms, corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{
				{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpDoesNotExist}}})
		}

		p.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
			RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: terms}}}
	}
}

func replicas(name string, n int, options ...podOption) (pods []Pod) {
	for i := range n {
		pods = append(pods, newPod(fmt.Sprintf("%s-%d", name, i), options...))
	}
	return pods
}

// poolRow is a cluster with one local node and a policy for the peers cloud and west.
type poolRow struct {
	home    string // allocatable CPU; defaults to 0
	nodes   []*corev1.Node
	pods    []Pod
	burst   v1alpha1.Burst
	peer    Peer // the limits and nodes of cloud
	history History
	want    string        // runs of equal decisions, as "COUNT ACTION PLACE"; "!" marks Restrict
	says    string        // a part of one decision's message
	next    time.Duration // checked if set
}

func runPoolRows(t *testing.T, rows map[string]poolRow) {
	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			policy := newPolicy(row.burst, "cloud")
			row.peer.Name = "cloud"
			row.peer.Weight = 1
			policy.Peers[0] = row.peer
			if slices.ContainsFunc(row.nodes, func(n *corev1.Node) bool { return n.Labels[v1alpha1.LabelPeer] == "west" }) {
				policy.Peers = append(policy.Peers, Peer{Name: "west", Weight: 1})
			}

			out := Decide(Input{Now: noon(), Nodes: append([]*corev1.Node{localNode("own", "0"+row.home)}, row.nodes...),
				Pods: row.pods, Policies: []Policy{policy}, History: row.history})
			all := formatDecisions(out.Decisions)
			if got := countRuns(out.Decisions); got != row.want || !strings.Contains(all, row.says) {
				t.Errorf("got %q, want %q with %q:\n%s", got, row.want, row.says, all)
			}
			if row.next != 0 && !out.Next.Equal(noon().Add(row.next)) {
				t.Errorf("next %v, want %v after noon", out.Next, row.next)
			}
		})
	}
}

func countRuns(decisions []Decision) string {
	describe := func(d Decision) string {
		return strings.TrimSpace(string(d.Action)+" "+path.Join(d.Peer, d.Pool)) + map[bool]string{true: "!"}[d.Restrict]
	}
	var runs []string
	for i, n := 0, 1; i < len(decisions); i, n = i+1, n+1 {
		if i+1 == len(decisions) || describe(decisions[i+1]) != describe(decisions[i]) {
			runs = append(runs, fmt.Sprint(n, " ", describe(decisions[i])))
			n = 0
		}
	}

	return strings.Join(runs, ", ")
}

func TestDecide_ChoosesPool(t *testing.T) {
	pending := unschedulableFor(time.Minute)
	price := v1alpha1.LabelPrice
	nodes := []*corev1.Node{
		poolNode("cloud", "spot", "2", 1, growing("4"), price, "0.3", "capacity", "spot"),
		poolNode("cloud", "tier1", "2", 0, growing("4"), price, "1"),
	}
	prefersSpot := func(p *Pod) {
		p.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
			PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{Weight: 1, Preference: corev1.NodeSelectorTerm{
				MatchExpressions: []corev1.NodeSelectorRequirement{{Key: "capacity", Operator: corev1.NodeSelectorOpExists}}}}}}}
	}

	withWest := append(slices.Clone(nodes), virtualNode("west", "9"))
	runPoolRows(t, map[string]poolRow{
		"in the order of borrow.pools, then the next peer": {nodes: withWest, pods: replicas("web", 5, pending),
			want: "2 Overflow cloud/tier1, 2 Overflow cloud/spot, 1 Overflow west", says: "Sent to pool tier1 of cloud, the first of 3 pools"},
		"the pod's preference": {nodes: nodes, pods: replicas("web", 3, pending, prefersSpot),
			want: "2 Overflow cloud/spot, 1 Overflow cloud/tier1", says: "the pod's preferred one of 2 pools"},
		"the order of peers before the pod's preference": {
			nodes: append(cloud(growing("4")), poolNode("west", "spot", "2", 0, growing("4"), "capacity", "spot")),
			pods:  replicas("web", 1, pending, prefersSpot), want: "1 Overflow cloud/a"},
		"the cheapest": {nodes: nodes, burst: v1alpha1.Burst{Choose: v1alpha1.BurstCheapest}, pods: replicas("web", 3, pending),
			want: "2 Overflow cloud/spot, 1 Overflow cloud/tier1", says: "cheapest (0.3)"},
		"weights are by peer": {nodes: withWest, burst: v1alpha1.Burst{Choose: v1alpha1.BurstWeighted}, pods: replicas("web", 3, pending),
			want: "1 Overflow cloud/tier1, 1 Overflow west, 1 Overflow cloud/tier1"},
		"the pod selects a pool": {nodes: nodes, pods: replicas("web", 3, pending, selecting("capacity", "spot")),
			want: "2 Overflow cloud/spot, 1 Wait", says: "pool spot of cloud has no capacity for cpu 1 (cpu 0 free); pool tier1 of cloud does not match"},
		"the policy selects a pool": {nodes: nodes, peer: Peer{Nodes: []string{"spillway-cloud.spot"}}, pods: replicas("web", 3, pending),
			want: "2 Overflow cloud/spot, 1 Wait"},
		"limits are by peer": {nodes: nodes, peer: Peer{MaxPods: new(int32(3))}, pods: replicas("web", 4, pending),
			want: "2 Overflow cloud/tier1, 1 Overflow cloud/spot, 1 Wait", says: "cloud is at the policy's limit of 3 pods"},
		"the next pool, also at the peer's limit": {nodes: nodes, peer: Peer{MaxPods: new(int32(1))},
			pods: replicas("web", 1, pending, sentTo("cloud/tier1", 10*time.Second)), want: "1 Overflow cloud/spot"},
		"the scheduler has time to bind it": {nodes: nodes, burst: v1alpha1.Burst{After: durationOf(0)},
			pods: replicas("web", 1, pending, sentTo("cloud/tier1", time.Second)), next: schedulerBackoff - time.Second},
		"it was sent before the peer had pools": {nodes: nodes, pods: replicas("web", 1, pending, sentTo("cloud", time.Minute)),
			want: "1 Overflow cloud/tier1"},
		"only the failing pool is avoided": {nodes: withWest, pods: replicas("web", 1, pending), want: "1 Overflow cloud/spot",
			history: History{Failing: map[string]time.Time{"shop/burst pool tier1 of cloud": noon()}}},
		"over the threshold": {nodes: nodes, burst: threshold(0), pods: replicas("web", 1, withGate),
			want: "1 Overflow cloud/tier1!"},
		"the most expensive pool empties first": {home: "8", nodes: nodes, history: historyWithCapacity(9, time.Hour),
			pods: []Pod{newPod("web-1", runningIn("tier1")), newPod("web-2", runningIn("spot"))},
			want: "1 ComeHome cloud/tier1, 1 ComeHome cloud/spot", says: "comes home from pool tier1 of cloud"},
	})
}

func TestDecide_SendsOnlyWhatFits(t *testing.T) {
	pending := unschedulableFor(time.Minute)
	cpu := func(n string) podOption { return requesting("cpu", n) }
	claim := func(p *Pod) { p.Spec.ResourceClaims = []corev1.PodResourceClaim{{Name: "gpu"}} }
	daemon := func(p *Pod) {
		p.OwnerReferences[0].Kind = "DaemonSet"
		p.Policy = -1
	}
	reported := withFree(2, "3")
	named := cloud(withFree(6, "8"))
	reported.ScheduledPods = 1
	named[0].Labels[corev1.LabelHostname] = "cloud"
	many := cloud(slices.Repeat([]v1alpha1.PoolCapacity{growing("8")}, 5)...)
	selectsE := func(p *Pod) {
		p.Spec.NodeSelector = map[string]string{v1alpha1.LabelPool: "e"}
	}
	const gap = "it needs cpu 20, and the largest node of pool a of cloud has 8"
	runPoolRows(t, map[string]poolRow{
		"a pool at zero grows up to its offer": {nodes: cloud(growing("16")), pods: replicas("web", 4, pending, cpu("12")),
			want: "3 Overflow cloud/a, 1 Wait"},
		"larger than any node": {nodes: cloud(withFree(5, "8")), pods: replicas("web", 1, pending, cpu("20")),
			want: "1 Wait", says: gap},
		"larger than new nodes": {nodes: cloud(growing("8")), pods: replicas("web", 1, pending, cpu("20")),
			want: "1 Wait", says: gap},
		"a provider that publishes only the sum": {nodes: []*corev1.Node{virtualNode("cloud", "40")},
			pods: replicas("web", 2, pending, cpu("20")), want: "2 Overflow cloud"},
		"exhausted": {nodes: cloud(exhausted("8")), pods: replicas("web", 1, pending, cpu("9")), want: "1 Wait",
			says: "pool a of cloud is exhausted"},
		"oversized pods do not block others": {nodes: cloud(withFree(10, "4")),
			pods: append(replicas("large", 5, pending, cpu("8")), replicas("small", 10, pending, cpu("2"))...),
			want: "5 Wait, 10 Overflow cloud/a"},
		"gaps do not add up": {nodes: cloud(withFree(2, "3")), pods: replicas("web", 3, pending, cpu("2")),
			want: "2 Overflow cloud/a, 1 Wait", says: "has no node with capacity for cpu 2"},
		"pods that were sent take nodes": {nodes: cloud(withFree(2, "3")),
			pods: append(replicas("old", 1, cpu("2"), sentTo("cloud/a", 0)), replicas("web", 2, pending, cpu("2"))...),
			want: "1 Overflow cloud/a, 1 Wait"},
		"only unreported pods take nodes, unstarted ones first": {nodes: cloud(reported),
			pods: append([]Pod{newPod("new-0", runningIn("a"), cpu("1"), createdAgo(0)), newPod("old-0", on("spillway-cloud.a"), cpu("3")),
				newPod("guard-0", on("spillway-cloud.a"), daemon)}, replicas("web", 2, pending, cpu("3"))...),
			want: "1 Overflow cloud/a, 1 Wait"},
		"one pod for each host": {nodes: cloud(withFree(5, "8")),
			pods: append(replicas("old", 1, runningIn("a"), withSelfAntiAffinity), replicas("web", 6, pending, withSelfAntiAffinity)...),
			want: "4 Overflow cloud/a, 2 Wait"},
		"one pod for each new host": {nodes: cloud(growing("8")), pods: replicas("web", 9, pending, withSelfAntiAffinity),
			want: "9 Overflow cloud/a"},
		"a virtual node with a host name": {nodes: named, pods: replicas("web", 2, pending, withSelfAntiAffinity),
			want: "1 Overflow cloud/a, 1 Wait"},
		"one host port for a virtual node": {nodes: cloud(growing("8")), pods: replicas("web", 2, pending, withHostPort),
			want: "1 Overflow cloud/a, 1 Wait"},

		"Always, too large": {nodes: cloud(growing("8")), pods: replicas("web", 1, pending, cpu("20"), steered(true)),
			want: "1 Wait", says: gap},
		"Allowed, too large": {nodes: cloud(growing("8")), pods: replicas("web", 1, pending, cpu("20"), steered(false)),
			want: "1 Wait", says: gap},
		"Always, fits another pool": {nodes: cloud(growing("8"), growing("32")), pods: replicas("web", 1, pending, cpu("20"), steered(true))},
		"Always, too large for its volume's peer": {nodes: cloud(growing("8")),
			pods: replicas("web", 1, pending, cpu("20"), steered(true), withVolume(volumes.BoundInPeer, "cloud")),
			want: "1 Wait", says: gap},

		"a resource claim": {nodes: cloud(growing("8")), pods: append(replicas("gpu", 1, pending, claim), replicas("web", 1, pending)...),
			want: "1 Wait, 1 Overflow cloud/a", says: "request the DeviceClass's extended resource"},
		"Always, a resource claim": {nodes: cloud(growing("8")), pods: replicas("gpu", 1, pending, claim, steered(true)),
			want: "1 Wait", says: "request the DeviceClass's extended resource"},
		"a hard spread over zones": {nodes: cloud(growing("8")), pods: replicas("web", 1, pending, withZoneSpread),
			want: "1 Wait", says: "set burst.zoneSpread: Prefer"},
		"the selected pool is explained first": {nodes: many, pods: replicas("web", 1, pending, selectsE, withZoneSpread),
			want: "1 Wait", says: "No peer accepts it: pool e of cloud lacks the label"},
		"a hard spread over the threshold": {nodes: cloud(growing("8")), burst: threshold(0), pods: replicas("web", 1, withGate, withZoneSpread),
			want: "1 Admit", says: "set burst.zoneSpread: Prefer"},
	})
}

func TestDecide_StuckInPool(t *testing.T) {
	bound := func(ago time.Duration, options ...podOption) []Pod {
		return replicas("web", 1, append([]podOption{runningIn("a"), unready(ago), func(p *Pod) { p.Status.StartTime = nil }}, options...)...)
	}
	started := func(ago time.Duration) podOption {
		return func(p *Pod) { p.Status.StartTime = &metav1.Time{Time: noon().Add(-ago)} }
	}
	pool := cloud(growing("4"))
	runPoolRows(t, map[string]poolRow{
		"it comes home without stabilization": {home: "8", nodes: cloud(withFree(1, "4")), pods: bound(time.Minute),
			want: "1 ComeHome cloud/a"},
		"not after a failed return": {home: "8", nodes: cloud(withFree(1, "4")), pods: bound(time.Minute),
			history: History{Returned: map[string]Return{"shop/burst": {Failed: 1}}}},
		"its node may still be starting": {home: "8", nodes: pool, pods: bound(9 * time.Minute), next: 2 * time.Minute},
		"its node has just started":      {home: "8", nodes: pool, pods: bound(9*time.Minute, started(20*time.Second)), next: 40 * time.Second},
		"a minute on its node": {home: "8", nodes: pool, pods: bound(3*time.Minute, started(time.Minute)),
			want: "1 ComeHome cloud/a"},
		"to another pool of its peer": {nodes: cloud(growing("4"), growing("4")), peer: Peer{MaxPods: new(int32(1))},
			pods: bound(time.Minute, started(time.Minute)), want: "1 ComeHome cloud/a", says: "but pool b of cloud does"},
	})
}

func TestPlaceOf_Pool(t *testing.T) {
	if got := PlaceOf(newPod("web-1", sentTo("cloud/gpu", 0)).Pod, nil); got != "cloud" {
		t.Errorf("got %q, want cloud", got)
	}
}

// The placer restricts a gated pod to the pool that it is sent to. Its replacement has no such selector.
func TestDecide_RestrictedPodsLeaveTheirPool(t *testing.T) {
	restricted := func(p *Pod) {
		p.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: "cloud", v1alpha1.LabelPool: "a"}
	}
	runPoolRows(t, map[string]poolRow{
		"coming home": {home: "8", nodes: cloud(growing("4")), burst: threshold(5), history: historyWithCapacity(9, time.Hour),
			pods: replicas("web", 1, runningIn("a"), restricted), want: "1 ComeHome cloud/a"},
		"a group is taken back to another pool": {nodes: cloud(withFree(0, "4"), withFree(1, "4")),
			pods: replicas("train", 2, hanging("cloud", "a", time.Minute), inGroup("train", 2), restricted),
			want: "2 TakeBack cloud/a"},
	})
}

func TestDecide_WaitMessageIsStable(t *testing.T) {
	in := Input{Now: noon(), Nodes: cloud(exhausted("4")), Pods: replicas("web", 1, unschedulableFor(time.Minute), requesting("cpu", "5")),
		Policies: []Policy{newPolicy(v1alpha1.Burst{}, "cloud")}}
	first := formatDecisions(Decide(in).Decisions)
	in.Now = in.Now.Add(5 * time.Second)
	if second := formatDecisions(Decide(in).Decisions); first != second || !strings.HasPrefix(first, "Wait") {
		t.Errorf("want the same Wait twice:\n%s%s", first, second)
	}
}
