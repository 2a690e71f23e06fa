package placement

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// historyWithCapacity returns a History in which a number of pods have fit at home for some time.
func historyWithCapacity(pods int, ago time.Duration) History {
	return History{Room: map[string][]Sample{"shop/burst": {{noon().Add(-ago), pods}}}}
}

func TestDecide_ComeHome(t *testing.T) {
	stable := historyWithCapacity(100, 5*time.Minute)
	for name, row := range map[string]struct {
		burst   v1alpha1.Burst
		history History
		change  func(in *Input)
		pods    []Pod
		want    string // the expected decisions
		state   State  // without Home, Peers and Pending
		next    time.Duration
	}{
		"capacity for long enough": {
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west"))},
			want:  "ComeHome web-1 west: RoomAtHome: comes home from west: there has been capacity for 1 pod of policy shop/burst for 5m0s\n",
			state: State{Returning: 1, Returnable: 1},
		},
		"after a start": {
			pods: []Pod{newPod("web-1", on("spillway-west"))}, next: 5 * time.Minute,
			state: State{Held: "home has had capacity for 1 pod since 2026-03-01T12:00:00Z; the move home starts at 2026-03-01T12:05:00Z if that lasts"},
		},
		"not long enough": {
			history: historyWithCapacity(1, 4*time.Minute), pods: []Pod{newPod("web-1", on("spillway-west"))}, next: time.Minute,
			state: State{Held: "home has had capacity for 1 pod since 2026-03-01T11:56:00Z; the move home starts at 2026-03-01T12:01:00Z if that lasts"},
		},
		"for one of two": {
			history: History{Room: map[string][]Sample{"shop/burst": {{noon().Add(-6 * time.Minute), 1},
				{noon().Add(-2 * time.Minute), 2}}}},
			pods: []Pod{newPod("web-1", on("spillway-west")), newPod("web-2", on("spillway-west"))}, next: 3 * time.Minute,
			want:  "ComeHome web-2 west: RoomAtHome: comes home from west: there has been capacity for 1 pod of policy shop/burst for 5m0s\n",
			state: State{Returning: 1, Returnable: 1},
		},
		"blocked by an obstacle": {
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west"),
				func(p *Pod) { p.Stays = "the ResourceQuota small is full" })},
			state: State{Returnable: 1, Held: "web-1 stays in west: the ResourceQuota small is full"},
		},
		"headroom": {
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west")), newPod("web-2", on("own-a")),
				newPod("db-1", on("own-a"), requesting("cpu", "6"))},
			state: State{Held: "there is no capacity at home: 10% of home's cpu must stay free until pods have fit for 30m0s"},
			next:  30 * time.Minute,
		},
		"less headroom": {
			burst:   v1alpha1.Burst{ComeHome: v1alpha1.ComeHome{HeadroomPercent: new(int32(0))}},
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west")), newPod("web-2", on("own-a")),
				newPod("db-1", on("own-a"), requesting("cpu", "6"))},
			want:  "ComeHome web-1 west: RoomAtHome: comes home from west: there has been capacity for 1 pod of policy shop/burst for 5m0s\n",
			state: State{Returning: 1, Returnable: 1},
		},
		"pending pods go first": {
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west")),
				newPod("db-1", requesting("cpu", "8"), func(p *Pod) { p.Policy = -1 })},
			state: State{Held: "there is no capacity at home: no node has capacity for cpu 1"},
		},
		"a recently unschedulable pod": {
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west")), newPod("web-2", unschedulableFor(2*time.Second))},
			state: State{Held: "there is no capacity at home: web-2 was recently unschedulable at home"}, next: 8 * time.Second,
		},
		"its home is cordoned": {
			history: stable, change: func(in *Input) { in.Nodes[0].Spec.Unschedulable = true },
			pods:  []Pod{newPod("web-1", on("spillway-west"))},
			state: State{Held: "there is no capacity at home: no node has capacity for cpu 1"},
		},
		"no local node matches": {
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west"), selecting("disk", "ssd"))},
			state: State{Held: "there is no capacity at home: no node has capacity for cpu 1"},
		},
		"it was gated, and bound to its peer": {
			burst:   v1alpha1.Burst{Threshold: &v1alpha1.BurstThreshold{Pods: new(int32(1))}},
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west"), sentTo("west", time.Hour),
				selecting(v1alpha1.LabelPeer, "west"))},
			want:  "ComeHome web-1 west: RoomAtHome: comes home from west: there has been capacity for 1 pod of policy shop/burst for 5m0s\n",
			state: State{Returning: 1, Returnable: 1},
		},
		"it was gated, and there is no threshold any more": {
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west"), sentTo("west", time.Hour),
				selecting(v1alpha1.LabelPeer, "west"))},
			want:  "ComeHome web-1 west: RoomAtHome: comes home from west: there has been capacity for 1 pod of policy shop/burst for 5m0s\n",
			state: State{Returning: 1, Returnable: 1},
		},
		"the threshold": {
			burst:   v1alpha1.Burst{Threshold: &v1alpha1.BurstThreshold{Pods: new(int32(1))}},
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west")), newPod("web-2", on("own-a"))},
			state: State{Held: "there is no capacity at home: the threshold of 1 pod is reached"},
		},
		"the last peer first, the newest first": {
			burst:   v1alpha1.Burst{ComeHome: v1alpha1.ComeHome{MaxConcurrent: new(int32(3))}},
			history: stable, pods: []Pod{
				newPod("web-1", on("spillway-west"), createdAgo(time.Minute)),
				newPod("web-2", on("spillway-east"), createdAgo(3*time.Minute)),
				newPod("web-3", on("spillway-east"), createdAgo(2*time.Minute)),
				newPod("web-4", on("spillway-west"), createdAgo(4*time.Minute)),
			},
			want:  "ComeHome web-3 east\nComeHome web-2 east\nComeHome web-1 west\n",
			state: State{Returning: 3, Returnable: 4},
		},
		"the most expensive peer first": {
			burst:   v1alpha1.Burst{Choose: v1alpha1.BurstCheapest, ComeHome: v1alpha1.ComeHome{MaxConcurrent: new(int32(1))}},
			history: stable, change: func(in *Input) {
				in.Nodes[1].Labels[v1alpha1.LabelPrice] = "2"
				in.Nodes[2].Labels[v1alpha1.LabelPrice] = "1"
			},
			pods:  []Pod{newPod("web-1", on("spillway-west")), newPod("web-2", on("spillway-east"))},
			want:  "ComeHome web-1 west\n",
			state: State{Returning: 1, Returnable: 2},
		},
		"moves in progress count": {
			burst:   v1alpha1.Burst{ComeHome: v1alpha1.ComeHome{MaxConcurrent: new(int32(3))}},
			history: stable, pods: []Pod{
				newPod("web-1", on("spillway-west"), releasedAgo(time.Second)), newPod("api-1", on("spillway-west"), terminating),
				newPod("web-2", on("spillway-east")), newPod("web-3", on("spillway-east")),
			},
			want:  "ComeHome web-3 east\n",
			state: State{Returning: 3, Returnable: 2},
		},
		"a pod and its replacement are one move": {
			burst:   v1alpha1.Burst{ComeHome: v1alpha1.ComeHome{MaxConcurrent: new(int32(2))}},
			history: stable, pods: []Pod{
				newPod("web-1", on("spillway-west"), releasedAgo(2*time.Second)), newPod("web-2", createdAgo(time.Second)),
				newPod("api-1", on("spillway-east")),
			},
			want:  "ComeHome api-1 east\n",
			state: State{Returning: 2, Returnable: 1},
		},
		"new ones at home are not Ready": {
			burst:   v1alpha1.Burst{ComeHome: v1alpha1.ComeHome{MaxConcurrent: new(int32(1))}},
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west")), newPod("web-2", createdAgo(time.Minute))},
			next:  4 * time.Minute,
			state: State{Returnable: 1, Held: "other pods of the policy are still moving, or not Ready at home yet"},
		},
		"other replicas are not Ready": {
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west"), func(p *Pod) { p.Settled = false })},
			state: State{Returnable: 1, Held: "not all replicas of the controller of web-1 are Ready"},
		},
		"it is not Ready": {
			history: stable, pods: []Pod{newPod("web-1", createdAgo(stuckTimeout/2), func(p *Pod) { p.Spec.NodeName = "spillway-west" })},
			state: State{Returnable: 1, Held: "1 pod in peers not Ready"}, next: stuckTimeout / 2,
		},
		"self anti-affinity": {
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west"), withSelfAntiAffinity),
				newPod("web-2", on("own-a"), withSelfAntiAffinity)},
			state: State{Held: "there is no capacity at home: no node has capacity for cpu 1 and another pod of shop/app=web"},
		},
		"its host port is taken": {
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west"), withHostPort), newPod("db-1", on("own-a"), withHostPort)},
			state: State{Held: "there is no capacity at home: no node has capacity for cpu 1 and host port TCP/80"},
		},
		"backoff after failed returns": {
			history: History{
				Room:     map[string][]Sample{"shop/burst": {{noon().Add(-12 * time.Minute), 9}}},
				Returned: map[string]Return{"shop/burst": {Failed: 2}},
			},
			pods: []Pod{newPod("web-1", on("spillway-west"))}, next: 8 * time.Minute,
			state: State{Held: "home has had capacity for 1 pod since 2026-03-01T11:48:00Z; the move home starts at 2026-03-01T12:08:00Z if that lasts " +
				"(the stabilization window is 20m0s, because home filled up again soon after each of the last 2 returns)"},
		},
		"a Job's pod": {history: stable, pods: []Pod{newPod("job-1", on("spillway-west"), func(p *Pod) { p.Movable = false })}},
		"on request": {
			burst:   v1alpha1.Burst{ComeHome: v1alpha1.ComeHome{When: v1alpha1.ComeHomeOnRequest}},
			history: stable, pods: []Pod{newPod("web-1", on("spillway-west"))},
			state: State{Returnable: 1, Held: "comeHome.when is OnRequest: run spillway repatriate to bring them home"},
		},
		"repatriated": {
			burst:  v1alpha1.Burst{ComeHome: v1alpha1.ComeHome{When: v1alpha1.ComeHomeOnRequest, HeadroomPercent: new(int32(90))}},
			change: func(in *Input) { in.Policies[0].Repatriate = noon().Add(-time.Minute) },
			pods:   []Pod{newPod("web-1", on("spillway-west")), newPod("web-2", on("spillway-west"), createdAgo(time.Second))},
			want:   "ComeHome web-1 west: Repatriated: comes home from west, as requested\n",
			state:  State{Returning: 1},
		},
		"repatriated without capacity": {
			change: func(in *Input) { in.Policies[0].Repatriate = noon() },
			pods:   []Pod{newPod("web-1", on("spillway-west")), newPod("db-1", on("own-a"), requesting("cpu", "8"))},
			state:  State{Held: "there is no capacity at home: no node has capacity for cpu 1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := Input{
				Now: noon(), Nodes: []*corev1.Node{localNode("own-a", "8"), virtualNode("west", "8"), virtualNode("east", "8")},
				Policies: []Policy{newPolicy(row.burst, "west", "east")}, Pods: row.pods, History: row.history,
			}
			if row.change != nil {
				row.change(&in)
			}

			out := Decide(in)
			got := formatDecisions(out.Decisions)
			if (len(row.state.Held) == 0 && row.state.Returnable > 1) || row.state.Returning > 1 {
				got = ""
				for _, d := range out.Decisions {
					got += fmt.Sprintf("%s %s %s\n", d.Action, d.Pod.Name, d.Peer)
				}
			}

			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("decisions (-want +got):\n%s", diff)
			}

			state := out.Policies[0]
			state.Home = 0
			state.Peers = nil
			state.Pending = 0
			if diff := cmp.Diff(row.state, state); diff != "" {
				t.Errorf("state (-want +got):\n%s", diff)
			}
			if got := out.Next; row.next == 0 != got.IsZero() || (row.next != 0 && !got.Equal(noon().Add(row.next))) {
				t.Errorf("next %v, want %v after noon", got, row.next)
			}
		})
	}
}

func TestAddSample(t *testing.T) {
	at := func(second, n int) Sample { return Sample{noon().Add(time.Duration(second) * time.Second), n} }
	for name, row := range map[string]struct {
		before []Sample
		now    Sample
		want   []Sample
	}{
		"the first":      {nil, at(0, 3), []Sample{at(0, 3)}},
		"the same":       {[]Sample{at(0, 3)}, at(9, 3), []Sample{at(0, 3)}},
		"more":           {[]Sample{at(0, 3)}, at(9, 4), []Sample{at(0, 3), at(9, 4)}},
		"less than all":  {[]Sample{at(0, 3), at(9, 4)}, at(10, 2), []Sample{at(0, 2)}},
		"less than some": {[]Sample{at(0, 1), at(5, 3), at(9, 4)}, at(10, 2), []Sample{at(0, 1), at(5, 2)}},
		"zero":           {[]Sample{at(0, 1), at(5, 3)}, at(10, 0), []Sample{at(0, 0)}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, addSample(row.before, row.now)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}
