// Package movers runs the movers of a VolumeTransfer as Jobs, with their keys and NetworkPolicies, and talks to the one at
// home. The sender and the receiver copy. The receiver also reserves the place of the workload's next pod, and the holder
// keeps that node until the pod is there. The auditor reads the retained disks before their release.
package movers

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Interface manages the movers of transfers. It keeps no state that a restart would lose. Methods are idempotent, do not
// wait for pods, and are safe for concurrent use with different transfers.
type Interface interface {
	// Sync creates or replaces the objects that spec needs, passes the transfer's limits to the movers, and returns
	// their state.
	Sync(ctx context.Context, spec Spec) (State, error)
	// StartFinalRound interrupts the current round and starts a final one, which scans the source again. It does
	// nothing if the current round has this nonce.
	StartFinalRound(ctx context.Context, transfer *v1alpha1.VolumeTransfer, nonce string) error
	// Stop deletes the objects of all movers but keep, and reports whether a live read shows that their pods are gone.
	Stop(ctx context.Context, transfer *v1alpha1.VolumeTransfer, keep ...mover.Role) (gone bool, err error)
	// Audit runs the auditor on spec.SourcePVCs, and returns its state.
	Audit(ctx context.Context, spec Spec) (AuditState, error)
}

// Spec describes the movers of a transfer.
type Spec struct {
	Transfer *v1alpha1.VolumeTransfer
	// SourcePVCs and TargetPVCs name the PVCs that the sender and the receiver mount, in the order of spec.pvcs.
	SourcePVCs, TargetPVCs []string
	// Template is the pod template of the workload.
	Template *corev1.PodTemplateSpec
	// Pod is the workload's pod that has the source volumes on a node, or nil. The sender runs beside it, and is
	// replaced when a pod appears on another node. Without a pod, the sender stays where it is.
	Pod *corev1.Pod
	// Connect lets the movers connect. Until then, the receiver writes nothing.
	Connect bool
	// NoSender keeps the sender from running, and so from mounting the source.
	NoSender bool
	// Reserve gives the receiver the requests and the images of the workload.
	Reserve bool
	// Hold runs the holder beside the receiver.
	Hold bool
}

// State is the observed state of the movers of a transfer.
type State struct {
	// Status is nil until the mover at home responds.
	Status *mover.Status
	// Started is true if both movers run, and wait for Spec.Connect.
	Started bool
	// ReceiverReady is true if the receiver runs, with the reservation that Spec asks for.
	ReceiverReady bool
	// Waiting explains why the movers are not connected yet, for example a pod that is unschedulable or a PVC that is
	// not provisioned.
	Waiting string
	// Refused explains why the movers can never run, for example a StorageClass that does not exist.
	Refused string
}

// AuditState is the observed state of the auditor of a transfer.
type AuditState struct {
	// Digest is empty until the auditor has read everything.
	Digest string
	// Waiting explains why the auditor is not running.
	Waiting string
}
