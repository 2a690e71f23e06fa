package placement

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func disconnect(pod *corev1.Pod) {
	ready := podstatus.Condition(pod, corev1.PodReady)
	ready.Status = corev1.ConditionFalse
	ready.Reason = podstatus.ReasonNetworkUnavailable
}

// The loss of their network changes no decision about pods: no take-back, no return, and no move to another peer.
func TestDecide_IgnoresTheNetwork(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 1))
		in := Input{
			Now: noon(), Nodes: []*corev1.Node{localNode("own-a", fmt.Sprint(random.IntN(4))), virtualNode("west", "8"), virtualNode("east", "8")},
			Policies: []Policy{newPolicy(v1alpha1.Burst{}, "west", "east")},
			History:  historyWithCapacity(random.IntN(3), time.Duration(random.IntN(10))*time.Minute),
		}
		if random.IntN(4) == 0 {
			in.Policies[0].Repatriate = noon()
		}
		for i := range 1 + random.IntN(4) {
			in.Pods = append(in.Pods, newPod(fmt.Sprint("web-", i), on("spillway-west"), createdAgo(time.Hour)))
		}

		want := formatDecisions(Decide(in).Decisions)
		for _, pod := range in.Pods[random.IntN(len(in.Pods)):] {
			disconnect(pod.Pod)
		}

		out := Decide(in)
		if got := formatDecisions(out.Decisions); got != want || len(out.History.Failing) > 0 {
			t.Fatalf("seed %d: got %q, want %q; failing places: %v", seed, got, want, out.History.Failing)
		}
	}
}

func TestNext_StopsNoPodForOneWithoutNetwork(t *testing.T) {
	for name, row := range map[string]struct{ kind, pods string }{ // the first pod has no network
		"a replacement":      {"Deployment", "c@west a@home b@home,released"},
		"an earlier ordinal": {kindStatefulSet, "db-1@west db-0@home"},
		"at its destination": {"Deployment", "a@west b@west"},
	} {
		t.Run(name, func(t *testing.T) {
			w := Workload{Kind: row.kind, Replicas: 2, Members: parseMembers(row.pods)}
			disconnect(w.Members[0].Pod)
			if got := formatMoves(Next(w, DesiredPlacement{To: "west", Count: 2, AtOnce: 1}, moveTime())); got != "" {
				t.Errorf("Next returns %s", got)
			}
			if got := formatMoves(CleanupMoves(w, moveTime()), false); got != "" {
				t.Errorf("CleanupMoves returns %s", got)
			}
		})
	}
}
