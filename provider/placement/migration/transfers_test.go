package migration

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

const (
	moving      = v1alpha1.MigrationMoving
	paused      = v1alpha1.MigrationPaused
	completed   = v1alpha1.MigrationCompleted
	rollingBack = v1alpha1.MigrationRollingBack
	rolledBack  = v1alpha1.MigrationRolledBack
)

func TestTransfers_ThereAndBack(t *testing.T) {
	x := newStatefulFixture(t, 3, 1, 30, 100)
	x.until(v1alpha1.MigrationGating)
	x.expect("2>west")
	x.until(completed)
	x.expect("2>west, 1>west, 0>west, 3>west")
	if got := x.m.Status.Transfers; len(got) != 4 || got[0].PVCs[0] != "data-db-2" || got[0].To != "west" ||
		got[0].Phase != v1alpha1.TransferCompleted {
		t.Errorf("status.transfers = %+v", got)
	}

	x.rollBack("")
	x.until(rolledBack)
	x.expect("2>west, 1>west, 0>west, 3>west, 2>home, 1>home, 0>home, 3>home")
}

func TestTransfers_WithoutPods(t *testing.T) {
	x := newStatefulFixture(t, 0, 2, 50, 100)
	x.until(completed)
	x.expect("1>west, 0>west")
}

func TestTransfers_ToHome(t *testing.T) {
	x := newStatefulFixture(t, 2, 0)
	x.addPVC(0, "west")
	x.addPVC(1, "west")
	x.m.Spec.To = v1alpha1.Destination{Home: true}
	x.view.Verdict.To = placement.Home
	x.view.Verdict.Workloads[0].From = "west"
	x.until(completed)
	x.expect("1>home, 0>home")

	x.view.Unpeered = []string{"west"}
	x.rollBack("")
	x.until(rolledBack)
	x.expect("1>home, 0>home")
	x.expectStatus(rolledBack, reasonRolledBack, "the data of PVCs data-db-0, data-db-1 stays at home")
}

func TestTransfers_NextWaitsForReadyPods(t *testing.T) {
	x := newStatefulFixture(t, 2, 0)
	x.broken = "west"
	x.run(60)
	x.expect("1>west")
	x.until(rolledBack) // the rollback does not wait for the broken pod
	x.expect("1>west, 1>home")
}

func TestTransfers_NamesAreRepeatable(t *testing.T) {
	x := newStatefulFixture(t, 1, 0)
	x.m.Name = strings.Repeat("a.b", 80)
	x.run(2)
	view := x.advance()
	first, _ := Transfers(x.m, view, x.now)
	again, _ := Transfers(x.m, view, x.now.Add(time.Minute))
	x.m.UID = "recreated"

	other, _ := Transfers(x.m, view, x.now)
	if name := first[0].Name; name != again[0].Name || name == other[0].Name || len(validation.IsDNS1123Label(name)) > 0 {
		t.Errorf("names are %s, %s, and %s for another Migration", name, again[0].Name, other[0].Name)
	}
}

func TestTransfers_PauseAndLimitsArePassedOn(t *testing.T) {
	x := newStatefulFixture(t, 1, 0)
	x.copying = stallCopy
	x.run(10)
	x.edit(func(s *v1alpha1.MigrationSpec) {
		s.Paused = true
		s.Volumes.MaxDowntime = &metav1.Duration{Duration: time.Hour}
		s.Volumes.BandwidthLimit = new(resource.MustParse("1Mi"))
	})

	x.run(3600)
	if spec := x.transfers[0].Spec; !spec.Paused || spec.MaxDowntime == nil || spec.BandwidthLimit == nil {
		t.Errorf("spec = %+v", spec)
	}

	x.copying = finishCopy
	x.edit(func(s *v1alpha1.MigrationSpec) { s.Paused = false })
	x.until(completed)
	x.expect("0>west")
}

func TestTransfers_StepTimeout(t *testing.T) {
	x := newStatefulFixture(t, 1, 0)
	x.m.Spec.OnFailure = v1alpha1.FailurePause
	x.copying = func(t *v1alpha1.VolumeTransfer) bool {
		t.Status.ProgressTime = new(metav1.NewTime(x.now))
		return false
	}
	x.run(3600)
	x.expectStatus(moving, reasonMoving, "the transfer of PVC data-db-0 to west is Copying")

	x.copying = func(t *v1alpha1.VolumeTransfer) bool {
		t.Status.Reason = "DowntimeTooLong"
		t.Status.Message = "raise maxDowntime"
		t.Status.Progress = &v1alpha1.TransferProgress{Round: int32(x.now.Unix() % 1000)}
		return false
	}

	x.run(700)
	x.expectStatus(paused, reasonStepFailed, "is Copying: raise maxDowntime")
	x.expect("0>west Aborted")
}

func TestTransfers_AbortFailsTheStep(t *testing.T) {
	x := newStatefulFixture(t, 2, 0)
	x.m.Spec.OnFailure = v1alpha1.FailurePause
	x.copying = failCopy
	x.run(100)
	x.expectStatus(paused, v1alpha1.ReasonTransferAborted, "the transfer of PVC data-db-1 to west was aborted: the target is full")
	if strings.Contains(x.m.Status.Message, "undoing") {
		t.Errorf("the message repeats a step that has ended: %s", x.m.Status.Message)
	}

	x.copying = finishCopy
	x.edit(func(*v1alpha1.MigrationSpec) {})
	x.until(completed)
	x.expect("1>west Aborted, 1>west, 0>west")
}

type excludedPeer string

func (e excludedPeer) Excluded(peer string) string {
	if peer == string(e) {
		return "the namespace excludes " + peer
	}
	return ""
}

func (excludedPeer) KeptAtHome(*corev1.PodSpec) string { return "" }

func TestTransfers_UncommittedAreAborted(t *testing.T) {
	for name, change := range map[string]func(*statefulFixture){
		"a rollback":            func(x *statefulFixture) { x.rollBack("") },
		"a newer Migration":     func(x *statefulFixture) { x.view.TakenOver = "Migration other is newer" },
		"a deleted workload":    func(x *statefulFixture) { x.deleted = true },
		"a data residency rule": func(x *statefulFixture) { x.view.Residency = excludedPeer("west") },
		"un-peering":            func(x *statefulFixture) { x.view.Unpeered = []string{"west"} },
	} {
		t.Run(name, func(t *testing.T) {
			x := newStatefulFixture(t, 1, 0)
			x.copying = stallCopy
			x.run(10)
			change(x)
			x.tick()
			if x.m.Status.Phase == rolledBack {
				t.Error("rolled back while the transfer may still commit")
			}

			x.run(60)
			x.expect("0>west Aborted")
		})
	}
}

// failAfterTransfer fails the gate once the only volume is in west.
func failAfterTransfer(t *testing.T) *statefulFixture {
	x := newStatefulFixture(t, 1, 0)
	x.m.Spec.Volumes.RollbackMethod = v1alpha1.TransferDiscardWrites
	x.until(v1alpha1.MigrationGating)
	x.view.Gate = GateView{State: GateFails, Why: "no"}
	x.until(rollingBack)
	return x
}

func TestTransfers_OnFailureOnlyCopies(t *testing.T) {
	x := failAfterTransfer(t)
	x.away = true
	x.run(3600)
	x.expectStatus(rollingBack, v1alpha1.ReasonPeerUnavailable, "west has the current data of PVC data-db-0, and is not Ready")
	x.expect("0>west")
	x.away = false
	x.until(rolledBack)
	x.expect("0>west, 0>home")
}

func TestTransfers_UnpeeringWaitsForTheUser(t *testing.T) {
	x := newStatefulFixture(t, 2, 0, 50, 100)
	x.until(v1alpha1.MigrationGating)
	x.view.Unpeered = []string{"west"}
	x.run(100)
	x.expectStatus(rollingBack, v1alpha1.ReasonPeerUnavailable, "which is being unpeered")
	x.rollBack("")
	x.until(rolledBack)
	x.expect("1>west, 1>home")
}

func TestTransfers_AbortedRollbackWaitsForASpecChange(t *testing.T) {
	x := failAfterTransfer(t)
	x.copying = failCopy
	x.run(3600)
	x.expectStatus(rollingBack, v1alpha1.ReasonTransferAborted, "to home was aborted: the target is full")
	x.copying = finishCopy
	x.edit(func(*v1alpha1.MigrationSpec) {})
	x.until(rolledBack)
	x.expect("0>west, 0>home Aborted, 0>home")
}

// copyingBack returns a rollback whose only transfer does not end.
func copyingBack(t *testing.T, method v1alpha1.TransferMethod, release bool) *statefulFixture {
	x := newStatefulFixture(t, 1, 0)
	x.m.Spec.Volumes.Release = release
	x.until(completed)
	x.run(2)
	x.copying = stallCopy
	x.rollBack(method)
	x.run(10)
	return x
}

func TestTransfers_RollbackMethod(t *testing.T) {
	t.Run("changes while the peer is dead", func(t *testing.T) {
		x := copyingBack(t, "", false)
		x.away = true
		x.run(10)
		x.expectStatus(rollingBack, v1alpha1.ReasonPeerUnavailable,
			"spillway unpeer west --discard-volumes and then spillway migrate rollback --discard-writes")
		x.rollBack(v1alpha1.TransferDiscardWrites)
		x.until(rolledBack)
		x.expect("0>west, 0>home Aborted, 0>home DiscardWrites")
		if x.transfers[2].Spec.Reverts != x.transfers[0].Name {
			t.Errorf("reverts %q", x.transfers[2].Spec.Reverts)
		}
	})

	t.Run("is refused after a release, and the copy goes on", func(t *testing.T) {
		x := copyingBack(t, "", true)
		x.rollBack(v1alpha1.TransferOverwriteRetained)
		x.run(10)
		x.expectStatus(rollingBack, v1alpha1.ReasonTransferRefused, "were released: set rollbackMethod to Copy")
		x.expect("0>west Released, 0>home Copying")
	})

	t.Run("stops overwriting when it changes", func(t *testing.T) {
		x := copyingBack(t, v1alpha1.TransferOverwriteRetained, false)
		x.rollBack(v1alpha1.TransferCopy)
		x.run(10)
		x.expect("0>west, 0>home OverwriteRetained Aborted, 0>home Copying")
	})

	t.Run("copies a new ordinal", func(t *testing.T) {
		x := newStatefulFixture(t, 1, 0)
		x.until(completed)
		x.addPVC(1, "west")
		x.replicas = 2
		x.rollBack(v1alpha1.TransferDiscardWrites)
		x.until(rolledBack)
		x.expect("0>west, 1>home, 0>home DiscardWrites")
	})
}

func TestTransfers_RollbackWaitsForVolumesWithoutWorkload(t *testing.T) {
	x := newStatefulFixture(t, 1, 0)
	x.until(completed)
	x.deleted = true
	x.rollBack("")
	x.run(100)
	x.expectStatus(rollingBack, v1alpha1.ReasonTransferRefused, "the data of PVC data-db-0 is still in west")
	clear(x.pvcs)
	x.until(rolledBack)
}

func TestTransfers_Release(t *testing.T) {
	setRelease := func(x *statefulFixture, release bool) {
		x.edit(func(s *v1alpha1.MigrationSpec) { s.Volumes.Release = release })
		x.run(5)
	}
	t.Run("waits for the end, and does not apply to a later rollback", func(t *testing.T) {
		x := newStatefulFixture(t, 2, 0, 50, 100)
		setRelease(x, true)
		x.until(v1alpha1.MigrationGating)
		x.expect("1>west")
		x.until(completed)
		x.rollBack("")
		x.until(rolledBack)
		x.run(10)
		x.expect("1>west Released, 0>west Released, 1>home, 0>home")
		x.expectStatus(rolledBack, reasonRolledBack, "is ignored")
		setRelease(x, false)
		setRelease(x, true)
		x.expect("1>west Released, 0>west Released, 1>home Released, 0>home Released")
	})

	t.Run("is withdrawn by a rollback while it waits", func(t *testing.T) {
		x := newStatefulFixture(t, 1, 0)
		x.until(completed)
		x.broken = "west"
		setRelease(x, true)
		x.rollBack(v1alpha1.TransferDiscardWrites)
		x.tick()
		x.broken = ""
		x.until(rolledBack)
		x.expect("0>west, 0>home DiscardWrites")
	})
}

func TestTransfers_ReportsWhatStaysBehind(t *testing.T) {
	x := newStatefulFixture(t, 1, 0)
	x.until(completed)
	x.addPVC(1, placement.Home)
	x.replicas = 2
	x.run(10)
	x.expectStatus(completed, reasonCompleted, "the data of PVC data-db-1 is not in west, so pod db-1 runs at home")
	x.expect("0>west")
}

func TestTransfers_WaitWhileReplicasShareAPVC(t *testing.T) {
	x := newStatefulFixture(t, 2, 0)
	x.run(2)
	view := x.advance()
	view.Volumes.Mounts[x.m.Status.Workloads[0].WorkloadName] = Mounts{PVCs: []string{"common"}}
	if create, _ := Transfers(x.m, view, x.now); len(create) > 0 {
		t.Errorf("transfers %v", create[0].Spec.PVCs)
	}
}

func TestTransfers_StatusIsBounded(t *testing.T) {
	x := newStatefulFixture(t, 0, maxMirroredTransfers+5)
	x.until(completed)
	x.transfers[0].Status.Phase = v1alpha1.TransferSwitching
	x.transfers[0].Status.Message = strings.Repeat("x", 5000)
	x.advance()
	if got := x.m.Status.Transfers; len(got) != maxMirroredTransfers || got[0].Name != x.transfers[0].Name || len(got[0].Message) > 1000 {
		t.Errorf("%d transfers, first %s with a message of %d bytes", len(got), got[0].Name, len(got[0].Message))
	}
}

func (x *statefulFixture) injectFault(r *rand.Rand) {
	switch r.IntN(8) {
	case 0:
		x.away = !x.away
	case 1:
		x.broken = []string{"", "west"}[r.IntN(2)]
	case 2:
		x.copying = []func(*v1alpha1.VolumeTransfer) bool{finishCopy, stallCopy, failCopy}[r.IntN(3)]
	case 3:
		x.edit(func(s *v1alpha1.MigrationSpec) { s.Paused = !s.Paused })
	case 4:
		x.edit(func(s *v1alpha1.MigrationSpec) { s.Volumes.Release = !s.Volumes.Release })
	case 5:
		x.replicas = r.IntN(len(x.pvcs) + 1)
	case 6:
		x.view.Gate.State = []GateState{GateHolds, GateFails}[r.IntN(2)]
	case 7:
		if r.IntN(3) == 0 {
			x.rollBack(v1alpha1.TransferCopy)
		}
	}
}

// checkInvariants fails the test if the Migration has asked for something that may lose data, or has ended too early.
func (x *statefulFixture) checkInvariants(ended *bool) {
	x.t.Helper()
	phase := x.m.Status.Phase
	*ended = *ended || isFinal(phase)
	for _, t := range x.transfers {
		if t.Spec.Method != v1alpha1.TransferCopy || (t.Spec.Release && (!*ended || (t.Spec.To == placement.Home && phase != rolledBack))) ||
			(isFinal(phase) && t.Status.Phase.IsInProgress()) {
			x.t.Fatalf("%s with transfer %+v: %s", phase, t.Spec, x.history())
		}
	}

	place, final := map[v1alpha1.MigrationPhase]string{completed: "west", rolledBack: placement.Home}[phase]
	for name, v := range x.pvcs {
		if final && (v.Missing || v.Place != place) {
			x.t.Fatalf("%s with PVC %s in %q: %s", phase, name, v.Place, x.history())
		}
	}
}

// Under random faults, edits and crashes between the status and the transfers, a Migration ends with all volumes at one
// end, runs one transfer at a time, and never chooses a method that loses data.
func TestTransfers_WithFaults(t *testing.T) {
	outcomes := map[v1alpha1.MigrationPhase]int{}
	for seed := range uint64(300) {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			ended := false
			x := newStatefulFixture(t, 1+r.IntN(3), r.IntN(2), 50, 100)
			x.m.Spec.StepTimeout = &metav1.Duration{Duration: 20 * time.Second}
			x.m.Spec.Volumes.RollbackMethod = v1alpha1.TransferDiscardWrites
			x.m.Spec.OnFailure = []v1alpha1.FailureAction{v1alpha1.FailurePause, v1alpha1.FailureRollback}[r.IntN(2)]

			for range r.IntN(200) {
				if r.IntN(8) == 0 {
					x.injectFault(r)
				}
				view := x.advance()
				if r.IntN(4) > 0 {
					x.write(view)
				}
				x.checkInvariants(&ended)
				x.runTransfers()
			}

			x.away = false
			x.broken = ""
			x.copying = finishCopy
			x.view.Gate.State = GateHolds

			for i := 0; i < 3 || (i < 500 && !isFinal(x.m.Status.Phase)); i++ {
				if i%50 == 0 {
					x.edit(func(s *v1alpha1.MigrationSpec) { s.Paused = false })
				}
				x.tick()
				x.checkInvariants(&ended)
			}

			outcomes[x.m.Status.Phase]++
			if !slices.Contains([]v1alpha1.MigrationPhase{completed, rolledBack}, x.m.Status.Phase) {
				t.Errorf("it is %s: %s; transfers: %s", x.m.Status.Phase, x.m.Status.Message, x.history())
			}
		})
	}

	if outcomes[completed] < 50 || outcomes[rolledBack] < 50 {
		t.Errorf("outcomes = %v, want at least 50 of each", outcomes)
	}
}
