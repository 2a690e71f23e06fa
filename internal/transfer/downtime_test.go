package transfer

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func (w *world) beginFault(kind faultKind) { w.faults[kind] = &fault{end: w.now.Add(time.Hour)} }

func noDowntime(s *transferSpec) { s.MaxDowntime = &metav1.Duration{Duration: time.Millisecond} }

func (w *world) expectRunning(pod *corev1.Pod) {
	w.t.Helper()
	if now := w.pods.get(pod.Name); !isLive(now) || now.UID != pod.UID {
		w.fail("the pod was stopped")
	}
}

func TestPlan_DoesNotStopAPodThatHasLostItsPlace(t *testing.T) {
	for _, s := range []shape{{}, {offline: true}, {exclusive: true}} {
		w := newWorld(t, 1, s)
		pod := w.pods.get("db-0")
		name := w.begin(copyMethod, paused)
		w.runTo(name, v1alpha1.TransferCopying)
		w.beginFault(destinationFull)
		w.run(10)
		w.transfers.update(name, func(t *simTransfer) { t.Spec.Paused = false })
		w.run(600)
		w.expect(name, v1alpha1.TransferCopying, v1alpha1.ReasonTransferMoversNotReady, "")
		w.expectRunning(pod)
		w.transfers.update(name, func(t *simTransfer) {
			t.Spec.SkipChecks = []v1alpha1.TransferCheck{v1alpha1.TransferCheckReservation}
		})
		w.runTo(name, v1alpha1.TransferCompleted)
	}
}

func TestPlan_GoesHomeWithoutAReservation(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.move(copyMethod)
	w.beginFault(destinationFull)
	if s := w.status(w.move(copyMethod)); s.Phase != v1alpha1.TransferCompleted || !s.Unreserved {
		w.fail("the way back is %+v", s)
	}
}

func TestPlan_KeepsTheHolderUntilThePodStarts(t *testing.T) {
	w := newWorld(t, 1, shape{})
	name := w.begin(copyMethod, paused)
	w.runUntil("the holder runs", func() bool { return w.containerOf(w.pods.get(name+"-holder")) != nil })
	old := w.pods.get("db-0").UID
	w.transfers.update(name, func(t *simTransfer) { t.Spec.Paused = false })
	w.runUntil("the holder is deleted", func() bool { return !isLive(w.pods.get(name + "-holder")) })
	if pod := w.pods.get("db-0"); !hasStarted(pod) || pod.UID == old {
		w.fail("the next pod has not started")
	}
}

func TestPlan_FetchesAPodThatIsNotReady(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.move(copyMethod)
	w.pods.update("db-0", func(pod *corev1.Pod) { pod.Status.Conditions = nil }) // the pod is not Ready, but goes on writing
	w.beginFault(budgetExhausted)
	w.expect(w.move(copyMethod, noDowntime), v1alpha1.TransferCompleted, "", "")
}

func TestPlan_KeepsTheLimitForAPodThatRestarts(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.move(copyMethod)
	name := w.begin(copyMethod, paused)
	w.runTo(name, v1alpha1.TransferCopying)
	w.pods.update("db-0", func(pod *corev1.Pod) {
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, LastTransitionTime: metav1.NewTime(w.now)}}
	})
	w.run(60)
	if w.status(name).PodDown {
		w.fail("a restart lifts maxDowntime")
	}

	w.run(300)
	if !w.status(name).PodDown {
		w.fail("maxDowntime protects a pod that has been down for longer")
	}
}

func TestPlan_SurvivesRestartsOfThePod(t *testing.T) {
	w := newWorld(t, 1, shape{})
	name := w.begin(copyMethod, paused)
	w.runTo(name, v1alpha1.TransferCopying)
	for range 6 {
		pod := w.pods.get("db-0")
		w.deletePod(pod)
		w.downUntil = w.now.Add(20 * time.Second) // no pass sees the pod terminate
		w.runUntil("the pod is replaced", func() bool { return isReady(w.pods.get("db-0")) && !w.now.Before(w.downUntil) })
		w.run(5)
		if pods := w.status(name).Pods; len(pods) != 1 || pods[0].GoneTime != nil || pods[0].UID == pod.UID {
			w.fail("the transfer waits for %+v", pods)
		}
	}
}

func TestPlan_CountsTheWaitForAForceDeletedPodAsProgress(t *testing.T) {
	w := newWorld(t, 1, shape{})
	name := w.begin(copyMethod, paused)
	w.runTo(name, v1alpha1.TransferCopying)
	w.pods.delete("db-0", 0)
	w.transfers.update(name, func(t *simTransfer) { t.Spec.Paused = false })
	w.run(80)
	w.expect(name, v1alpha1.TransferCopying, v1alpha1.ReasonTransferPodNotStopped, "force-deleted")
	if idle := w.now.Sub(w.status(name).ProgressTime.Time); idle > 15*time.Second {
		w.fail("%s count towards stepTimeout", idle)
	}
}

func TestPlan_CopiesOfflineForADriverThatMountsOnce(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.changePV(func(pv *simPV) { pv.Spec.CSI.Driver = "linstor.csi.linbit.com" })
	name := w.begin(copyMethod)
	w.offline = true // from now on only checks the mounts
	w.settle()
	w.expect(name, v1alpha1.TransferCompleted, "", "")
}

func TestPlan_DoesNotStopAPodForAnOfflineCopyThatCouldOverrun(t *testing.T) {
	for title, s := range map[string]shape{"offlineCopy": {offline: true}, "ReadWriteOncePod": {exclusive: true}} {
		t.Run(title, func(t *testing.T) {
			w := newWorld(t, 1, s)
			w.changePV(func(pv *simPV) { pv.Spec.Capacity[corev1.ResourceStorage] = resource.MustParse("100Gi") })
			pod := w.pods.get("db-0")

			name := w.begin(copyMethod)
			w.run(120)
			w.expect(name, v1alpha1.TransferCopying, v1alpha1.ReasonTransferDowntimeTooLong, "raise it to at least 13m40s")
			w.expectRunning(pod)

			advised := &metav1.Duration{Duration: 13*time.Minute + 40*time.Second}
			w.transfers.update(name, func(t *simTransfer) { t.Spec.MaxDowntime = advised })
			w.runTo(name, v1alpha1.TransferCompleted)
		})
	}
}

func TestPlan_FetchesAPodThatIsNotReadyWithAnOfflineCopy(t *testing.T) {
	w := newWorld(t, 1, shape{offline: true})
	w.move(copyMethod)
	w.pods.update("db-0", func(pod *corev1.Pod) { pod.Status.Conditions = nil })

	w.expect(w.move(copyMethod, noDowntime), v1alpha1.TransferCompleted, "", "")
}

func TestPlan_ObservesBeforeItReliesOnSkipping(t *testing.T) {
	w := newWorld(t, 1, shape{skips: true})
	name := w.begin(copyMethod, paused)
	w.runTo(name, v1alpha1.TransferCopying)
	transfer := w.transfers.get(name).DeepCopy()
	transfer.Spec.Paused = false

	for _, row := range []struct {
		gibibytes, changed int64
		observed           time.Duration
		want               string
	}{
		{1, 0, time.Minute, "stopping the pod"}, // reading everything would fit too
		{100, 0, time.Minute, "observing"},
		{100, 1, 10 * time.Minute, "stopping the pod"},
		{100, 99, 10 * time.Minute, "the final copy would take about 16m"},
	} {
		w.sessions[transfer.UID].status.Finished = []mover.Round{{Duration: time.Second, Skips: mover.Skips{
			Bytes: row.gibibytes << 30, ChangedBytes: row.changed << 30, BytesPerSecond: 100 << 20, Observed: row.observed,
		}}}
		w.sessions[transfer.UID].read = nil // so that no round ends during the pass
		if got := w.plan(transfer).Object.(*simTransfer).Status.Message; !strings.Contains(got, row.want) {
			t.Errorf("%+v: %s", row, got)
		}
	}
}

func TestPlan_KeepsADiskThatFailsTheAudit(t *testing.T) {
	w := newWorld(t, 1, shape{skips: true})
	source := w.volumes[0].current
	name := w.move(copyMethod)
	source.writes++ // a write that the final round has missed
	w.transfers.update(name, func(t *simTransfer) { t.Spec.Release = true })
	w.run(100)
	w.expect(name, v1alpha1.TransferCompleted, v1alpha1.ReasonTransferAuditFailed, "--skip-checks=Audit")
	w.transfers.update(name, func(t *simTransfer) { t.Spec.SkipChecks = []v1alpha1.TransferCheck{v1alpha1.TransferCheckAudit} })
	w.cleanUp()
}

func TestPlan_GivesUpTheAuditForAWayBack(t *testing.T) {
	w := newWorld(t, 1, shape{skips: true})
	name := w.move(copyMethod)
	w.beginFault(auditHangs)
	w.requestRelease(name)
	w.runUntil("the auditor runs", func() bool { return w.containerOf(w.pods.get(name+"-auditor")) != nil })
	w.expect(w.move(discard), v1alpha1.TransferCompleted, "", "")
	w.cleanUp()
}
