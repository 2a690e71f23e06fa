package migration

import (
	"time"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TransferUpdate is a change of a VolumeTransfer.
type TransferUpdate struct {
	Transfer *v1alpha1.VolumeTransfer
	Spec     v1alpha1.VolumeTransferSpec
	// AdoptedBy is the new value of v1alpha1.LabelMigration, or empty.
	AdoptedBy types.UID
}

// Transfers returns the VolumeTransfers that a Migration needs now, and the changes to those that it has. m must have
// the status that Advance returned for view, and that status must be stored. Pass each new transfer to PrepareTransfer.
func Transfers(m *v1alpha1.Migration, view View, now time.Time) (create []*v1alpha1.VolumeTransfer, update []TransferUpdate) {
	if m.Spec.Volumes == nil {
		return nil, nil
	}

	a := &stateMachine{m: m, spec: &m.Spec, status: m.Status, view: view, now: now}
	for _, t := range view.Volumes.Transfers {
		u := TransferUpdate{Transfer: t, Spec: a.desiredSpec(t)}
		if t.Labels[v1alpha1.LabelMigration] != string(m.UID) {
			u.AdoptedBy = m.UID
		}
		if u.AdoptedBy != "" || !apiequality.Semantic.DeepEqual(u.Spec, t.Spec) {
			update = append(update, u)
		}
	}

	if (m.Status.Phase != v1alpha1.MigrationMoving && !a.isRollingBack()) || !a.hasPropagated() {
		return nil, update
	}

	for _, mw := range m.Status.Workloads {
		if t := a.transferStepOf(mw).create; t != nil {
			create = append(create, t)
		}
	}
	return create, update
}

// desiredSpec returns the spec that a transfer of the Migration should have.
func (a *stateMachine) desiredSpec(t *v1alpha1.VolumeTransfer) v1alpha1.VolumeTransferSpec {
	spec := t.Spec
	phase := a.status.Phase
	switch {
	case t.Status.Phase == "" && t.Annotations[v1alpha1.AnnotationFinalStatus] != "": // restored, and about to be Completed again
	case CanAbort(t) && !a.isCurrent(t):
		spec.Abort = true
	case CanAbort(t):
		spec.Paused = phase == v1alpha1.MigrationPaused
		spec.TransferLimits = a.spec.Volumes.TransferLimits
		spec.TransferOptions = a.spec.Volumes.TransferOptions
	case t.Status.Phase != v1alpha1.TransferCompleted:
	case a.isRollingBack(): // a release that is still waiting must not delete what the rollback may need
		spec.Release = false
	case phase == v1alpha1.MigrationCompleted || phase == v1alpha1.MigrationRolledBack:
		spec.Release = spec.Release || (a.spec.Volumes.Release && !a.status.ReleaseIgnored)
		if a.spec.Volumes.Release && !a.status.ReleaseIgnored && a.spec.Volumes.Skips(v1alpha1.TransferCheckAudit) {
			spec.SkipChecks = a.spec.Volumes.SkipChecks
		}
	}

	return spec
}

// CanAbort reports whether setting spec.abort would end a transfer.
func CanAbort(t *v1alpha1.VolumeTransfer) bool {
	return !t.Spec.Abort && !t.Status.Phase.IsCommitted() && !isAborted(t)
}
