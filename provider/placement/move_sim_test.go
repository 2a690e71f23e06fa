package placement_test

import (
	"fmt"
	"testing"

	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placement/movetest"
)

// Workloads move to a peer and back while controller, kubelet and mover act in random order.
func TestNext_RandomInterleaving(t *testing.T) {
	for seed := range uint64(300) {
		for _, kind := range []string{"Deployment", string(v1alpha1.WorkloadStatefulSet)} {
			replicas := 1 + int(seed%7)
			atOnce := 1 + int(seed%3)
			t.Run(fmt.Sprintf("%s of %d, seed %d", kind, replicas, seed), func(t *testing.T) {
				c := movetest.New(t, seed, kind, replicas)
				for _, share := range []int{(replicas + 1) / 2, replicas} {
					if !c.Until(placement.DesiredPlacement{To: "west", Count: share, AtOnce: atOnce}, 5000) || c.ReadyAt("west") != share {
						t.Fatalf("%d of %d moved:\n%s", c.ReadyAt("west"), share, c)
					}
				}

				c.ExpectMovedOnce(replicas)
				c.Moved = map[types.UID]int{}
				c.Created = 0
				back := placement.DesiredPlacement{To: placement.Home, Count: replicas, AtOnce: atOnce}
				if !c.Until(back, 5000) || c.ReadyAt(placement.Home) != replicas {
					t.Fatalf("%d of %d moved back:\n%s", c.ReadyAt(placement.Home), replicas, c)
				}
				c.ExpectMovedOnce(replicas)
			})
		}
	}
}

// A move can be reversed at any time, also from a peer where no pod becomes Ready. Pods that never left do not move.
func TestNext_ReversedMidway(t *testing.T) {
	for seed := range uint64(300) {
		for _, kind := range []string{"Deployment", string(v1alpha1.WorkloadStatefulSet)} {
			for _, broken := range []string{"none", "west"} {
				t.Run(fmt.Sprintf("%s, seed %d, broken %s", kind, seed, broken), func(t *testing.T) {
					replicas := 1 + int(seed%7)
					c := movetest.New(t, seed, kind, replicas)
					c.Broken = broken
					c.Until(placement.DesiredPlacement{To: "west", Count: replicas, AtOnce: 2}, int(seed%60))
					before := len(c.Moved)
					c.Moved = map[types.UID]int{}
					if !c.Until(placement.DesiredPlacement{To: placement.Home, Count: replicas, AtOnce: 2, Why: "Back."}, 5000) ||
						c.ReadyAt(placement.Home) != replicas {
						t.Fatalf("%d of %d are back:\n%s", c.ReadyAt(placement.Home), replicas, c)
					}
					if len(c.Moved) > before {
						t.Errorf("%d pods left, %d came back", before, len(c.Moved))
					}
				})
			}
		}
	}
}

// A Deployment moves to a peer and back during quota failures, start failures and scaling. The number of Ready pods
// never drops below the earlier number or the replica count, and the placement converges once the faults end.
func TestNext_WithFaults(t *testing.T) {
	for seed := range uint64(1000) {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			c := movetest.New(t, seed, "Deployment", 1+int(seed%7))
			for _, goal := range []struct {
				to    string
				share int
			}{{"west", 50}, {"west", 100}, {placement.Home, 100}} {
				desired := func() placement.DesiredPlacement {
					w := placement.DesiredPlacement{To: goal.to, Count: (c.Replicas*goal.share + 99) / 100, AtOnce: 1 + int(seed%3)}
					c.To = w.To
					c.Share = w.Count
					return w
				}

				for range c.Rand.IntN(200) {
					if c.Rand.IntN(20) == 0 {
						c.InjectFault()
					}
					c.Step(desired())
				}

				c.QuotaExceeded = false
				c.Broken = "none"
				c.Created = 0
				if now := desired(); !c.Until(now, 5000) || c.ReadyAt(goal.to) < now.Count || c.ReadyPods() != c.Replicas {
					t.Fatalf("%d of %d are at %q:\n%s", c.ReadyAt(goal.to), now.Count, goal.to, c)
				}
				if c.Created > c.Replicas {
					t.Fatalf("%d pods created for %d replicas: a pod moved back and forth", c.Created, c.Replicas)
				}
				c.MinReadyPods = c.Replicas
			}
		})
	}
}
