package transfer

import (
	"encoding/json"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// restoreTimeout is how long a restored transfer waits for the other objects of its backup.
const restoreTimeout = 5 * time.Minute

// finalStatus is the value of v1alpha1.AnnotationFinalStatus, a stored format.
type finalStatus struct {
	Name       string                    `json:"name"`
	CommitTime *metav1.Time              `json:"commitTime"`
	Volumes    []v1alpha1.TransferVolume `json:"volumes"`
	// Digest is set only if the release needs an audit.
	Digest     string `json:"digest,omitempty"`
	Restricted bool   `json:"restricted,omitempty"`
}

// recordFinalStatus copies what only the status of a completed transfer knows to an annotation.
func (p *planner) recordFinalStatus() *Step {
	final := finalStatus{Name: p.transfer.Name, CommitTime: p.status.CommitTime, Volumes: p.status.Volumes}
	if p.status.Audit != "" {
		final.Digest = p.status.Digest
		final.Restricted = p.status.Restricted
	}

	text, err := json.Marshal(final)
	if err != nil || p.transfer.Annotations[v1alpha1.AnnotationFinalStatus] == string(text) {
		return nil
	}

	return patch(p.transfer, func(t *v1alpha1.VolumeTransfer) {
		metav1.SetMetaDataAnnotation(&t.ObjectMeta, v1alpha1.AnnotationFinalStatus, string(text))
	})
}

// restore marks a transfer as completed again after a restore from a backup has dropped its status. The restored PVCs
// and Migration have new UIDs, which the transfer adopts if each PVC still has a transferred volume. restore returns
// nil for any other transfer.
func (p *planner) restore() *Step {
	var final finalStatus
	if json.Unmarshal([]byte(p.transfer.Annotations[v1alpha1.AnnotationFinalStatus]), &final) != nil || final.Name != p.transfer.Name {
		return nil
	}

	status := v1alpha1.VolumeTransferStatus{Volumes: final.Volumes}
	want := p.transfer.DeepCopy()
	changed := false
	canWait := p.facts.Now.Sub(p.transfer.CreationTimestamp.Time) < restoreTimeout && !p.spec.Abort
	for i, spec := range p.spec.PVCs {
		pvc := p.facts.PVCs[spec.Name]
		record := recordOf(&status, spec.Name)
		bound := pvc != nil && leadsTo(p.facts.Volumes[pvc.Spec.VolumeName], pvc.UID)
		switch {
		case !bound && canWait:
			return wait("", "restored from a backup: waiting for PVC %s to be bound", spec.Name)
		case !bound || record == nil || pvc.Spec.VolumeName != record.Volume ||
			p.facts.Volumes[record.Volume].Annotations[v1alpha1.AnnotationTransferredBy] == "":
			return p.abort(v1alpha1.ReasonTransferSourceChanged, "the transfer had completed before a restore, but PVC %s no longer has "+
				"the transferred volume: restore that PersistentVolume, and then this VolumeTransfer again", spec.Name)
		}

		changed = changed || pvc.UID != spec.UID
		want.Spec.PVCs[i].UID = pvc.UID
	}

	previous := want.Labels[v1alpha1.LabelMigration]
	uid := string(p.facts.MigrationUID)
	switch {
	case previous != "" && uid == "" && canWait:
		return wait("", "restored from a backup: waiting for its Migration")
	case previous != "" && uid != "" && uid != previous:
		want.Labels[v1alpha1.LabelMigration] = uid
		changed = true
	}

	if changed {
		return &Step{Kind: Patch, Object: want, Old: p.transfer}
	}

	p.status.CommitTime = final.CommitTime
	p.status.Volumes = final.Volumes
	if final.Digest != "" {
		p.status.Digest = final.Digest
		p.status.Restricted = final.Restricted
		p.status.Audit = v1alpha1.AuditRequired
	}
	return p.enter(v1alpha1.TransferCompleted, "restored from a backup")
}
