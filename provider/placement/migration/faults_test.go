package migration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placement/movetest"
)

// migratingCluster simulates a Migration of a Deployment whose controller and kubelet act in random order.
type migratingCluster struct {
	*movetest.Cluster
	m          *v1alpha1.Migration
	message    string // the last status message
	stalledFor int    // seconds since counts or message changed
	counts     [4]int // pods ever created, existing, Ready and released
	rollbacks  int    // how often a rollback started
}

func newMigratingCluster(t *testing.T, seed uint64) *migratingCluster {
	replicas := 1 + int(seed%7)
	x := newFixture(replicas, 25, 50, 100)
	x.m.Spec.StepTimeout = &metav1.Duration{Duration: 5 * time.Minute}
	return &migratingCluster{Cluster: movetest.New(t, seed, "Deployment", replicas), m: x.m}
}

// tick simulates one second.
func (c *migratingCluster) tick() {
	c.T.Helper()
	w := placement.Workload{Namespace: "shop", Kind: "Deployment", Name: "web", Replicas: int32(c.Replicas), Members: c.Pods}
	if c.Refused {
		w.Refused = "exceeded quota: small"
	}

	view := View{Workloads: []placement.Workload{w}, Gate: GateView{State: GateHolds},
		Verdict: &Verdict{To: "west", Workloads: []Plan{{WorkloadName: c.m.Spec.Workloads.Names[0], Replicas: w.Replicas}}}}
	if c.QuotaExceeded && !c.Refused {
		view.Stays = "the ResourceQuota small does not allow a replacement pod"
	}

	before := c.m.Status
	status, placements := Advance(c.m, view, c.Now())
	c.m.Status = status
	if status.Phase == v1alpha1.MigrationRollingBack && before.Phase != status.Phase {
		c.rollbacks++
	}

	c.To = "west"
	c.Share = int(Count(int32(c.Replicas), status.Share))
	if status.Phase == v1alpha1.MigrationRollingBack || status.Phase == v1alpha1.MigrationRolledBack {
		c.To = placement.Home
		c.Share = c.Replicas
	}

	// otherwise the status is written first
	if len(placements) > 0 && status.Phase == before.Phase && status.Share == before.Share {
		c.Step(placements[0].Wish)
	} else {
		c.Steps++
		if c.Rand.IntN(2) == 0 {
			c.SyncController()
		} else {
			c.SyncKubelet()
		}
	}
	c.checkStallIsExplained()
}

// checkStallIsExplained fails the test if nothing has happened for a minute and the message gives no reason.
func (c *migratingCluster) checkStallIsExplained() {
	c.T.Helper()
	counts := [4]int{c.Serial, len(c.Pods), c.ReadyPods()}
	for _, m := range c.Pods {
		if placement.Released(m.Pod) {
			counts[3]++
		}
	}

	if counts != c.counts || c.message != c.m.Status.Message {
		c.counts = counts
		c.message = c.m.Status.Message
		c.stalledFor = 0
		return
	}

	c.stalledFor++
	moves := c.m.Status.Phase == v1alpha1.MigrationMoving || c.m.Status.Phase == v1alpha1.MigrationRollingBack
	if moves && c.stalledFor >= 60 && !strings.Contains(c.message, "quota") && !strings.Contains(c.message, "Quota") &&
		!strings.Contains(c.message, "is not Ready: ") {
		c.T.Fatalf("stalled for a minute with message %q:\n%s", c.message, c)
	}
}

// Under random quota failures, start failures and scaling, a Migration finishes with all pods Ready at one end, rolls
// back at most once, and reports what it waits for.
func TestAdvance_WithFaults(t *testing.T) {
	outcomes := map[v1alpha1.MigrationPhase]int{}
	for seed := range uint64(1000) {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			c := newMigratingCluster(t, seed)
			for range c.Rand.IntN(1500) {
				if c.Rand.IntN(100) == 0 {
					c.InjectFault()
				}
				c.tick()
				if isFinal(c.m.Status.Phase) {
					break
				}
			}

			c.QuotaExceeded = false
			c.Broken = "none"
			for range 10000 {
				c.tick()
				if isFinal(c.m.Status.Phase) && c.ReadyPods() == c.Replicas && len(c.Pods) == c.Replicas {
					break
				}
			}

			place := map[v1alpha1.MigrationPhase]string{v1alpha1.MigrationCompleted: "west", v1alpha1.MigrationRolledBack: placement.Home}
			if where, final := place[c.m.Status.Phase]; !final || c.ReadyAt(where) != c.Replicas {
				t.Fatalf("it is %s (%s), with %d of %d in west:\n%s", c.m.Status.Phase, c.m.Status.Message,
					c.ReadyAt("west"), c.Replicas, c)
			}
			if c.rollbacks > 1 {
				t.Errorf("%d rollbacks, want at most 1", c.rollbacks)
			}
			outcomes[c.m.Status.Phase]++
		})
	}

	if outcomes[v1alpha1.MigrationCompleted] < 100 || outcomes[v1alpha1.MigrationRolledBack] < 100 {
		t.Errorf("outcomes = %v, want at least 100 of each", outcomes)
	}
}
