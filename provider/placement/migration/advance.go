package migration

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

const (
	// defaultSoak is the default of spec.gate.soak.
	defaultSoak = 10 * time.Second
	// defaultStepTimeout is the default of spec.stepTimeout.
	defaultStepTimeout = 10 * time.Minute
	// propagationDelay is the time from the start of a step, truncated to seconds, to its first move. It lets the
	// webhook see the new share, and API servers see the webhook's configuration. A replacement placed by the old share
	// would have to move again.
	propagationDelay = 2 * time.Second
)

// Reasons of a Migration's conditions.
const (
	reasonPending     = "Pending"
	reasonMoving      = "Moving"
	reasonSoaking     = "Soaking"
	reasonPaused      = "Paused"     // by spec.paused
	reasonStepFailed  = "StepFailed" // pods were not Ready in time
	reasonGateFailed  = "GateFailed"
	reasonTakenOver   = "TakenOver" // by a newer Migration
	reasonAsked       = "Asked"     // spec.rollback
	reasonRollingBack = "RollingBack"
	reasonRolledBack  = "RolledBack"
	reasonRefused     = "Refused"
	reasonCompleted   = "Completed"
	reasonHolds       = "Holds"
	reasonNoPods      = "NoPods"            // the workloads have no pods
	reasonNoNetwork   = "NoNetwork"         // a pod in a peer has no path to home
	reasonUnpeered    = "Unpeered"          // the destination is no longer a peer
	reasonNotAllowed  = "OffloadNotAllowed" // a data residency rule forbids the pods' next place
)

// View is the observed state that Advance needs for one Migration.
type View struct {
	// Verdict is the result of Check, plus refusals for unreachable gates. It is nil while unknown, and is read only
	// before the Migration starts.
	Verdict *Verdict
	// Workloads are the workloads in the status that exist, with their pods.
	Workloads []placement.Workload
	// Gate is the result of the gate's checks. A success counts only after the soak time, a failure immediately.
	Gate GateView
	// Restarted is true if the gate has not been running for this soak period, which then restarts.
	Restarted bool
	// Budget is true if a PodDisruptionBudget refused the last eviction.
	Budget bool
	// Stays explains why one of the pods cannot be moved, if any cannot.
	Stays string
	// TakenOver is a message that names a newer Migration of the same workloads, if there is one.
	TakenOver string
	// Unpeered lists, sorted, the Migration's peers that this cluster no longer borrows from.
	Unpeered []string
	// Residency are the data residency rules of the namespace. May be nil.
	Residency Residency
	// PodVolumes returns where a pod's PVCs allow it to run. May be nil.
	PodVolumes PodVolumes
	// Volumes is read only with spec.volumes.
	Volumes VolumeView
}

// GateState is the result of a gate.
type GateState string

// The results of a gate.
const (
	GateWaits GateState = "" // not known yet
	GateHolds GateState = "Holds"
	GateFails GateState = "Fails"
)

// GateView is the result of a gate with a message.
type GateView struct {
	State GateState
	Why   string
}

// WorkloadPlacement is a workload with its desired placement.
type WorkloadPlacement struct {
	Workload placement.Workload
	Wish     placement.DesiredPlacement
}

// Soak returns how long the pods of a step must stay Ready.
func Soak(spec *v1alpha1.MigrationSpec) time.Duration {
	if spec.Gate.Soak == nil {
		return defaultSoak
	}
	return spec.Gate.Soak.Duration
}

// Advance returns the next status of a Migration and the desired placement of its workloads. The status is the only
// state. If its share, phase or workloads change, the caller must write it before moving pods, because admission places
// new pods by it.
func Advance(m *v1alpha1.Migration, view View, now time.Time) (v1alpha1.MigrationStatus, []WorkloadPlacement) {
	a := &stateMachine{m: m, spec: &m.Spec, status: *m.Status.DeepCopy(), view: view, now: now}
	if a.restore() {
		return a.status, nil // the view lacks the restored workloads
	}

	a.adoptSources()
	if !isFinal(a.status.Phase) {
		a.updateCounts()
		if n := a.moved(); n > a.status.MostMoved { // a pod whose readiness flaps is not progress
			a.status.MostMoved = n
			a.status.ProgressTime = a.timestamp()
		}
		a.countTransferProgress()
		a.abandonObsoleteTransfers()
	}

	a.status.Unpeered = view.Unpeered
	a.transition()
	a.mirrorTransfers()
	a.updateReleaseIgnored()
	if a.status.Phase == v1alpha1.MigrationRolledBack && a.status.StartTime != nil {
		a.reportRolledBack()
	}
	if phase := a.status.Phase; phase == v1alpha1.MigrationRefused || phase == v1alpha1.MigrationRolledBack {
		a.setCondition(v1alpha1.ConditionStalled, metav1.ConditionTrue, string(phase), a.status.Message)
	}

	a.status.ObservedGeneration = m.Generation
	return a.status, a.desiredPlacements()
}

// isFinal reports whether a Migration has finished. Only a rollback can follow.
func isFinal(p v1alpha1.MigrationPhase) bool {
	return p == v1alpha1.MigrationRefused || p == v1alpha1.MigrationRolledBack || p == v1alpha1.MigrationCompleted
}

// stateMachine is the state of one call of Advance.
type stateMachine struct {
	m      *v1alpha1.Migration
	spec   *v1alpha1.MigrationSpec
	status v1alpha1.MigrationStatus
	view   View
	now    time.Time
	groups map[v1alpha1.WorkloadName][]pvcGroup // the results of groupsOf
}

// transition advances from the current phase.
func (a *stateMachine) transition() {
	phase := a.status.Phase
	switch {
	case phase == v1alpha1.MigrationRefused, phase == v1alpha1.MigrationRolledBack:
	case phase == v1alpha1.MigrationRollingBack:
		a.syncRollback()
	case a.status.StartTime == nil:
		a.start()
	case a.spec.Rollback:
		a.startRollback(reasonAsked, "a rollback was requested")
	case phase == v1alpha1.MigrationCompleted:
		a.reportCompleted()
	case slices.Contains(a.status.Unpeered, a.spec.To.Peer):
		a.startRollback(reasonUnpeered, "this cluster is no longer peered with "+a.spec.To.Peer)
	case phase == v1alpha1.MigrationPaused:
		a.resume()
	case a.view.TakenOver != "":
		a.pause(reasonTakenOver, plain(a.view.TakenOver))
	case a.spec.Paused:
		a.pause(reasonPaused, prefixed("paused", "moves in progress finish, and no new ones start"))
	case a.destinationRestriction() != "":
		a.pauseByRule()
	case a.failIfAborted():
	default:
		a.syncStep()
	}
}

// start starts the Migration if it passed its checks.
func (a *stateMachine) start() {
	v := a.view.Verdict
	switch {
	case a.spec.Rollback:
		a.finish(v1alpha1.MigrationRolledBack, reasonAsked, "rolled back before anything had moved")
	case a.spec.Paused:
		a.pause(reasonPaused, plain("paused before anything has moved"))
	case v == nil:
		a.setProgress(v1alpha1.MigrationPending, reasonPending, plain("checking the workloads and the destination"))
	case len(v.Refusals) > 0:
		a.status.To = placeName(v.To)
		a.finish(v1alpha1.MigrationRefused, reasonRefused, strings.Join(v.Refusals, "; "))
	default:
		a.status.To = placeName(v.To)
		a.status.StartTime = a.timestamp()
		for _, w := range v.Workloads {
			a.status.Workloads = append(a.status.Workloads, v1alpha1.MigratedWorkload{
				WorkloadName: w.WorkloadName, From: w.From, Replicas: w.Replicas, Moved: w.There,
			})
		}
		a.updateMovedTotal()
		a.enterStep(1)
	}
}

// enterStep starts or retries a step.
func (a *stateMachine) enterStep(step int32) {
	steps := Steps(a.spec)
	step = min(max(step, 1), int32(len(steps)))
	a.status.Step = step
	a.status.Share = steps[step-1]
	a.status.StepTime = a.timestamp()
	a.status.ReadyTime = nil
	a.status.MostMoved = a.moved()
	a.setCondition(v1alpha1.ConditionGateHolds, metav1.ConditionUnknown, reasonMoving,
		"the pods of "+a.stepLabel()+" are not all Ready yet")
	a.reportMoving()
}

// syncStep tracks the pods and the gate of the current step.
func (a *stateMachine) syncStep() {
	if a.status.StepTime == nil {
		a.status.StepTime = a.timestamp()
	}
	if reason, why := a.suspension(); reason != "" {
		a.status.ReadyTime = nil
		a.status.Step = max(a.status.Step, 1)
		a.setProgress(v1alpha1.MigrationMoving, reason, a.inStep(why))
		return
	}
	if progressing := meta.FindStatusCondition(a.m.Status.Conditions, v1alpha1.ConditionProgressing); progressing != nil &&
		(progressing.Reason == reasonNoPods || progressing.Reason == reasonNoNetwork) {
		a.status.StepTime = a.timestamp() // the time of the suspension does not count
	}
	if !a.isStepSettled() {
		a.status.ReadyTime = nil
		a.reportMoving()

		if why := a.lostReservation(); why != "" {
			a.abandonTransfers()
			a.fail(reasonStepFailed, a.inStep(why))
			return
		}

		if limit := a.stepTimeout(); a.now.Sub(a.lastProgress()) >= limit {
			timedOut := fmt.Sprintf("has taken longer than %s: %s%s", limit, a.progressMessage(), a.blockedSuffix())
			a.abandonTransfers()
			a.fail(reasonStepFailed, statusText{message: a.stepLabel() + " " + timedOut, detail: "the step " + timedOut})
		}
		return
	}
	if a.status.Phase != v1alpha1.MigrationGating || a.status.ReadyTime == nil || a.view.Restarted {
		// The status stores whole seconds. Round up, so that the soak is never too short.
		ready := metav1.NewTime(a.now.Add(time.Second - 1).Truncate(time.Second))
		a.status.ReadyTime = &ready
		a.setProgress(v1alpha1.MigrationGating, reasonSoaking,
			a.inStep(fmt.Sprintf("%s; they soak for %s", a.progressMessage(), Soak(a.spec))))
		return
	}
	soaked := a.now.Sub(a.status.ReadyTime.Time) - Soak(a.spec)
	switch {
	case a.view.Gate.State == GateFails:
		a.fail(reasonGateFailed, a.inStep(a.view.Gate.Why))
	case soaked < 0:
	case a.view.Gate.State == GateHolds:
		a.completeStep()
	case soaked > a.stepTimeout():
		a.fail(reasonGateFailed, a.inStep(fmt.Sprintf("the gate has not answered in %s", a.stepTimeout())))
	default:
		why := a.view.Gate.Why
		why = cmp.Or(why, "waiting for the gate")
		a.setProgress(v1alpha1.MigrationGating, reasonSoaking, a.inStep(why))
	}
}

// completeStep enters the next step after the gate has passed, or completes the Migration.
func (a *stateMachine) completeStep() {
	why := a.view.Gate.Why
	if why == "" {
		why = fmt.Sprintf("its pods were Ready for %s", Soak(a.spec))
	}

	message := fmt.Sprintf("%s: %s", a.stepLabel(), why)
	for i, share := range Steps(a.spec) { // the steps may have been edited
		if share > a.status.Share {
			a.enterStep(int32(i + 1))
			a.setCondition(v1alpha1.ConditionGateHolds, metav1.ConditionTrue, reasonHolds, message)
			return
		}
	}

	a.setCondition(v1alpha1.ConditionGateHolds, metav1.ConditionTrue, reasonHolds, message)
	a.finish(v1alpha1.MigrationCompleted, reasonCompleted, a.completedMessage())
}

// fail applies spec.onFailure. While a pod has no network it pauses, because an outage must not move pods or volumes.
func (a *stateMachine) fail(reason string, why statusText) {
	if reason == reasonGateFailed {
		a.setCondition(v1alpha1.ConditionGateHolds, metav1.ConditionFalse, reason, why.message)
	}
	if a.spec.OnFailure == v1alpha1.FailurePause || networkOutage(a.view.Workloads...) != "" {
		const advice = "; to retry, change the spec or set and unset spec.paused; to roll back, set spec.rollback"
		a.pause(reason, statusText{message: why.message + advice, detail: why.detail + advice})
		return
	}
	a.startRollback(reason, why.message)
}

func (a *stateMachine) pause(reason string, why statusText) {
	a.status.Phase = v1alpha1.MigrationPaused
	a.status.ReadyTime = nil
	a.setText(why)
	a.setCondition(v1alpha1.ConditionProgressing, metav1.ConditionFalse, reason, why.message)
}

// resume retries the step if spec.paused was cleared, or if the Migration paused itself and its spec has changed since.
// A Migration that a data residency rule paused resumes when the rule allows it.
func (a *stateMachine) resume() {
	progressing := meta.FindStatusCondition(a.status.Conditions, v1alpha1.ConditionProgressing)
	bySpec := progressing != nil && progressing.Reason == reasonPaused
	switch {
	case a.spec.Paused && !bySpec:
		a.pause(reasonPaused, statusText{message: "paused: " + a.status.Message, detail: a.status.Detail})
	case WaitsForRule(a.m) && a.view.TakenOver != "":
		a.pause(reasonTakenOver, plain(a.view.TakenOver))
	case a.spec.Paused, a.view.TakenOver != "":
	case bySpec || WaitsForRule(a.m) || a.m.Generation != a.status.ObservedGeneration:
		if a.destinationRestriction() != "" {
			a.pauseByRule()
		} else {
			a.enterStep(a.status.Step)
		}
	case progressing != nil && progressing.Reason == reasonTakenOver:
		a.pause(reasonTakenOver, plain("no newer Migration moves its workloads any more: run spillway migrate resume to continue, or spillway migrate rollback"))
	}
}

// startRollback enters the phase RollingBack.
func (a *stateMachine) startRollback(reason, why string) {
	a.status.Share = 0
	a.status.StepTime = a.timestamp()
	a.status.ReadyTime = nil
	a.status.CompletionTime = nil
	a.status.MostMoved = a.moved()
	a.abandonTransfers()
	a.setCondition(v1alpha1.ConditionCompleted, metav1.ConditionFalse, reason, why)
	a.status.Phase = v1alpha1.MigrationRollingBack
	a.reportRollingBack()
}

// syncRollback finishes the rollback once all workloads and their volumes are back at their source. It skips workloads
// whose source is no longer a peer.
func (a *stateMachine) syncRollback() {
	remains := func(mw v1alpha1.MigratedWorkload) bool { return !a.isWorkloadRolledBack(mw) }
	if slices.ContainsFunc(a.status.Workloads, remains) || !a.combinedTransferStep().done {
		a.reportRollingBack()
		return
	}

	why := "a rollback was requested"
	reason := reasonRolledBack
	if c := meta.FindStatusCondition(a.status.Conditions, v1alpha1.ConditionCompleted); c != nil && c.Status == metav1.ConditionFalse {
		why = c.Message
		reason = c.Reason
	}

	a.finish(v1alpha1.MigrationRolledBack, reason, why)
	a.setText(prefixed("rolled back", why))
	a.setCondition(v1alpha1.ConditionProgressing, metav1.ConditionFalse, reasonRolledBack, a.status.Message)
}

// finish enters a final phase.
func (a *stateMachine) finish(phase v1alpha1.MigrationPhase, reason, why string) {
	completed := metav1.ConditionFalse
	if phase == v1alpha1.MigrationCompleted {
		completed = metav1.ConditionTrue
	}

	a.status.ReadyTime = nil
	a.status.CompletionTime = a.timestamp()
	a.setCondition(v1alpha1.ConditionCompleted, completed, reason, why)
	a.setCondition(v1alpha1.ConditionReady, completed, reason, why)
	a.setCondition(v1alpha1.ConditionProgressing, metav1.ConditionFalse, string(phase), why)
	a.status.Phase = phase
	a.setText(plain(why))
}

// setProgress sets the phase, the message and the conditions of a running Migration.
func (a *stateMachine) setProgress(phase v1alpha1.MigrationPhase, reason string, why statusText) {
	a.status.Phase = phase
	a.setText(why)
	a.setCondition(v1alpha1.ConditionReady, metav1.ConditionFalse, reason, why.message)
	a.setCondition(v1alpha1.ConditionProgressing, metav1.ConditionTrue, reason, why.message)
}

func (a *stateMachine) reportMoving() {
	a.setProgress(v1alpha1.MigrationMoving, reasonMoving, a.inStep(a.progressMessage()+a.blockedSuffix()))
}

func (a *stateMachine) reportRollingBack() {
	if why := a.rollbackRestriction(); why != "" {
		a.pauseRollback(reasonNotAllowed, why+". It resumes when the rule allows it; "+
			"delete the Migration to leave the pods where they are")
		return
	}
	if step := a.combinedTransferStep(); step.reason != "" {
		a.pauseRollback(step.reason, step.message)
		return
	}
	if WaitsForRule(a.m) {
		a.status.StepTime = a.timestamp() // admission has to see the change of the rule first
	}

	back := int32(0)
	all := int32(0)
	for _, mw := range a.status.Workloads {
		if w, ok := a.findWorkload(mw.WorkloadName); ok {
			n, _ := countReady(w, mw.From)
			back = back + min(n, w.Replicas)
			all = all + w.Replicas
		}
	}

	a.setProgress(v1alpha1.MigrationRollingBack, reasonRollingBack,
		prefixed("rolling back", fmt.Sprintf("%d of %d pods are Ready at their source%s%s", back, all,
			a.blockedSuffix(), a.rolloutSuffix())))
}

func (a *stateMachine) setCondition(conditionType string, status metav1.ConditionStatus, reason, message string) {
	meta.SetStatusCondition(&a.status.Conditions, metav1.Condition{
		Type: conditionType, Status: status, Reason: reason, Message: message, ObservedGeneration: a.m.Generation,
		LastTransitionTime: *a.timestamp(),
	})
}

// timestamp returns the current time in whole seconds, as the status stores it.
func (a *stateMachine) timestamp() *metav1.Time {
	t := metav1.NewTime(a.now.Truncate(time.Second))
	return &t
}

func (a *stateMachine) stepTimeout() time.Duration {
	if a.spec.StepTimeout == nil {
		return defaultStepTimeout
	}
	return a.spec.StepTimeout.Duration
}

// lastProgress returns when the step started, the number of Ready pods at the destination last rose, or a transfer
// last advanced.
func (a *stateMachine) lastProgress() time.Time {
	if at := a.status.ProgressTime; at != nil && at.After(a.status.StepTime.Time) {
		return at.Time
	}
	return a.status.StepTime.Time
}
