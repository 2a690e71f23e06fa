package migration

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func unschedulableTwin(message string) corev1.PodCondition {
	return corev1.PodCondition{Type: v1alpha1.PodConditionOffloaded, Reason: v1alpha1.ReasonTwinUnschedulable, Message: message}
}

func unschedulablePod(message string) corev1.PodCondition {
	return corev1.PodCondition{Type: corev1.PodScheduled, Reason: corev1.PodReasonUnschedulable, Message: message}
}

// newPendingFixture returns a Migration whose only transfer has just completed, and whose pod has a False condition.
func newPendingFixture(t *testing.T, condition corev1.PodCondition) *statefulFixture {
	x := newStatefulFixture(t, 1, 0)
	condition.Status = corev1.ConditionFalse
	x.broken = "west"
	x.whileBroken = func(pod *corev1.Pod) { pod.Status.Conditions = []corev1.PodCondition{condition} }

	for x.history() != "0>west" {
		x.tick()
	}

	return x
}

func TestTransfers_RollBackAPodThatHasLostItsReservation(t *testing.T) {
	full := unschedulableTwin("1 Insufficient memory")
	noQuota := corev1.PodCondition{Type: v1alpha1.PodConditionOffloaded, Reason: v1alpha1.ReasonTwinRefused}

	for name, row := range map[string]struct {
		condition corev1.PodCondition
		gibibytes int64
		grows     bool
		unused    bool
		want      time.Duration
	}{
		"a full node":                    {condition: full, want: time.Minute},
		"a full quota":                   {condition: noQuota, want: time.Minute},
		"a long way back":                {condition: full, gibibytes: 25, want: 205 * time.Second},
		"a way back above stepTimeout":   {condition: full, gibibytes: 1000, want: defaultStepTimeout},
		"a way back without a copy":      {condition: unschedulablePod("1 Insufficient cpu"), gibibytes: 25, unused: true, want: time.Minute},
		"an outage":                      {condition: unschedulablePod("1 node(s) had untolerated taint(s)"), want: defaultStepTimeout},
		"a pool that grows":              {condition: full, grows: true, want: defaultStepTimeout},
		"a pool at its limit":            {condition: unschedulableTwin("The autoscaler cannot add a node. "), grows: true, want: time.Minute},
		"a node that is starting":        {condition: unschedulableTwin("The autoscaler is adding a node. "), want: defaultStepTimeout},
		"a pod that is merely not Ready": {condition: corev1.PodCondition{Type: corev1.PodReady}, want: defaultStepTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			x := newPendingFixture(t, row.condition)
			x.transfers[0].Status.Progress = &v1alpha1.TransferProgress{TotalBytes: row.gibibytes << 30}
			x.pvcs["data-db-0"] = Volume{UID: "data-db-0", Place: "west", Unused: row.unused}
			x.view.Volumes.Nodes = []*corev1.Node{{ObjectMeta: metav1.ObjectMeta{Name: "spillway-west"}}}
			if row.grows {
				withPriority("", &v1alpha1.PoolGrowth{})(&Input{Nodes: x.view.Volumes.Nodes})
			}

			began := x.now
			x.until(v1alpha1.MigrationRollingBack)
			if waited := x.now.Sub(began); waited != row.want {
				t.Errorf("the pod has waited for %s, want %s", waited, row.want)
			}

			x.until(rolledBack)
		})
	}
}

func TestTransfers_OtherProgressDoesNotHideALostReservation(t *testing.T) {
	x := newPendingFixture(t, unschedulableTwin("1 Insufficient memory"))
	x.m.Spec.OnFailure = v1alpha1.FailurePause

	for range 70 {
		x.m.Status.ProgressTime = new(metav1.NewTime(x.now))
		x.tick()
	}
	x.expectStatus(v1alpha1.MigrationPaused, reasonStepFailed, "pod db-0 is down, because west has had no place for it")

	// A retry waits again.
	x.edit(func(*v1alpha1.MigrationSpec) {})
	x.run(30)
	x.broken = "none"
	x.until(completed)
	x.expect("0>west")
}

func TestTransfers_WaitForAPodWithoutAReservation(t *testing.T) {
	for name, change := range map[string]func(*statefulFixture){
		"the check is skipped": func(x *statefulFixture) {
			x.transfers[0].Spec.SkipChecks = []v1alpha1.TransferCheck{v1alpha1.TransferCheckReservation}
		},
		"a later pod": func(x *statefulFixture) {
			setCondition := x.whileBroken
			created := metav1.NewTime(x.now)
			x.whileBroken = func(pod *corev1.Pod) {
				setCondition(pod)
				pod.CreationTimestamp = created
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newPendingFixture(t, unschedulableTwin("1 Insufficient memory"))
			change(x)

			x.run(300)
			x.expectStatus(v1alpha1.MigrationMoving, reasonMoving, "")
		})
	}
}
