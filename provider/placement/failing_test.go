package placement

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// unready marks a pod as not Ready since its creation.
func unready(ago time.Duration) func(*Pod) {
	return func(p *Pod) {
		p.CreationTimestamp = metav1.NewTime(noon().Add(-ago))
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse,
			LastTransitionTime: p.CreationTimestamp}}
	}
}

// A pod that does not start in one peer moves to the next if home is full, and other pods avoid that peer for a while.
func TestDecide_NextPeer(t *testing.T) {
	full := newPod("db-1", on("own-a"), requesting("cpu", "8"), func(p *Pod) { p.Policy = -1 })
	pending := newPod("web-2", unschedulableFor(time.Minute))
	leaves := "ComeHome web-1 west: NotReadyAway: leaves west, where it has not been Ready for 1m0s: home has no capacity, but east does\n"
	sent := func(peer string) string {
		return "Overflow web-2 " + peer + ": NoRoomAtHome: unschedulable at home for 1m0s: 0/2 nodes are available: "
	}
	for name, row := range map[string]struct {
		pods        []Pod
		history     History
		peers       []string
		unreachable bool      // west's node is not Ready
		since       time.Time // the last transition of west's Ready condition
		want        []string  // prefixes of the decisions
	}{
		"still starting": {pods: []Pod{full, newPod("web-1", on("spillway-west"), unready(stuckTimeout/2))},
			peers: []string{"west", "east"}},
		"stuck": {pods: []Pod{full, newPod("web-1", on("spillway-west"), unready(stuckTimeout))},
			peers: []string{"west", "east"}, want: []string{leaves}},
		"node unreachable": {pods: []Pod{full, newPod("web-1", on("spillway-west"), unready(stuckTimeout))},
			peers: []string{"west", "east"}, unreachable: true},
		"node just recovered": {pods: []Pod{full, newPod("web-1", on("spillway-west"), unready(stuckTimeout))},
			peers: []string{"west", "east"}, since: noon()},
		"no other peer": {pods: []Pod{full, newPod("web-1", on("spillway-west"), unready(stuckTimeout))}, peers: []string{"west"}},
		"the next fails too": {pods: []Pod{full, newPod("web-1", on("spillway-west"), unready(stuckTimeout))},
			peers:   []string{"west", "east"},
			history: History{Failing: map[string]time.Time{"shop/burst east": noon().Add(-time.Minute)}}},
		"another goes elsewhere": {pods: []Pod{full, pending}, peers: []string{"west", "east"}, want: []string{sent("east")},
			history: History{Failing: map[string]time.Time{"shop/burst west": noon().Add(-time.Minute)}}},
		"backoff expired": {pods: []Pod{full, pending}, peers: []string{"west", "east"}, want: []string{sent("west")},
			history: History{Failing: map[string]time.Time{"shop/burst west": noon().Add(-failingPeerBackoff)}}},
	} {
		t.Run(name, func(t *testing.T) {
			west := virtualNode("west", "8")
			status := corev1.ConditionTrue
			if row.unreachable {
				status = corev1.ConditionUnknown
			}

			west.Status.Conditions = []corev1.NodeCondition{{
				Type: corev1.NodeReady, Status: status, LastTransitionTime: metav1.NewTime(row.since),
			}}
			out := Decide(Input{
				Now: noon(), Nodes: []*corev1.Node{localNode("own-a", "8"), west, virtualNode("east", "8")},
				Policies: []Policy{newPolicy(v1alpha1.Burst{}, row.peers...)}, Pods: row.pods, History: row.history,
			})
			var got []string
			for i, d := range out.Decisions {
				line := formatDecisions([]Decision{d})
				if i < len(row.want) && len(line) > len(row.want[i]) {
					line = line[:len(row.want[i])]
				}
				got = append(got, line)
			}

			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}
