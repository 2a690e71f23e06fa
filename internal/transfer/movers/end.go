package movers

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// end is one of the movers of a transfer. Its Job, Secret and NetworkPolicy have the same name.
type end struct {
	transfer *v1alpha1.VolumeTransfer
	role     mover.Role
}

// endsOf returns, of the sender and the receiver, the one at home and the one in the peer.
func endsOf(transfer *v1alpha1.VolumeTransfer) (home, remote end) {
	sender := end{transfer, mover.Sender}
	if transfer.Spec.From == "" {
		return sender, sender.other()
	}
	return sender.other(), sender
}

// other returns the receiver for the sender, and the reverse.
func (e end) other() end {
	if e.role == mover.Sender {
		return end{e.transfer, mover.Receiver}
	}
	return end{e.transfer, mover.Sender}
}

// atSource reports whether the mover mounts the source.
func (e end) atSource() bool { return e.role == mover.Sender || e.role == mover.Auditor }

// peer returns where the mover runs, or "" for home.
func (e end) peer() string {
	if e.atSource() {
		return e.transfer.Spec.From
	}
	return e.transfer.Spec.To
}

// String names the mover in messages.
func (e end) String() string {
	if e.peer() == "" {
		return fmt.Sprintf("the %s at home", e.role)
	}
	return fmt.Sprintf("the %s in %s", e.role, e.peer())
}

func (e end) name() string { return volumes.MoverName(e.transfer, string(e.role)) }

func (e end) meta() metav1.ObjectMeta {
	return objectMeta(e.transfer, e.transfer.Spec.Namespace, e.name())
}

// pvcs returns the names of the PVCs that the mover mounts.
func (e end) pvcs(spec Spec) []string {
	switch {
	case e.atSource():
		return spec.SourcePVCs
	case e.role == mover.Holder && e.peer() == "": // at home, the target's first name must be detached before the pod starts
		return nil
	}
	return spec.TargetPVCs
}

// pods returns the mover's pods that may have a volume mounted, or still tell why they failed. It goes by name, because
// a pod loses its owner if its Job is deleted without its dependents.
func (e end) pods(all []corev1.Pod) (out []*corev1.Pod) {
	for i := range all {
		if pod := &all[i]; strings.HasPrefix(pod.Name, e.name()+"-") && !isRemoved(pod) {
			out = append(out, pod)
		}
	}
	return out
}

// isRemoved reports whether only a finalizer keeps the object of a pod that has ended.
func isRemoved(pod *corev1.Pod) bool {
	return podstatus.IsTerminal(pod) && pod.DeletionGracePeriodSeconds != nil && *pod.DeletionGracePeriodSeconds == 0
}

// isActive reports whether a pod has neither ended nor been deleted.
func isActive(pod *corev1.Pod) bool {
	return pod != nil && pod.DeletionTimestamp == nil && !podstatus.IsTerminal(pod)
}

// runningPod returns the pod that is running, or nil.
func runningPod(pods []*corev1.Pod) *corev1.Pod {
	for _, pod := range pods {
		if isActive(pod) && pod.Status.Phase == corev1.PodRunning {
			return pod
		}
	}
	return nil
}

func shortHash(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:6])
}

func objectMeta(transfer *v1alpha1.VolumeTransfer, namespace, name string) metav1.ObjectMeta {
	owner := metav1.NewControllerRef(transfer, v1alpha1.GroupVersion.WithKind(v1alpha1.VolumeTransferKind))
	owner.BlockOwnerDeletion = nil // would need permission to update the transfer's finalizers
	return metav1.ObjectMeta{
		Name: name, Namespace: namespace, Labels: map[string]string{v1alpha1.LabelVolumeTransfer: transfer.Name},
		OwnerReferences: []metav1.OwnerReference{*owner},
	}
}
