package drain

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// guardVolumes refuses while the peer has the only current copy of a transferred volume, or a transfer is in progress.
// A drained peer looks empty, and is often shut down next.
func (d *drainer) guardVolumes(ctx context.Context) error {
	blockers, err := transfers.AtConsumer(ctx, d.home, d.opts.peer)
	if err != nil {
		return err
	}

	d.volumes = slices.DeleteFunc(blockers, func(b transfers.Blocker) bool { return b.State == transfers.RetainedInPeer })
	if !d.opts.discardVolumes {
		return transfers.Refuse(d.home, d.volumes,
			"evicts their pods and leaves the data in "+d.opts.peer+", where it is lost if the peer goes")
	}

	for _, b := range d.volumes {
		d.steps.Note("Leaving %s behind (%s): pods cannot use that copy until %s is uncordoned, and it is lost if %[3]s goes.",
			b.Name, b.Detail, d.opts.peer)
	}
	return nil
}

// usesDiscardedVolume reports whether pod is a mover or mounts one of the volumes that the user has chosen to leave
// behind.
func (snap snapshot) usesDiscardedVolume(pod *corev1.Pod) bool {
	return UsesVolume(pod, snap.discarded)
}

// UsesVolume reports whether pod mounts one of the transferred volumes, or is a mover while one is in transfer.
func UsesVolume(pod *corev1.Pod, volumes []transfers.Blocker) bool {
	return slices.ContainsFunc(volumes, func(b transfers.Blocker) bool {
		return (b.State == transfers.InTransfer && pod.Labels[v1alpha1.LabelVolumeTransfer] != "") ||
			slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
				return v.PersistentVolumeClaim != nil && pod.Namespace+"/"+v.PersistentVolumeClaim.ClaimName == b.Name
			})
	})
}
