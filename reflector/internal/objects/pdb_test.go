package objects

import (
	"testing"

	policyv1 "k8s.io/api/policy/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestMinAvailable(t *testing.T) {
	for name, row := range map[string]struct {
		desired, current, expected, inPeer, want int32
	}{
		"all four are at the peer, one may be evicted": {3, 4, 4, 4, 3},
		"one of them has terminated":                   {3, 3, 4, 3, 3},
		"half of them are at home":                     {3, 4, 4, 2, 1},
		"those at home suffice":                        {2, 4, 4, 2, 0},
		"no disruption is ever allowed":                {1, 1, 1, 1, 1},
		"home has not counted the last one yet":        {3, 3, 4, 4, 3},
	} {
		t.Run(name, func(t *testing.T) {
			status := policyv1.PodDisruptionBudgetStatus{DesiredHealthy: row.desired, CurrentHealthy: row.current,
				ExpectedPods: row.expected}
			if got := max(0, minAvailable(&status, 0, row.inPeer)); got != row.want {
				t.Errorf("minAvailable is %d, want %d", got, row.want)
			}
		})
	}
}

func TestIsIgnoredBudget(t *testing.T) {
	never := &policyv1.PodDisruptionBudgetStatus{DesiredHealthy: 2, ExpectedPods: 2}
	one := &policyv1.PodDisruptionBudgetStatus{DesiredHealthy: 1, ExpectedPods: 2}
	if !isIgnoredBudget(never, "") || !isIgnoredBudget(never, v1alpha1.DisruptionProtectionJobsOnly) || isIgnoredBudget(one, "") ||
		isIgnoredBudget(never, v1alpha1.DisruptionProtectionGrowingPools) {
		t.Error("exactly the budgets that never allow a disruption are ignored, and only where twins are not protected")
	}
}
