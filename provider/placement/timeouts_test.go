package placement

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A rollback evicts pods that are not Ready even during a rolling update, because they may be what blocks it.
func TestNext_RollbackDuringRollout(t *testing.T) {
	w := Workload{Kind: "Deployment", Replicas: 4, Members: parseMembers("a@west b@west c@west,starting,new d@west,starting,new")}
	for name, row := range map[string]struct {
		back bool
		want int
	}{"there": {false, 0}, "back": {true, 2}} {
		t.Run(name, func(t *testing.T) {
			moves, _ := Next(w, DesiredPlacement{To: Home, Count: 4, AtOnce: 2, Back: row.back}, moveTime())
			if len(moves) != row.want {
				t.Fatalf("%d moves, want %d", len(moves), row.want)
			}
			for _, m := range moves {
				if m.Kind != Evict || Ready(m.Pod) {
					t.Errorf("%s %s", m.Kind, m.Pod.Name)
				}
			}
		})
	}
}

// A pod that does not become Ready in a peer comes home if it fits, even if other replicas are not Ready.
func TestDecide_StuckInPeer(t *testing.T) {
	away := func(ago time.Duration) Pod {
		return newPod("web-1", on("spillway-west"), createdAgo(ago), func(p *Pod) {
			p.Settled = false
			p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse,
				LastTransitionTime: metav1.NewTime(noon().Add(-ago))}}
		})
	}

	for name, row := range map[string]struct {
		pod  Pod
		want string
	}{
		"before the timeout": {away(stuckTimeout / 2), ""},
		"after the timeout": {away(2 * stuckTimeout),
			"ComeHome web-1 west: NotReadyAway: comes home from west, where it has not been Ready for 1m0s\n"},
	} {
		t.Run(name, func(t *testing.T) {
			out := Decide(Input{Now: noon(), Nodes: []*corev1.Node{localNode("own-a", "8"), virtualNode("west", "8")},
				Policies: []Policy{newPolicy(v1alpha1.Burst{}, "west")}, Pods: []Pod{row.pod},
				History: historyWithCapacity(100, 5*time.Minute)})
			if got := formatDecisions(out.Decisions); got != row.want {
				t.Errorf("decided %q, want %q", got, row.want)
			}
		})
	}
}

// A released pod keeps serving until its replacement is available.
func TestCleanupMoves_MinReady(t *testing.T) {
	w := Workload{Kind: "Deployment", Replicas: 2, MinReady: 15 * time.Second, Members: parseMembers("a@home b@home c@west,released")}
	w.Members[1].Status.Conditions[0].LastTransitionTime = metav1.NewTime(moveTime())
	for after, want := range map[time.Duration]int{14 * time.Second: 0, 15 * time.Second: 1} {
		t.Run(after.String(), func(t *testing.T) {
			if moves := CleanupMoves(w, moveTime().Add(after)); len(moves) != want {
				t.Errorf("after %s: %d evictions, want %d", after, len(moves), want)
			}
		})
	}
}

// A released pod whose replacement cannot be created is restored after a timeout, also without a desired placement.
func TestNext_RestoresUnreplacedPod(t *testing.T) {
	for name, row := range map[string]struct {
		refused string
		after   time.Duration
		want    int
	}{
		"replacement rejected":    {"exceeded quota: small", replacementTimeout, 1},
		"before the timeout":      {"exceeded quota: small", replacementTimeout - time.Second, 0},
		"replacement merely late": {"", replacementTimeout, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := Workload{Kind: "Deployment", Replicas: 2, Refused: row.refused, Members: parseMembers("a@home b@west,released")}
			now := movingOf(w.Members[1]).At.Add(row.after)
			next, _ := Next(w, DesiredPlacement{To: Home, Count: 2, AtOnce: 1}, now)
			for _, moves := range [][]Move{next, CleanupMoves(w, now)} {
				if len(moves) != row.want || (row.want > 0 && (moves[0].Kind != Restore || moves[0].Pod.Name != "b")) {
					t.Errorf("moves %v, want %d", moves, row.want)
				}
			}
		})
	}
}

// Released pods must not use up the quota that the replacements need.
func TestCleanupMoves_FullQuota(t *testing.T) {
	for refused, want := range map[string]int{"": 0, "exceeded quota: small": 1} {
		t.Run(refused, func(t *testing.T) {
			w := Workload{Kind: "Deployment", Replicas: 3, Refused: refused,
				Members: parseMembers("a@home b@home c@west,released d@west,released")}
			if moves := CleanupMoves(w, movingOf(w.Members[2]).At); len(moves) != want || (want > 0 && moves[0].Kind != Evict) {
				t.Errorf("refused %q: moves %v, want %d", refused, moves, want)
			}
		})
	}
}
