package migration

import (
	"slices"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Owns reports whether a transfer belongs to a Migration. That includes the committed transfers of a deleted Migration
// with the same name, workload and destination, so that applying a manifest again keeps the rollback and the release.
func Owns(m *v1alpha1.Migration, t *v1alpha1.VolumeTransfer) bool {
	if t.Labels[v1alpha1.LabelMigration] == string(m.UID) {
		return true
	}
	to := t.Spec.To
	if t.Spec.Rollback {
		to = t.Spec.From
	}
	return t.Spec.Namespace == m.Namespace && t.Annotations[v1alpha1.AnnotationMigration] == m.Name && m.Spec.Volumes != nil &&
		to == placeOf(m.Spec.To) && t.Status.Phase.IsCommitted() &&
		slices.ContainsFunc(m.Status.Workloads, func(w v1alpha1.MigratedWorkload) bool { return w.WorkloadName == t.Spec.Workload })
}

// adoptSources sets the source of each workload that was already at the destination when the Migration started, if a
// transfer that the Migration owns moved it there. A rollback needs the source to move the workload back.
func (a *stateMachine) adoptSources() {
	for i, mw := range a.status.Workloads {
		if t := a.findTransfer(mw, a.isCommittedForward); t != nil && mw.From == placeOf(a.spec.To) {
			a.status.Workloads[i].From = t.Spec.From
		}
	}
}
