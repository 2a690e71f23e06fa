package placement

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const unschedulable10s = "unschedulable at home for 10s: 0/2 nodes are available: 2 Insufficient cpu. "

// stillUnschedulable starts the message of a Wait.
const stillUnschedulable = "unschedulable at home: 0/2 nodes are available: 2 Insufficient cpu. "

func TestDecide_Overflow(t *testing.T) {
	full := newPod("full-1", on("spillway-west"), requesting("cpu", "4"))
	for name, row := range map[string]struct {
		burst  v1alpha1.Burst
		change func(in *Input)
		pods   []Pod
		want   string
		next   time.Duration // after noon; zero for no requeue
	}{
		"after has passed": {
			pods: []Pod{newPod("web-1", unschedulableFor(10*time.Second))},
			want: "Overflow web-1 west: NoRoomAtHome: " + unschedulable10s + "Sent to west, the first of 2 peers with capacity\n",
		},
		"after has not passed": {
			pods: []Pod{newPod("web-1", unschedulableFor(9*time.Second))}, next: time.Second,
		},
		"custom after": {
			burst: v1alpha1.Burst{After: durationOf(time.Minute)},
			pods:  []Pod{newPod("web-1", unschedulableFor(50*time.Second))}, next: 10 * time.Second,
		},
		"not yet seen by the scheduler": {pods: []Pod{newPod("web-1")}},
		"no policy":                     {pods: []Pod{newPod("web-1", unschedulableFor(time.Minute), func(p *Pod) { p.Policy = -1 })}},
		"another scheduler": {pods: []Pod{newPod("web-1", unschedulableFor(time.Minute),
			func(p *Pod) { p.Spec.SchedulerName = "batch" })}},
		"terminating":           {pods: []Pod{newPod("web-1", unschedulableFor(time.Minute), terminating)}},
		"a Migration places it": {pods: []Pod{newPod("web-1", unschedulableFor(time.Minute), func(p *Pod) { p.Migrating = true })}},
		"terminal": {pods: []Pod{newPod("web-1", unschedulableFor(time.Minute),
			func(p *Pod) { p.Status.Phase = corev1.PodFailed })}},
		"the first is full": {
			pods: []Pod{full, newPod("web-1", unschedulableFor(10*time.Second))},
			want: "Overflow web-1 east: NoRoomAtHome: " + unschedulable10s + "Sent to east, the only peer with capacity\n",
		},
		"all are full": {
			pods: []Pod{full, newPod("web-1", unschedulableFor(10*time.Second), requesting("cpu", "4500m"))},
			want: "Wait web-1: NoPeerHasRoom: " + stillUnschedulable +
				"No peer accepts it: west has no capacity for cpu 4500m (cpu 0 free); east has no capacity for cpu 4500m (cpu 4 free)\n",
		},
		"earlier decisions reserve capacity": {
			pods: []Pod{newPod("web-1", unschedulableFor(10*time.Second), requesting("cpu", "3")),
				newPod("web-2", unschedulableFor(10*time.Second), requesting("cpu", "3"))},
			want: "Overflow web-1 west: NoRoomAtHome: " + unschedulable10s + "Sent to west, the first of 2 peers with capacity\n" +
				"Overflow web-2 east: NoRoomAtHome: " + unschedulable10s + "Sent to east, the only peer with capacity\n",
		},
		"by priority, then by age": {
			pods: []Pod{
				newPod("a-1", unschedulableFor(10*time.Second), requesting("cpu", "3"), createdAgo(time.Minute)),
				newPod("b-1", unschedulableFor(10*time.Second), requesting("cpu", "3"), createdAgo(2*time.Minute)),
				newPod("c-1", unschedulableFor(10*time.Second), requesting("cpu", "3"), createdAgo(time.Second), withPriority(7)),
			},
			want: "Overflow c-1 west: NoRoomAtHome: " + unschedulable10s + "Sent to west, the first of 2 peers with capacity\n" +
				"Overflow b-1 east: NoRoomAtHome: " + unschedulable10s + "Sent to east, the only peer with capacity\n" +
				"Wait a-1: NoPeerHasRoom: " + stillUnschedulable +
				"No peer accepts it: west has no capacity for cpu 3 (cpu 1 free); east has no capacity for cpu 3 (cpu 1 free)\n",
		},
		"the tunnel is down": {
			change: func(in *Input) { in.Nodes[1].Annotations = map[string]string{v1alpha1.AnnotationTunnelDown: "true"} },
			pods:   []Pod{newPod("web-1", unschedulableFor(10*time.Second))},
			want:   "Overflow web-1 east: NoRoomAtHome: " + unschedulable10s + "Sent to east, the only peer with capacity\n",
		},
		"cordoned and not Ready": {
			change: func(in *Input) {
				in.Nodes[1].Spec.Unschedulable = true
				in.Nodes[2].Status.Conditions[0].Status = corev1.ConditionUnknown
			},
			pods: []Pod{newPod("web-1", unschedulableFor(10*time.Second))},
			want: "Wait web-1: NoPeerHasRoom: " + stillUnschedulable + "No peer accepts it: west is cordoned; east is not Ready\n",
		},
		"a node selector": {
			change: func(in *Input) { in.Nodes[2].Labels["disk"] = "ssd" },
			pods:   []Pod{newPod("web-1", unschedulableFor(10*time.Second), selecting("disk", "ssd"))},
			want:   "Overflow web-1 east: NoRoomAtHome: " + unschedulable10s + "Sent to east, the only peer with capacity\n",
		},
		"a node feature": {
			change: func(in *Input) {
				in.Nodes[2].Status.DeclaredFeatures = []string{"RestartAllContainersOnContainerExits"}
			},
			pods: []Pod{newPod("web-1", unschedulableFor(10*time.Second), func(p *Pod) {
				rule := corev1.ContainerRestartRule{Action: corev1.ContainerRestartRuleActionRestartAllContainers}
				p.Spec.Containers = []corev1.Container{{RestartPolicyRules: []corev1.ContainerRestartRule{rule}}}
			})},
			want: "Overflow web-1 east: NoRoomAtHome: " + unschedulable10s + "Sent to east, the only peer with capacity\n",
		},
		"a taint": {
			change: func(in *Input) {
				in.Nodes[1].Spec.Taints = append(in.Nodes[1].Spec.Taints, corev1.Taint{Key: "gpu", Effect: corev1.TaintEffectNoExecute})
				in.Nodes = in.Nodes[:2]
			},
			pods: []Pod{newPod("web-1", unschedulableFor(10*time.Second))},
			want: "Wait web-1: NoPeerHasRoom: " + stillUnschedulable +
				"No peer accepts it: west has the taint gpu, which the pod does not tolerate; east has no virtual node\n",
		},
		"the network-unavailable taint": {
			change: func(in *Input) {
				for _, n := range in.Nodes[1:] {
					n.Spec.Taints = append(n.Spec.Taints,
						corev1.Taint{Key: corev1.TaintNodeNetworkUnavailable, Effect: corev1.TaintEffectNoSchedule})
				}
			},
			pods: []Pod{newPod("web-1", unschedulableFor(10*time.Second))},
			want: "Overflow web-1 west: NoRoomAtHome: " + unschedulable10s + "Sent to west, the first of 2 peers with capacity\n",
		},
		"a limit of pods": {
			change: func(in *Input) { in.Policies[0].Peers[0].MaxPods = new(int32(1)) },
			pods:   []Pod{newPod("web-0", on("spillway-west")), newPod("web-1", unschedulableFor(10*time.Second))},
			want:   "Overflow web-1 east: NoRoomAtHome: " + unschedulable10s + "Sent to east, the only peer with capacity\n",
		},
		"maxRequests counts unbound pods": {
			change: func(in *Input) {
				in.Policies[0].Peers[0].MaxRequests = resourceList("cpu", "1500m")
				in.Policies[0].Peers = in.Policies[0].Peers[:1]
			},
			pods: []Pod{newPod("web-0", sentTo("west", time.Second)), newPod("web-1", unschedulableFor(10*time.Second))},
			want: "Wait web-1: NoPeerHasRoom: " + stillUnschedulable + "No peer accepts it: west is at the policy's limit of cpu 1500m\n",
		},
		"the next peer once the first has not taken it": {
			pods: []Pod{newPod("web-1", unschedulableFor(20*time.Second), sentTo("west", 10*time.Second))},
			want: "Overflow web-1 east: NoRoomAtHome: unschedulable at home for 20s: 0/2 nodes are available: 2 Insufficient cpu. " +
				"Sent to east, the only peer with capacity\n",
		},
		"not yet the next peer": {
			pods: []Pod{newPod("web-1", unschedulableFor(20*time.Second), sentTo("west", 4*time.Second))}, next: 6 * time.Second,
		},
		"the first peer again after a backoff": {
			pods: []Pod{newPod("web-1", unschedulableFor(40*time.Second), sentTo("west", 30*time.Second), sentTo("east", 20*time.Second))},
			want: "Overflow web-1 west: NoRoomAtHome: unschedulable at home for 40s: 0/2 nodes are available: 2 Insufficient cpu. " +
				"Sent to west, the only peer with capacity\n",
		},
		"no warning while the scheduler may still be busy": {
			change: func(in *Input) { in.Policies[0].Peers = in.Policies[0].Peers[:1] },
			pods:   []Pod{newPod("web-1", unschedulableFor(40*time.Second), sentTo("west", 25*time.Second))}, next: 35 * time.Second,
		},
		"the only one is not tried twice": {
			change: func(in *Input) { in.Policies[0].Peers = in.Policies[0].Peers[:1] },
			pods:   []Pod{newPod("web-1", unschedulableFor(time.Hour), sentTo("west", time.Hour))},
			want: "Wait web-1: NoPeerHasRoom: unschedulable at home: 0/2 nodes are available: 2 Insufficient cpu. " +
				"It was sent to west, but is not scheduled there yet. No peer accepts it: west was tried\n",
		},
		"the autoscaler first": {
			burst: v1alpha1.Burst{ClusterAutoscaler: v1alpha1.AutoscalerFirst},
			pods:  []Pod{newPod("web-1", unschedulableFor(time.Minute))}, next: time.Minute,
		},
		"the autoscaler refuses": {
			burst: v1alpha1.Burst{ClusterAutoscaler: v1alpha1.AutoscalerFirst},
			pods:  []Pod{newPod("web-1", unschedulableFor(10*time.Second), func(p *Pod) { p.ScaleUpRefused = true })},
			want:  "Overflow web-1 west: NoRoomAtHome: " + unschedulable10s + "Sent to west, the first of 2 peers with capacity\n",
		},
		"autoscalerWait expires": {
			burst: v1alpha1.Burst{ClusterAutoscaler: v1alpha1.AutoscalerFirst, AutoscalerWait: durationOf(10 * time.Second)},
			pods:  []Pod{newPod("web-1", unschedulableFor(10*time.Second))},
			want:  "Overflow web-1 west: NoRoomAtHome: " + unschedulable10s + "Sent to west, the first of 2 peers with capacity\n",
		},
		"the cheapest": {
			burst: v1alpha1.Burst{Choose: v1alpha1.BurstCheapest},
			change: func(in *Input) {
				in.Nodes[1].Labels[v1alpha1.LabelPrice] = "0.30"
				in.Nodes[2].Labels[v1alpha1.LabelPrice] = "0.04"
			},
			pods: []Pod{newPod("web-1", unschedulableFor(10*time.Second))},
			want: "Overflow web-1 east: NoRoomAtHome: " + unschedulable10s + "Sent to east, the cheapest (0.04) of 2 peers with capacity\n",
		},
		"by weight": {
			burst:  v1alpha1.Burst{Choose: v1alpha1.BurstWeighted},
			change: func(in *Input) { in.Policies[0].Peers[1].Weight = 3 },
			pods: []Pod{newPod("web-0", on("spillway-west")), newPod("web-1", on("spillway-east")), newPod("web-2", on("spillway-east")),
				newPod("web-3", unschedulableFor(10*time.Second))},
			want: "Overflow web-3 east: NoRoomAtHome: " + unschedulable10s +
				"Sent to east, the one with the fewest pods for its weight (2 pods, weight 3) of 2 peers with capacity\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := Input{
				Now: noon(), Nodes: []*corev1.Node{localNode("own", "1"), virtualNode("west", "4"), virtualNode("east", "4")},
				Policies: []Policy{newPolicy(row.burst, "west", "east")}, Pods: row.pods,
			}

			// Keep pods from coming home in this test.
			in.Policies[0].Burst.ComeHome.When = v1alpha1.ComeHomeOnRequest
			if row.change != nil {
				row.change(&in)
			}

			out := Decide(in)
			if diff := cmp.Diff(row.want, formatDecisions(out.Decisions)); diff != "" {
				t.Errorf("decisions (-want +got):\n%s", diff)
			}
			if len(out.History.Room) > 0 {
				return // Next also reflects the stabilization window
			}
			if got := out.Next; row.next == 0 != got.IsZero() || (row.next != 0 && !got.Equal(noon().Add(row.next))) {
				t.Errorf("next %v, want %v after noon", got, row.next)
			}
		})
	}
}

func TestDecide_Threshold(t *testing.T) {
	two := v1alpha1.Burst{Threshold: &v1alpha1.BurstThreshold{Pods: new(int32(2))}}
	for name, row := range map[string]struct {
		burst v1alpha1.Burst
		west  string // allocatable CPU
		pods  []Pod
		want  string
	}{
		"within": {
			burst: two, west: "4", pods: []Pod{newPod("web-1", on("own")), newPod("web-2", withGate)},
			want: "Admit web-2: WithinThreshold: stays at home, within the threshold of policy shop/burst\n",
		},
		"admitted pods count": {
			burst: two, west: "4", pods: []Pod{newPod("web-1", withGate), newPod("web-2", withGate), newPod("web-3", withGate)},
			want: "Admit web-1: WithinThreshold: stays at home, within the threshold of policy shop/burst\n" +
				"Admit web-2: WithinThreshold: stays at home, within the threshold of policy shop/burst\n" +
				"Overflow web-3 west: OverThreshold: policy shop/burst has 2 pods at home, and its threshold is 2 pods. " +
				"Sent to west, the only peer with capacity\n",
		},
		"over, and no peer takes it": {
			burst: two, west: "500m", pods: []Pod{newPod("web-1", on("own")), newPod("web-2"), newPod("web-3", withGate)},
			want: "Wait web-3: NoPeerHasRoom: policy shop/burst has 2 pods at home, and its threshold is 2 pods. " +
				"No peer accepts it: west has no capacity for cpu 1 (cpu 500m free)\n",
		},
		"by requests": {
			burst: v1alpha1.Burst{Threshold: &v1alpha1.BurstThreshold{Requests: resourceList("cpu", "1500m")}}, west: "4",
			pods: []Pod{newPod("web-1", on("own")), newPod("web-2", withGate)},
			want: "Overflow web-2 west: OverThreshold: policy shop/burst has cpu 1 at home, and its threshold is cpu 1500m. " +
				"Sent to west, the only peer with capacity\n",
		},
		"no threshold any more": {
			west: "4", pods: []Pod{newPod("web-1", withGate)},
			want: "Admit web-1: NoThreshold: no policy with a threshold applies: stays at home\n",
		},
		"no policy any more": {
			west: "4", pods: []Pod{newPod("web-1", withGate, func(p *Pod) { p.Policy = -1 })},
			want: "Admit web-1: NoThreshold: no policy with a threshold applies: stays at home\n",
		},
		"a migrating pod": {
			burst: two, west: "4", pods: []Pod{newPod("web-1", withGate, func(p *Pod) { p.Migrating = true })},
		},
	} {
		t.Run(name, func(t *testing.T) {
			out := Decide(Input{
				Now: noon(), Nodes: []*corev1.Node{localNode("own", "8"), virtualNode("west", row.west)},
				Policies: []Policy{newPolicy(row.burst, "west")}, Pods: row.pods,
			})
			if diff := cmp.Diff(row.want, formatDecisions(out.Decisions)); diff != "" {
				t.Errorf("decisions (-want +got):\n%s", diff)
			}
		})
	}
}

// A pod that does not fit at home goes to a peer before the scheduler, and thus an autoscaler, sees it.
func TestDecide_PeersBeforeNodes(t *testing.T) {
	last := v1alpha1.Burst{ClusterAutoscaler: v1alpha1.AutoscalerLast}
	const home = "RoomAtHome: there is capacity at home\n"
	full := "NoRoomAtHome: no node at home has capacity for cpu 1. Sent to west, the only peer with capacity\n"
	for name, row := range map[string]struct {
		burst v1alpha1.Burst
		west  string // allocatable CPU
		pods  []Pod
		want  string
	}{
		"capacity at home": {burst: last, west: "4", pods: []Pod{newPod("web-1", on("own")), newPod("web-2", withGate)},
			want: "Admit web-2: " + home},
		"no capacity at home": {burst: last, west: "4",
			pods: []Pod{newPod("web-1", on("own")), newPod("web-2", on("own")), newPod("web-3", withGate)},
			want: "Overflow web-3 west: " + full},
		"one after the other": {
			burst: last, west: "4", pods: []Pod{newPod("web-1", withGate), newPod("web-2", withGate), newPod("web-3", withGate)},
			want: "Admit web-1: " + home + "Admit web-2: " + home + "Overflow web-3 west: " + full,
		},
		"pending pods reserve the capacity": {
			burst: last, west: "4", pods: []Pod{newPod("web-1"), newPod("web-2"), newPod("web-3", withGate)},
			want: "Overflow web-3 west: " + full,
		},
		"no capacity anywhere": {
			burst: last, west: "500m", pods: []Pod{newPod("web-1", on("own")), newPod("web-2", on("own")), newPod("web-3", withGate)},
			want: "Admit web-3: NoPeerHasRoom: no node at home has capacity for cpu 1. No peer accepts it: west has no capacity for cpu 1 (cpu 500m free): " +
				"stays at home, where an autoscaler may add a node\n",
		},
		"may preempt at home": {
			burst: last, west: "4",
			pods: []Pod{newPod("web-1", on("own")), newPod("web-2", on("own")), newPod("web-3", withGate, withPriority(7))},
			want: "Admit web-3: " + home,
		},
		"preemptionPolicy Never": {
			burst: last, west: "4",
			pods: []Pod{newPod("web-1", on("own")), newPod("web-2", on("own")), newPod("web-3", withGate, withPriority(7), func(p *Pod) {
				p.Spec.PreemptionPolicy = new(corev1.PreemptNever)
			})},
			want: "Overflow web-3 west: " + full,
		},
		"the threshold applies first": {
			burst: v1alpha1.Burst{ClusterAutoscaler: v1alpha1.AutoscalerLast,
				Threshold: &v1alpha1.BurstThreshold{Pods: new(int32(1))}}, west: "4",
			pods: []Pod{newPod("web-1", withGate), newPod("web-2", withGate)},
			want: "Admit web-1: " + home +
				"Overflow web-2 west: OverThreshold: policy shop/burst has 1 pod at home, and its threshold is 1 pod. " +
				"Sent to west, the only peer with capacity\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			out := Decide(Input{
				Now: noon(), Nodes: []*corev1.Node{localNode("own", "2"), virtualNode("west", row.west)},
				Policies: []Policy{newPolicy(row.burst, "west")}, Pods: row.pods,
			})
			if diff := cmp.Diff(row.want, formatDecisions(out.Decisions)); diff != "" {
				t.Errorf("decisions (-want +got):\n%s", diff)
			}
		})
	}
}

func TestDecide_WeightsAreProportions(t *testing.T) {
	in := Input{
		Now: noon(), Nodes: []*corev1.Node{virtualNode("west", "100"), virtualNode("east", "100"), virtualNode("south", "2")},
		Policies: []Policy{newPolicy(v1alpha1.Burst{Choose: v1alpha1.BurstWeighted}, "west", "east", "south")},
	}
	for i, weight := range []int32{1, 3, 2} {
		in.Policies[0].Peers[i].Weight = weight
	}

	for i := range 18 {
		in.Pods = append(in.Pods, newPod(fmt.Sprintf("web-%d", i), unschedulableFor(10*time.Second)))
	}

	// south fits two of its six pods. The rest are split 1:3.
	if diff := cmp.Diff(map[string]int{"west": 4, "east": 12, "south": 2}, Decide(in).Policies[0].Peers); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestDecide_TruncatesPeerList(t *testing.T) {
	out := Decide(Input{
		Now: noon(), Policies: []Policy{newPolicy(v1alpha1.Burst{}, "a", "b", "c", "d", "e"), newPolicy(v1alpha1.Burst{})},
		Pods: []Pod{newPod("web-1", unschedulableFor(10*time.Second)),
			newPod("web-2", unschedulableFor(10*time.Second), func(p *Pod) { p.Policy = 1 })},
	})

	want := "Wait web-1: NoPeerHasRoom: " + stillUnschedulable +
		"No peer accepts it: a has no virtual node; b has no virtual node; c has no virtual node; and 2 others\n" +
		"Wait web-2: NoPeerHasRoom: " + stillUnschedulable + "This cluster borrows from no peer that the policy allows\n"
	if diff := cmp.Diff(want, formatDecisions(out.Decisions)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestDecide_States(t *testing.T) {
	out := Decide(Input{
		Now: noon(), Nodes: []*corev1.Node{localNode("own", "1"), virtualNode("west", "3")},
		Policies: []Policy{newPolicy(v1alpha1.Burst{}, "west")},
		Pods: []Pod{
			newPod("web-1", on("own")), newPod("web-2", on("spillway-west")), newPod("web-3", sentTo("west", time.Second)),
			newPod("web-4", unschedulableFor(10*time.Second)), newPod("web-5", unschedulableFor(10*time.Second)),
			newPod("web-6", unschedulableFor(10*time.Second)),
			newPod("web-7"), newPod("web-8", on("gone")),
		},
	})

	want := []State{{
		Home: 1, Peers: map[string]int{"west": 3}, Pending: 3, Stalled: 2,
		Waiting: "2 pods wait. No peer accepts it: west has no capacity for cpu 1 (cpu 0 free)",
		Held:    "there is no capacity at home: web-4 was recently unschedulable at home",
	}}

	if diff := cmp.Diff(want, out.Policies); diff != "" {
		t.Errorf("states (-want +got):\n%s", diff)
	}
}

func TestBurstAnnotation_RoundTrip(t *testing.T) {
	value := AppendBurst(AppendBurst("", "west", noon()), "east/gpu", noon().Add(time.Minute).In(time.FixedZone("", 7200)))
	if want := "west=2026-03-01T12:00:00Z,east/gpu=2026-03-01T12:01:00Z"; value != want {
		t.Fatalf("wrote %q, want %q", value, want)
	}

	want := []BurstAttempt{{Peer: "west", At: noon()}, {Peer: "east", Pool: "gpu", At: noon().Add(time.Minute)}}
	if diff := cmp.Diff(want, ParseBurst("nonsense, =,"+value)); diff != "" {
		t.Errorf("read (-want +got):\n%s", diff)
	}

	for range 200 {
		value = AppendBurst(value, "west", metav1.NewTime(noon()).Time)
	}

	if got := len(ParseBurst(value)); got != maxAttempts {
		t.Errorf("%d entries are kept, want %d", got, maxAttempts)
	}
}
