// Package transfers interprets VolumeTransfers for all commands: their progress, the disks that they retain, and the
// data that the removal of a peer would lose.
package transfers

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// List returns the VolumeTransfers. It returns none if the cluster lacks the CRD, or the user may not list them.
func List(ctx context.Context, c *cluster.Cluster) ([]v1alpha1.VolumeTransfer, error) {
	live := c.Read(ctx)
	all, _ := live.VolumeTransfers()
	return state.Values(all), live.Err()
}

// Involves reports whether t moves volumes to or from peer. An empty peer stands for any.
func Involves(t *v1alpha1.VolumeTransfer, peer string) bool {
	return peer == "" || t.Spec.From == peer || t.Spec.To == peer
}

// Summary returns t in the form in which a Migration reports it.
func Summary(t *v1alpha1.VolumeTransfer) v1alpha1.MigratedVolumes {
	summary := v1alpha1.MigratedVolumes{Name: t.Name, To: t.Spec.To, TransferState: t.Status.TransferState}
	if t.Spec.Reverts != "" {
		summary.Reverts = t.Spec.Reverts
		summary.Method = t.Spec.Method
	}
	for _, pvc := range t.Spec.PVCs {
		summary.PVCs = append(summary.PVCs, pvc.Name)
	}
	return summary
}

// Describe returns the PVCs, the destination and the progress of a transfer in one line.
func Describe(t v1alpha1.MigratedVolumes) string {
	destination := "home"
	if t.To != "" {
		destination = t.To
	}

	parts := []string{string(t.Phase)}
	if t.Phase == "" {
		parts[0] = "Pending"
	}
	if p := t.Progress; p != nil && (t.Phase == v1alpha1.TransferCopying || t.Phase == v1alpha1.TransferFinalizing) {
		parts = append(parts, describeCopy(*p, t.Phase)...)
	}

	text := fmt.Sprintf("%s to %s: %s", console.JoinNames(t.PVCs, 3), destination, strings.Join(parts, ", "))
	if t.Reason != "" && t.Message != "" { // without a reason, the message only repeats the phase
		text += ": " + t.Message
	}
	return text
}

func describeCopy(p v1alpha1.TransferProgress, phase v1alpha1.TransferPhase) []string {
	parts := []string{console.ByteCount(p.CopiedBytes) + " of " + console.ByteCount(p.TotalBytes)}
	if p.Round > 1 && phase == v1alpha1.TransferCopying {
		parts[0] += fmt.Sprintf(" in round %d", p.Round)
	}
	if p.BytesPerSecond > 0 {
		parts = append(parts, console.ByteCount(p.BytesPerSecond)+"/s")
	}
	if p.RemainingSeconds > 0 {
		parts = append(parts, formatSeconds(p.RemainingSeconds)+" left")
	}
	if p.SkippedBytes > 0 {
		parts = append(parts, console.ByteCount(p.SkippedBytes)+" proved unchanged")
	}

	if p.ReadsAll {
		parts = append(parts, "read in full (neither ext4 nor xfs)")
	}
	if p.PredictedDowntimeSeconds > 0 && phase == v1alpha1.TransferCopying {
		parts = append(parts, "final copy about "+formatSeconds(p.PredictedDowntimeSeconds))
	}
	return parts
}

func formatSeconds(seconds int64) string {
	return duration.HumanDuration(time.Duration(seconds) * time.Second)
}

// RetainedDisk is the source disk of a PVC whose transfer has completed and is not released yet.
type RetainedDisk struct {
	Namespace string `json:"namespace"`
	PVC       string `json:"pvc"`
	Peer      string `json:"peer,omitempty"`             // where the disk is; empty for home
	Volume    string `json:"persistentVolume,omitempty"` // empty if the user may not list VolumeTransfers, like Size
	Size      string `json:"size,omitempty"`
	// Since is the time of the commit. The disk has no later writes.
	Since    *time.Time `json:"since,omitempty"`
	Transfer string     `json:"transfer"`
	Release  string     `json:"release"`            // the command that releases it
	HeldBack string     `json:"heldBack,omitempty"` // why a requested release has not happened
}

// Retained returns the disks that all retain.
func Retained(ref cluster.KubeconfigRef, all []v1alpha1.VolumeTransfer) []RetainedDisk {
	var disks []RetainedDisk
	for i := range all {
		t := &all[i]
		if !Retains(t.Status.Phase) || isReverted(t, all) {
			continue
		}

		for _, pvc := range t.Spec.PVCs {
			disk := newRetainedDisk(ref, t, pvc.Name)
			if disk.Volume != "" || len(t.Status.Volumes) == 0 { // a Migration's status has no volumes
				disks = append(disks, disk)
			}
		}
	}
	return disks
}

// newRetainedDisk describes the source disk of one PVC of a transfer. Volume is empty if the status names no such disk.
func newRetainedDisk(ref cluster.KubeconfigRef, t *v1alpha1.VolumeTransfer, pvc string) RetainedDisk {
	disk := RetainedDisk{Namespace: t.Spec.Namespace, PVC: pvc, Peer: t.Spec.From, Transfer: t.Name,
		Release: ref.Spillway("migrate release volumetransfer/" + t.Name)}
	if t.Status.CommitTime != nil {
		disk.Since = console.TimeOf(*t.Status.CommitTime)
	}

	releaseBlocked := t.Spec.Release && t.Status.Reason != ""
	if releaseBlocked || t.Status.Audit == v1alpha1.AuditFailed {
		disk.HeldBack = t.Status.Message
	}

	for _, v := range t.Status.Volumes {
		if v.PVC == pvc {
			disk.Volume = v.RetainedVolume
			disk.Size = v.Capacity.String()
		}
	}
	return disk
}

// Orphaned returns the other disks that transfers retain: those whose PVC was deleted during or after a transfer.
func Orphaned(ref cluster.KubeconfigRef, all []v1alpha1.VolumeTransfer, pvs []*corev1.PersistentVolume) (disks []RetainedDisk) {
	orphans := map[string]*corev1.PersistentVolume{}
	for _, pv := range pvs {
		if pv.Status.Phase == corev1.VolumeReleased && pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRetain &&
			pv.DeletionTimestamp == nil {
			orphans[pv.Name] = pv
		}
	}

	for i := range all {
		t := &all[i]
		release := ref.Spillway("migrate release volumetransfer/" + t.Name)
		for _, v := range t.Status.Volumes {
			switch pv := orphans[v.Volume]; {
			case pv == nil:
				continue
			case t.Status.Phase == v1alpha1.TransferAborted && t.Status.Reason == v1alpha1.ReasonTransferPVCDeleted:
				release = ref.Kubectl("patch pv", pv.Name, `-p '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}'`)
			case !Retains(t.Status.Phase) || pv.Annotations[v1alpha1.AnnotationRetainedBy] != t.Name:
				continue
			}

			disks = append(disks, RetainedDisk{Namespace: t.Spec.Namespace, PVC: v.PVC, Peer: orphans[v.Volume].Labels[v1alpha1.LabelPeer],
				Volume: v.Volume, Size: orphans[v.Volume].Spec.Capacity.Storage().String(), Transfer: t.Name, Release: release})
			delete(orphans, v.Volume)
		}
	}

	return disks
}

// Retains reports whether a transfer in this phase has finished and still has its source disks.
func Retains(phase v1alpha1.TransferPhase) bool {
	return phase == v1alpha1.TransferCompleted || phase == v1alpha1.TransferReleasing
}

// isReverted reports whether a later transfer has put the disks of t back under their PVCs.
func isReverted(t *v1alpha1.VolumeTransfer, all []v1alpha1.VolumeTransfer) bool {
	return slices.ContainsFunc(all, func(other v1alpha1.VolumeTransfer) bool {
		return other.Spec.Reverts == t.Name && other.Spec.Method != v1alpha1.TransferCopy && other.Status.Phase.IsCommitted()
	})
}

// String names the disk and says where it is.
func (d RetainedDisk) String() string {
	details := []string{"at home"}
	if d.Peer != "" {
		details[0] = "in " + d.Peer
	}
	if d.Volume != "" {
		details = append(details, d.Size, "PersistentVolume "+d.Volume)
	}
	return fmt.Sprintf("%s/%s (%s)", d.Namespace, d.PVC, strings.Join(details, ", "))
}

// CommitTime returns Since for a message.
func (d RetainedDisk) CommitTime() string {
	if d.Since == nil {
		return "its transfer"
	}
	return d.Since.UTC().Format(time.RFC3339)
}
