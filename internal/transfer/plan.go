package transfer

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/internal/transfer/movers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Kind is the kind of a Step.
type Kind string

// Steps that end a pass.
const (
	Wait            Kind = "wait"
	Create          Kind = "create"
	Patch           Kind = "patch"               // change Old into Object, if it still has its resourceVersion
	PatchStatus     Kind = "patch the status of" // the same, for the status of the transfer
	Nominate        Kind = "nominate"            // the same, for status.nominatedNodeName of a pod
	Delete          Kind = "delete"              // if Object still has its UID and resourceVersion
	Evict           Kind = "evict"               // if Object still has its UID
	StartFinalRound Kind = "start the final round of"
)

// Steps that ask for the field of Facts with the same name. The caller sets it, and calls Plan again.
const (
	SyncMovers      Kind = "sync the movers"
	StopMovers      Kind = "stop the movers"
	RunAudit        Kind = "run the audit"
	ListAttachments Kind = "list VolumeAttachments"
	ListTransfers   Kind = "list VolumeTransfers"
	ListVolumes     Kind = "list PersistentVolumes"
	ListTwinPods    Kind = "list twin pods"
	ListTwinPVCs    Kind = "list twin PVCs"
)

// IsQuery reports whether a step asks for a fact.
func (k Kind) IsQuery() bool {
	return slices.Contains([]Kind{SyncMovers, StopMovers, RunAudit, ListAttachments, ListTransfers, ListVolumes, ListTwinPods, ListTwinPVCs}, k)
}

// Object is a VolumeTransfer, PersistentVolume, PVC or pod.
type Object interface {
	metav1.Object
	runtime.Object
}

// Step is the next request for a transfer.
type Step struct {
	Kind        Kind
	Object, Old Object
	// Optional is true for a PatchStatus that only reports progress. The caller may skip it to limit its write rate.
	Optional bool
	// Movers is the argument of SyncMovers and RunAudit.
	Movers movers.Spec
	// Keep lists the movers that StopMovers leaves running.
	Keep []mover.Role
	// Peer is the peer of ListTwinPods and ListTwinPVCs.
	Peer string

	reason, message string // of Wait; without a message, the status keeps both
}

// planner holds one call of Plan. Its methods return nil if they have nothing to do or to wait for.
type planner struct {
	transfer *v1alpha1.VolumeTransfer
	spec     *v1alpha1.VolumeTransferSpec
	status   *v1alpha1.VolumeTransferStatus // a copy, which the methods update
	facts    *Facts
}

// Plan returns the next step of a transfer. It does not modify its arguments.
func Plan(t *v1alpha1.VolumeTransfer, f *Facts) Step {
	p := &planner{transfer: t, spec: &t.Spec, status: t.Status.DeepCopy(), facts: f}
	step := p.plan()
	if step.Kind.IsQuery() {
		return *step
	}
	if step.message != "" {
		p.report(step.reason, step.message)
	}

	old := &t.Status
	// What the transfer has learned is recorded before it is acted on.
	podsChanged := !p.status.StopTime.Equal(old.StopTime) || p.status.PodDown != old.PodDown || !reflect.DeepEqual(p.status.Pods, old.Pods)
	copyChanged := p.status.Unreserved != old.Unreserved || p.status.Audit != old.Audit || !reflect.DeepEqual(p.status.Volumes, old.Volumes)
	required := step.Kind == PatchStatus || podsChanged || copyChanged
	p.status.ObservedGeneration = t.Generation
	if !required && (step.Kind != Wait || reflect.DeepEqual(p.status, old)) {
		return *step
	}
	return p.patchStatus(!required && p.status.Reason == old.Reason && t.Generation == old.ObservedGeneration)
}

// PlanError returns the step that reports a failed request in the status of a transfer.
func PlanError(t *v1alpha1.VolumeTransfer, err error) Step {
	p := &planner{transfer: t, status: t.Status.DeepCopy()}
	p.report(v1alpha1.ReasonTransferRequestFailed, err.Error())
	if IsFinished(t) || p.status.Message == t.Status.Message {
		return Step{Kind: Wait}
	}
	return p.patchStatus(p.status.Reason == t.Status.Reason)
}

// IsFinished reports whether a transfer no longer has any effect on PVCs and volumes.
func IsFinished(t *v1alpha1.VolumeTransfer) bool {
	return t.Status.Phase == v1alpha1.TransferAborted || t.Status.Phase == v1alpha1.TransferReleased
}

func (p *planner) plan() *Step {
	t := p.transfer
	if IsFinished(t) {
		return p.finish()
	}
	if t.DeletionTimestamp == nil && !hasFinalizer(t) {
		return patch(t, addFinalizer)
	}

	switch p.status.Phase {
	case "":
		return p.start()
	case v1alpha1.TransferPreparing, v1alpha1.TransferCopying, v1alpha1.TransferStopping, v1alpha1.TransferFencing,
		v1alpha1.TransferFinalizing:
		return p.advance()
	case v1alpha1.TransferSwitching:
		return p.switchVolumes()
	case v1alpha1.TransferCompleted:
		return p.awaitRelease()
	case v1alpha1.TransferReleasing:
		return p.release()
	case v1alpha1.TransferAborting:
		return p.undo()
	}

	return &Step{Kind: Wait} // a phase of a later version
}

// finish removes the finalizer, and deletes a transfer that nobody needs. An aborted one stays for whoever created it,
// and while it is the record of a volume that has lost its PVC.
func (p *planner) finish() *Step {
	t := p.transfer
	needed := p.status.Phase == v1alpha1.TransferAborted &&
		(t.Labels[v1alpha1.LabelMigration] == "" || (p.status.Reason == v1alpha1.ReasonTransferPVCDeleted && len(p.status.Volumes) > 0))
	switch {
	case hasFinalizer(t):
		return patch(t, removeFinalizer)
	case p.facts.MigrationGone && !needed && t.DeletionTimestamp == nil:
		return &Step{Kind: Delete, Object: t}
	}
	return &Step{Kind: Wait}
}

func (p *planner) patchStatus(optional bool) Step {
	t := *p.transfer
	t.Status = *p.status
	return Step{Kind: PatchStatus, Object: &t, Old: p.transfer, Optional: optional}
}

// maxMessageBytes limits status.message, which can quote a peer.
const maxMessageBytes = 1024

func truncate(message string) string {
	if len(message) <= maxMessageBytes {
		return message
	}
	return string([]rune(message[:maxMessageBytes])) + "…" // the conversion replaces a split character
}

// report sets the reason and the message. An abort keeps its cause in both.
func (p *planner) report(reason, message string) {
	if p.status.AbortCause != "" {
		reason = p.status.Reason
		message = p.status.AbortCause + "; " + message
	}
	p.status.Reason = reason
	p.status.Message = truncate(message)
}

// enter changes the phase.
func (p *planner) enter(phase v1alpha1.TransferPhase, message string) *Step {
	p.status.Phase = phase
	p.status.ProgressTime = p.now()
	return &Step{Kind: PatchStatus, message: message}
}

// abort gives up a transfer that is not committed.
func (p *planner) abort(reason, format string, args ...any) *Step {
	p.status.Reason = reason
	p.status.AbortCause = truncate(fmt.Sprintf(format, args...))
	if p.transfer.Status.Phase == "" {
		return p.enter(v1alpha1.TransferAborted, "nothing was changed")
	}
	return p.enter(v1alpha1.TransferAborting, "undoing the transfer")
}

func (p *planner) now() *metav1.Time { return new(metav1.NewTime(p.facts.Now).Rfc3339Copy()) }

// since returns the age of a timestamp, or 0 for nil.
func (p *planner) since(t *metav1.Time) time.Duration {
	if t == nil {
		return 0
	}
	return p.facts.Now.Sub(t.Time)
}

// countAsProgress keeps a wait that ends by itself from counting towards the stepTimeout of a Migration.
func (p *planner) countAsProgress() {
	if p.since(p.status.ProgressTime) > 10*time.Second {
		p.status.ProgressTime = p.now()
	}
}

func wait(reason, format string, args ...any) *Step {
	return &Step{Kind: Wait, reason: reason, message: fmt.Sprintf(format, args...)}
}

// first returns the step of the first function that has one.
func first(functions ...func() *Step) *Step {
	for _, f := range functions {
		if step := f(); step != nil {
			return step
		}
	}
	return nil
}

// need returns nil if a Result is available, and otherwise asks for it or waits.
func need[T any](r Result[T], query Step) *Step {
	switch {
	case !r.Done:
		return &query
	case r.Err == nil:
		return nil
	case query.Peer != "":
		return wait(v1alpha1.ReasonTransferPeerUnreachable, "cannot %s in peer %s: %v", query.Kind, query.Peer, r.Err)
	}
	return wait(v1alpha1.ReasonTransferRequestFailed, "cannot %s: %v", query.Kind, r.Err)
}

func patch[T Object](old T, change func(T)) *Step {
	changed := old.DeepCopyObject().(T)
	change(changed)
	return &Step{Kind: Patch, Object: changed, Old: old}
}

func hasFinalizer(o Object) bool {
	return slices.Contains(o.GetFinalizers(), v1alpha1.FinalizerVolumeTransfer)
}

func addFinalizer[T Object](o T) {
	o.SetFinalizers(append(o.GetFinalizers(), v1alpha1.FinalizerVolumeTransfer))
}

func removeFinalizer[T Object](o T) {
	o.SetFinalizers(slices.DeleteFunc(o.GetFinalizers(), func(f string) bool { return f == v1alpha1.FinalizerVolumeTransfer }))
}

// isLive reports whether an object exists and is not being deleted.
func isLive[T any, P interface {
	*T
	Object
}](o P) bool {
	return o != nil && o.GetDeletionTimestamp() == nil
}
