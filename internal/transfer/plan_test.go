package transfer

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

type transferSpec = v1alpha1.VolumeTransferSpec

func (w *world) changePVC(change func(*simPVC)) { w.pvcs.update(w.pvcNames[0], change) }
func (w *world) changePV(change func(*simPV))   { w.pvs.update(w.volumes[0].pv, change) }

func (w *world) expect(name string, phase v1alpha1.TransferPhase, reason, text string) {
	w.t.Helper()
	if s := w.status(name); s.Phase != phase || s.Reason != reason || !strings.Contains(s.Message, text) {
		w.fail("%s is %s, %s: %q; want %s, %s: %q", name, s.Phase, s.Reason, s.Message, phase, reason, text)
	}
}

func (w *world) runTo(name string, phase v1alpha1.TransferPhase) {
	w.t.Helper()
	w.runUntil(name+" is "+string(phase), func() bool { return w.status(name).Phase == phase })
}

func paused(s *transferSpec) { s.Paused = true }

// A refused transfer writes nothing but its own object.
func TestPlan_Refuses(t *testing.T) {
	const (
		unsupported = v1alpha1.ReasonTransferUnsupported
		shared      = v1alpha1.ReasonTransferPVCShared
	)
	pvc := func(f func(*simPVC)) func(*world, *transferSpec) {
		return func(w *world, _ *transferSpec) { w.changePVC(f) }
	}
	pv := func(f func(*simPV)) func(*world, *transferSpec) {
		return func(w *world, _ *transferSpec) { w.changePV(f) }
	}
	for name, row := range map[string]struct {
		change       func(*world, *transferSpec)
		reason, text string
	}{
		"ReadWriteMany": {pvc(func(c *simPVC) { c.Spec.AccessModes[0] = corev1.ReadWriteMany }), unsupported, "ReadWriteMany"},
		"block mode":    {pvc(func(c *simPVC) { c.Spec.VolumeMode = new(corev1.PersistentVolumeBlock) }), unsupported, "volumeMode Block"},
		"a PVC of a pod": {pvc(func(c *simPVC) { c.OwnerReferences = []metav1.OwnerReference{{Kind: "Pod"}} }),
			unsupported, "belongs to a pod"},
		"a static volume": {pv(func(v *simPV) { v.Annotations = nil }), unsupported, "no provisioner"},
		"a backing PVC":   {pv(func(v *simPV) { v.Labels = map[string]string{v1alpha1.LabelPeer: ""} }), unsupported, "backing PVC"},
		"a wrong source": {func(_ *world, s *transferSpec) {
			s.From = simPeer
			s.To = ""
		}, unsupported, "at home, not in peer west"},
		"a missing class": {func(w *world, _ *transferSpec) { w.classes = w.classes[1:] }, unsupported, "no StorageClass"},
		"no workload":     {func(w *world, _ *transferSpec) { w.workload = nil }, unsupported, "does not exist"},
		"another UID":     {func(_ *world, s *transferSpec) { s.PVCs[0].UID = "other" }, v1alpha1.ReasonTransferPVCDeleted, "was deleted"},
		"a residency rule": {func(w *world, _ *transferSpec) { w.peer.Refusal = "not in the EU" },
			v1alpha1.ReasonTransferPeerRefused, "not in the EU"},
		"two replicas":   {func(w *world, _ *transferSpec) { w.scale(2) }, shared, "2 replicas"},
		"a PVC left out": {func(_ *world, s *transferSpec) { s.PVCs = s.PVCs[:1] }, shared, "also mounts PVC wal-db-0"},
		"a second pod": {func(w *world, _ *transferSpec) {
			_ = w.pods.create(newSimPod("db-b", w.workload.Template.Labels, w.pvcNames))
		},
			shared, "both mount"},
		"a stranger that poses as a mover": {func(w *world, _ *transferSpec) {
			_ = w.pods.create(newSimPod("backup", map[string]string{v1alpha1.LabelVolumeTransfer: "t"}, w.pvcNames))
		}, shared, "pod backup"},
		"a revert of nothing": {func(_ *world, s *transferSpec) {
			s.Method = discard
			s.Reverts = "gone"
		},
			v1alpha1.ReasonTransferNotRevertible, "does not exist"},
		"a transfer in progress": {func(w *world, _ *transferSpec) { w.runTo(w.begin(copyMethod, paused), v1alpha1.TransferCopying) },
			v1alpha1.ReasonTransferConflict, "in progress"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1, shape{deployment: true, twoPVCs: true})
			spec := transferSpec{Namespace: simNamespace, To: simPeer, Method: copyMethod, PVCs: []v1alpha1.TransferPVC{
				{Name: w.pvcNames[0], UID: w.volumes[0].uid}, {Name: w.pvcNames[1], UID: w.volumes[1].uid},
			}}
			row.change(w, &spec)
			w.createTransfer("t", spec)

			for step := w.plan(w.transfers.get("t")); step.Kind != Wait; step = w.plan(w.transfers.get("t")) {
				if _, own := step.Object.(*simTransfer); !own || w.write(step) != nil {
					w.fail("it does %s %s", step.Kind, step.Object.GetName())
				}
			}
			w.expect("t", v1alpha1.TransferAborted, row.reason, row.text)
		})
	}
}

func TestPlan_RefusesToDiscardWritesAfterAnOverwriteHasBegun(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.move(copyMethod)
	name := w.begin(overwrite, paused)
	w.runTo(name, v1alpha1.TransferCopying)
	w.transfers.delete(name, 0)
	w.settle()
	w.expect(w.move(discard), v1alpha1.TransferAborted, v1alpha1.ReasonTransferNotRevertible, "has begun to overwrite")
	w.expect(w.move(overwrite), v1alpha1.TransferCompleted, "", "retained in peer west")
	w.cleanUp()
}

func TestPlan_DiscardsWritesAfterAnOverwriteThatNeverStarted(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.move(copyMethod)
	w.faults[moversRestart] = &fault{end: w.now.Add(time.Hour)}
	name := w.begin(overwrite)
	w.run(40)
	w.transfers.delete(name, 0)
	w.settle()
	w.expect(w.move(discard), v1alpha1.TransferCompleted, "", "retained in peer west")
}

func TestPlan_RefusesToEraseAnExistingVolume(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.move(copyMethod)
	name := w.begin(copyMethod)
	w.runTo(name, v1alpha1.TransferPreparing)
	target := w.status(name).Volumes[0].TargetPVC
	w.runUntil("the target PVC exists", func() bool { return w.pvcs.get(target) != nil })

	// An administrator is recovering this volume, and has removed its claimRef.
	existing := newSimPV("pvc-"+string(w.pvcs.get(target).UID), "recovered", w.pvcs.get(target))
	existing.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	w.disks["recovered"] = &disk{name: "recovered"}
	if err := w.pvs.create(existing); err != nil {
		t.Fatal(err)
	}

	w.pvs.update(existing.Name, func(pv *simPV) { pv.CreationTimestamp = metav1.NewTime(w.now.Add(-time.Hour)) })
	w.runTo(name, v1alpha1.TransferAborted)
	w.run(20)
	w.expect(name, v1alpha1.TransferAborted, v1alpha1.ReasonTransferUnsupported, "would erase")
	if got := w.disks["recovered"]; !reflect.DeepEqual(got, &disk{name: "recovered"}) {
		t.Errorf("the disk is now %+v", got)
	}
}

func TestPlan_RefusesToDiscardSeveralTransfers(t *testing.T) {
	w := newWorld(t, 1, shape{})
	oldest := w.move(copyMethod)
	w.move(copyMethod)
	w.move(copyMethod)
	name := w.move(discard, func(s *transferSpec) { s.Reverts = oldest })
	w.expect(name, v1alpha1.TransferAborted, v1alpha1.ReasonTransferNotRevertible, "has moved again")
}

func TestPlan_ReportsNoLossWhileALaterTransferSwitches(t *testing.T) {
	w := newWorld(t, 1, shape{})
	oldest := w.move(copyMethod)
	back := w.begin(copyMethod)
	w.runUntil("the volume is back", func() bool {
		w.expect(oldest, v1alpha1.TransferCompleted, "", "retained at home")
		return w.status(back).Phase == v1alpha1.TransferCompleted
	})
}

func TestPlan_ForgetsADiskThatIsBackInUse(t *testing.T) {
	w := newWorld(t, 1, shape{})
	name := w.move(copyMethod)
	w.move(discard)
	w.run(5)
	w.expect(name, v1alpha1.TransferCompleted, "", "no disk is retained")
}

// Each case releases the oldest transfer of a chain.
func TestPlan_HoldsBackTheRelease(t *testing.T) {
	notReady := func(w *world) { w.pods.update("db-0", func(pod *corev1.Pod) { pod.Status.Conditions = nil }) }
	twinReplaced := func(w *world) { w.volumes[0].current.twinUID = "restored" }
	for name, row := range map[string]struct {
		transfers int
		change    func(*world)
		reason    string
	}{
		"the pod is not Ready":                    {1, notReady, v1alpha1.ReasonTransferPodNotReady},
		"the pod is not Ready after the way back": {2, notReady, v1alpha1.ReasonTransferPodNotReady},
		"the twin is another":                     {1, twinReplaced, v1alpha1.ReasonTransferTargetLost},
		"the twin of a later transfer is another": {3, twinReplaced, v1alpha1.ReasonTransferTargetLost},
		"the StatefulSet goes on with a new PVC": {1, func(w *world) {
			w.deleteUserData(false)
			w.run(30)
		},
			v1alpha1.ReasonTransferPVCDeleted},
		"the same after the peer's copy was given up": {1, func(w *world) {
			w.unpeer()
			w.run(30)
			w.deleteUserData(false)
			w.run(30)
		}, v1alpha1.ReasonTransferPVCDeleted},
		"a later transfer is in progress": {1, func(w *world) { w.begin(overwrite, paused) }, v1alpha1.ReasonTransferConflict},
		"the peer is silent": {1, func(w *world) { w.faults[peerSilent] = &fault{end: w.now.Add(time.Hour)} },
			v1alpha1.ReasonTransferPeerUnreachable},
		"the PVC has a volume that no transfer made": {2, func(w *world) { w.changePV(func(pv *simPV) { pv.Annotations = nil }) },
			v1alpha1.ReasonTransferForeignVolume},
		"the pod is missing": {1, func(w *world) {
			w.deletePod(w.pods.get("db-0"))
			w.namespaceDeleted = true // nothing can be created
		}, v1alpha1.ReasonTransferPodNotReady},
		"somebody has copied the retained volume": {1, func(w *world) {
			pv := w.pvs.get(w.status(w.latest).Volumes[0].RetainedVolume).DeepCopy()
			pv.Name = "rescued"
			pv.Spec.ClaimRef = claimRef("other", "data", "")
			_ = w.pvs.create(pv)
		}, v1alpha1.ReasonTransferForeignVolume},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1, shape{})
			oldest := w.move(copyMethod)
			for range row.transfers - 1 {
				w.move(copyMethod)
			}
			row.change(w)
			w.transfers.update(oldest, func(t *simTransfer) { t.Spec.Release = true })
			w.run(40)
			w.expect(oldest, v1alpha1.TransferCompleted, row.reason, "")
		})
	}
}

func TestPlan_KeepsADeletedTransferUntilItIsReleased(t *testing.T) {
	w := newWorld(t, 1, shape{})
	name := w.move(copyMethod)
	w.transfers.delete(name, 0)
	w.run(20)
	w.expect(name, v1alpha1.TransferCompleted, "", "retained at home")
	w.cleanUp()
}

func TestPlan_KeepsDisksWhosePolicyWasRetain(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.changePV(func(pv *simPV) { pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain })
	for _, name := range []string{w.move(copyMethod), w.move(copyMethod)} {
		w.requestRelease(name)
	}
	w.runUntil("both are gone", func() bool { return len(w.transfers.objects) == 0 })
	if pvs := w.pvs.list(); len(w.disks) != 3 || slices.ContainsFunc(pvs, func(pv *simPV) bool { return !isRetain(pv) }) {
		w.fail("%d disks are left, and the volumes %v", len(w.disks), pvs)
	}
}

func TestPlan_AbortsAFinalRoundThatOverruns(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.faults[finalRoundHangs] = &fault{end: w.now.Add(time.Hour)}
	name := w.move(copyMethod, func(s *transferSpec) { s.MaxDowntime = &metav1.Duration{Duration: time.Minute} })
	w.expect(name, v1alpha1.TransferAborted, v1alpha1.ReasonTransferOverran, "1m0s (copying the last changes)")
}

func TestPlan_WaitsForAShortDowntime(t *testing.T) {
	w := newWorld(t, 1, shape{})
	name := w.begin(copyMethod, func(s *transferSpec) { s.MaxDowntime = &metav1.Duration{Duration: time.Millisecond} })
	w.run(60)
	before := w.status(name).ProgressTime
	w.sessions[w.transfers.get(name).UID].status.Current.Number++
	w.run(60)
	w.expect(name, v1alpha1.TransferCopying, v1alpha1.ReasonTransferDowntimeTooLong, "about 1s")
	if !before.Equal(w.status(name).ProgressTime) {
		t.Error("a round that only repeats counts as progress")
	}

	w.transfers.update(name, func(t *simTransfer) {
		t.Spec.MaxDowntime = nil
		t.Spec.Paused = true
	})
	w.run(60)
	w.expect(name, v1alpha1.TransferCopying, v1alpha1.ReasonTransferPaused, "")
	w.transfers.update(name, func(t *simTransfer) { t.Spec.Paused = false })
	w.runTo(name, v1alpha1.TransferCompleted)
}

func TestPlan_AdvisesToUnpeerOnlyWhenStuck(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.move(copyMethod)
	w.faults[peerDies] = &fault{end: w.now.Add(24 * time.Hour)}
	name := w.begin(discard)
	w.runUntil("it waits for the pod", func() bool { return w.status(name).Reason == v1alpha1.ReasonTransferPodNotStopped })
	advises := func() bool { return strings.Contains(w.status(name).Message, "--discard-volumes") }
	if advises() {
		w.fail("an ordinary wait advises to discard volumes: %s", w.status(name).Message)
	}
	w.runUntil("it advises to unpeer", advises)
}

// slowAttacher is the finalizer of a detach that never ends.
const slowAttacher = finalizerAttacher + "-slow"

func TestPlan_SaysThatItWaitsForTheDetach(t *testing.T) {
	w := newWorld(t, 1, shape{})
	name := w.begin(copyMethod)
	w.runTo(name, v1alpha1.TransferSwitching)
	w.changePV(func(pv *simPV) { pv.Finalizers = append(pv.Finalizers, slowAttacher) })
	w.run(20)
	w.expect(name, v1alpha1.TransferSwitching, "", "to be detached")
	w.attachments = []*storagev1.VolumeAttachment{{
		Spec:   storagev1.VolumeAttachmentSpec{NodeName: homeNode, Source: storagev1.VolumeAttachmentSource{PersistentVolumeName: &w.volumes[0].pv}},
		Status: storagev1.VolumeAttachmentStatus{DetachError: &storagev1.VolumeError{Message: "the array is offline"}},
	}}
	w.run(20)
	w.expect(name, v1alpha1.TransferSwitching, v1alpha1.ReasonTransferNotDetached, "from node home: the array is offline")
	if w.containerOf(w.pods.get(name+"-receiver")) == nil {
		w.fail("the pod's place was given up")
	}
}

func TestPlan_HoldsThePodUntilTheTargetIsDetached(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.move(copyMethod)
	name := w.begin(copyMethod)
	w.runTo(name, v1alpha1.TransferCopying)
	w.pvs.update(w.status(name).Volumes[0].TargetVolume, func(pv *simPV) { pv.Finalizers = append(pv.Finalizers, slowAttacher) })
	w.runUntil("it waits for the detach", func() bool { return strings.Contains(w.status(name).Message, "to be detached") })
	if !w.isHeld() {
		w.fail("the pod can take over the attachment of the receiver")
	}

	w.runUntil("the pod runs although the detach hangs", func() bool {
		return w.status(name).Phase == v1alpha1.TransferCompleted && w.isServing()
	})
}

func TestPlan_EvictsAPendingPodThatIsSteeredToTheSource(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.move(copyMethod)
	w.unpeer()
	w.runUntil("a successor is pending", func() bool { return w.pods.get("db-0") != nil })
	pending := w.pods.get("db-0").UID
	w.move(discard)
	if w.pods.get("db-0").UID == pending {
		w.fail("the pod was not replaced")
	}
}

func TestPlan_TargetPVC(t *testing.T) {
	w := newWorld(t, 1, shape{})
	target := func(change func(*transferSpec)) *simPVC {
		name := w.begin(copyMethod, change)
		w.runTo(name, v1alpha1.TransferCopying)
		defer w.settle()
		return w.pvcs.get(w.status(name).Volumes[0].TargetPVC)
	}

	w.changePVC(func(pvc *simPVC) { pvc.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse("3Gi") })
	there := target(func(s *transferSpec) { s.PVCs[0].StorageClassName = "fast" })
	if volumes.ClassOf(there) != "spillway" || there.Annotations[v1alpha1.KeyRemoteClass] != "fast" ||
		there.Spec.Resources.Requests.Storage().String() != "3Gi" {
		t.Errorf("towards the peer: %v, want 3Gi of the remote class fast", there)
	}

	w.classes[0].Parameters = map[string]string{v1alpha1.KeyLocalClass: "standard"}
	defer func() {
		larger := target(func(s *transferSpec) { s.PVCs[0].Size = new(resource.MustParse("5Gi")) })
		if size := larger.Spec.Resources.Requests.Storage().String(); size != "5Gi" {
			t.Errorf("the target has %s, want 5Gi", size)
		}
	}()

	if back := target(func(s *transferSpec) { s.PVCs[0].StorageClassName = "spillway" }); volumes.ClassOf(back) != "standard" {
		t.Errorf("towards home: class %s, want the local class of spillway", volumes.ClassOf(back))
	}
}

func TestPlan_DeletesAFinishedTransferThatNobodyNeeds(t *testing.T) {
	ofMigration := map[string]string{v1alpha1.LabelMigration: "1"}
	for name, row := range map[string]struct {
		phase  v1alpha1.TransferPhase
		labels map[string]string
		gone   bool
		want   Kind
	}{
		"released, and the Migration exists":  {v1alpha1.TransferReleased, ofMigration, false, Wait},
		"released, and the Migration is gone": {v1alpha1.TransferReleased, ofMigration, true, Delete},
		"aborted, and the Migration is gone":  {v1alpha1.TransferAborted, ofMigration, true, Delete},
		"aborted, and created by hand":        {v1alpha1.TransferAborted, nil, true, Wait},
	} {
		t.Run(name, func(t *testing.T) {
			transfer := &simTransfer{ObjectMeta: metav1.ObjectMeta{Labels: row.labels}}
			transfer.Status.Phase = row.phase
			if got := Plan(transfer, &Facts{MigrationGone: row.gone}).Kind; got != row.want {
				t.Errorf("%s: %s, want %s", name, got, row.want)
			}
		})
	}
}

func TestPlanError(t *testing.T) {
	transfer := &simTransfer{}
	err := errors.New(strings.Repeat("é", 1000))
	step := PlanError(transfer, err)
	transfer = step.Object.(*simTransfer)
	if s := transfer.Status; step.Optional || s.Reason != v1alpha1.ReasonTransferRequestFailed || len(s.Message) > maxMessageBytes+6 {
		t.Errorf("the first error gives %+v", s)
	}
	if step := PlanError(transfer, err); step.Kind != Wait {
		t.Errorf("the same error gives %s", step.Kind)
	}
}

func TestPredict(t *testing.T) {
	round := func(seconds float64, sentPercent int64) mover.Round {
		return mover.Round{Duration: time.Duration(seconds * float64(time.Second)), TotalBytes: 100, SentBytes: sentPercent}
	}
	for name, row := range map[string]struct {
		rounds    []mover.Round
		seconds   int64
		converged bool
	}{
		"no round yet":                     {nil, 0, false},
		"a first round predicts nothing":   {[]mover.Round{round(100, 100)}, 0, false},
		"a short first round is enough":    {[]mover.Round{round(0.5, 100)}, 1, true},
		"rounds are still getting shorter": {[]mover.Round{round(100, 100), round(40, 30)}, 40, false},
		"a round is hardly shorter":        {[]mover.Round{round(40, 30), round(35, 25)}, 35, true},
		"no file is settled yet":           {[]mover.Round{{Duration: time.Minute, Skips: mover.Skips{Settling: true}}}, 0, false},
		"a file that changed earlier is read again": {[]mover.Round{{Duration: 2 * time.Second,
			Skips: mover.Skips{Bytes: 900 << 20, ChangedBytes: 300 << 20, BytesPerSecond: 10 << 20}}}, 32, true},
		"a round only reads": {[]mover.Round{round(100, 100), round(20, 1)}, 20, true},
	} {
		t.Run(name, func(t *testing.T) {
			if predicted, converged := predict(row.rounds); seconds(predicted) != row.seconds || converged != row.converged {
				t.Errorf("%s: %s, %t, want %d s, %t", name, predicted, converged, row.seconds, row.converged)
			}
		})
	}
}
