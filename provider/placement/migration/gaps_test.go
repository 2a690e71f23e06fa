package migration

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// gapInCloud has a network policy for every pod, which the peer cloud does not accept.
type gapInCloud struct{}

func (gapInCloud) Excluded(string) string            { return "" }
func (gapInCloud) KeptAtHome(*corev1.PodSpec) string { return "" }

func (gapInCloud) Gap(_ *corev1.Pod, peer string) cnipolicy.Gap {
	if peer != "cloud" {
		return cnipolicy.Gap{}
	}
	return cnipolicy.Gap{Peer: peer, Policies: []cnipolicy.Policy{cnipolicy.Unreadable("walls")}}
}

func TestMoveRestriction_Gap(t *testing.T) {
	for name, row := range map[string]struct {
		at, to string
		pauses bool
	}{
		"a pod has yet to move": {placement.Home, "cloud", true},
		"all pods have moved":   {"cloud", "cloud", false},
		"the way home":          {"cloud", placement.Home, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := placement.Workload{Members: []placement.Member{{Pod: &corev1.Pod{}, Place: row.at}}}
			if why := moveRestriction(gapInCloud{}, w, row.to); strings.Contains(why, "walls") != row.pauses {
				t.Errorf("got %q", why)
			}
		})
	}
}

func TestAssign_GapKeepsGatedPodAtHome(t *testing.T) {
	m := &v1alpha1.Migration{}
	m.Spec.To.Peer = "cloud"
	m.Status.Share = 100
	pod := &corev1.Pod{Spec: corev1.PodSpec{SchedulingGates: []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}}}

	got := assign(m, v1alpha1.MigratedWorkload{}, placement.Workload{Members: []placement.Member{{Pod: pod}}}, gapInCloud{}, nil)
	if len(got) != 1 || got[0].To != placement.Home || !strings.Contains(got[0].Why, "walls") {
		t.Errorf("got %+v", got)
	}
}
