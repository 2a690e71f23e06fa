package migration

import (
	"encoding/json"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxRecordBytes keeps a record well below the size limit of an object's annotations.
const maxRecordBytes = 128 << 10

// record is the value of v1alpha1.AnnotationFinalStatus, a stored format. Name and To tell a restored Migration from one
// that a user has derived from its manifest.
type record struct {
	Name      string                      `json:"name"`
	To        v1alpha1.Destination        `json:"to"`
	Phase     v1alpha1.MigrationPhase     `json:"phase"`
	Reason    string                      `json:"reason"`
	Message   string                      `json:"message"`
	StartTime *metav1.Time                `json:"startTime"`
	Workloads []v1alpha1.MigratedWorkload `json:"workloads,omitempty"`
}

// FinalStatus returns the value that v1alpha1.AnnotationFinalStatus should have, which is "" unless the Migration has
// started and ended. controls reports whether the Migration still controls a workload. Other workloads are omitted: a
// restore from a backup changes the creation times, so this Migration could become the newest and control them again.
func FinalStatus(m *v1alpha1.Migration, controls func(v1alpha1.WorkloadName) bool) string {
	s := &m.Status
	c := meta.FindStatusCondition(m.Status.Conditions, v1alpha1.ConditionCompleted)
	if !isFinal(s.Phase) || s.StartTime == nil || c == nil {
		return ""
	}

	r := record{Name: m.Name, To: m.Spec.To, Phase: s.Phase, Reason: c.Reason, Message: c.Message, StartTime: s.StartTime,
		Workloads: slices.DeleteFunc(slices.Clone(s.Workloads), func(w v1alpha1.MigratedWorkload) bool { return !controls(w.WorkloadName) })}
	text, err := json.Marshal(r)
	if err != nil || len(text) > maxRecordBytes {
		return ""
	}
	return string(text)
}

// restore rebuilds the status of a finished Migration from v1alpha1.AnnotationFinalStatus, and reports whether it did.
// A Migration that is restored from a backup can lack its status, and would otherwise run again.
func (a *stateMachine) restore() bool {
	var r record
	if a.status.Phase != "" || json.Unmarshal([]byte(a.m.Annotations[v1alpha1.AnnotationFinalStatus]), &r) != nil ||
		r.Name != a.m.Name || r.To != a.spec.To || !isFinal(r.Phase) || r.StartTime == nil || r.Reason == "" {
		return false
	}

	a.status.To = placeName(placeOf(a.spec.To))
	a.status.StartTime = r.StartTime
	a.status.Workloads = r.Workloads
	if r.Phase == v1alpha1.MigrationCompleted {
		a.status.Step = int32(len(Steps(a.spec)))
		a.status.Share = 100
	}

	// The backup may have spec.volumes.release from before a rollback, and must not cause a release by itself.
	a.status.ReleaseIgnored = r.Phase == v1alpha1.MigrationRolledBack && a.spec.Volumes != nil && a.spec.Volumes.Release
	a.updateMovedTotal()
	a.finish(r.Phase, r.Reason, r.Message)
	return true
}
