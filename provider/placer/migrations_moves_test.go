package placer

import (
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

func TestApplyPlacements_StopsAPodOnlyIfItsDestinationCanTakeIt(t *testing.T) {
	for name, row := range map[string]struct {
		change  func(*corev1.Node)
		evicted int
	}{
		"capacity":  {func(*corev1.Node) {}, 1},
		"cordoned":  {func(n *corev1.Node) { n.Spec.Unschedulable = true }, 0},
		"not Ready": {func(n *corev1.Node) { n.Status.Conditions = nil }, 0},
		"full":      {func(n *corev1.Node) { n.Status.Allocatable = nil }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newMigrationFixture(t, 4, v1alpha1.MigrationSpec{})
			c.mg.Status.Share = 100
			row.change(c.nodes[1])
			recreate, _ := c.Find("shop", v1alpha1.WorkloadDeployment, "web")
			recreate.NoSurge = true

			desired := placement.DesiredPlacement{To: "west", Count: 4, AtOnce: 4}
			pass := migrationPass{capacity: sync.OnceValue(c.m.freeCapacity)}
			held := c.m.applyPlacements(t.Context(), []migration.WorkloadPlacement{{Workload: recreate, Wish: desired}}, pass)
			if c.moved != row.evicted || (held.noCapacity != "") != (row.evicted == 0) {
				t.Errorf("%d pods were evicted, want %d; held: %+v", c.moved, row.evicted, held)
			}
		})
	}
}
