package v1alpha1

import (
	"slices"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TransferLimits limits the effect of a transfer on the workload and on the network.
type TransferLimits struct {
	// maxDowntime is how long the final copy may take, without the time that the pod takes to stop and start. The pod
	// is stopped only if the predicted time is shorter, and starts again at the source if the copy takes longer. For an
	// offline copy it must cover the whole copy, which is predicted from the capacity of the volumes. Defaults to 5m.
	// +optional
	// +kubebuilder:validation:XValidation:rule="self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$') && duration(self) > duration('0s')",message="maxDowntime must be a positive duration such as 30s, 10m or 1h30m"
	MaxDowntime *metav1.Duration `json:"maxDowntime,omitempty"`

	// bandwidthLimit is the maximum number of bytes per second that a transfer sends while the pod runs, such as 50Mi.
	// Defaults to no limit.
	// +optional
	BandwidthLimit *resource.Quantity `json:"bandwidthLimit,omitempty"`
}

// TransferOptions specifies how a transfer reads the source, and what it checks.
type TransferOptions struct {
	// readLimit is the maximum number of bytes per second that a transfer reads from the source while the pod runs, and
	// that the audit reads, such as 100Mi. Defaults to no limit.
	// +optional
	ReadLimit *resource.Quantity `json:"readLimit,omitempty"`

	// finalCopy is what the final round reads while the pod is down. All: every file. Changed: on ext4 and xfs, only files
	// that are not proved unchanged; the release then audits the retained disks. Defaults to All.
	// +optional
	FinalCopy FinalCopy `json:"finalCopy,omitempty"`

	// offlineCopy mounts the source only after the pod has stopped, for drivers that cannot mount a disk twice. It is
	// implied for ReadWriteOncePod volumes, and for drivers that are known to need it. Defaults to false.
	// +optional
	OfflineCopy bool `json:"offlineCopy,omitempty"`

	// runAsWorkloadUser runs the movers as the workload's user instead of root, as NFS with root_squash requires. That
	// user must own all files. It applies to movers that have not started. Defaults to false.
	// +optional
	RunAsWorkloadUser bool `json:"runAsWorkloadUser,omitempty"`

	// skipChecks lists the checks to override. FSGroup: the pod's fsGroup would change file modes at the destination.
	// PodSecurity: the pod violates the peer's Pod Security Standard. Reservation: the pod's requests and images are held
	// at the destination before it is stopped. Audit: the retained disks must match the digest before their release.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=4
	SkipChecks []TransferCheck `json:"skipChecks,omitempty"`
}

// Skips reports whether a check is overridden.
func (o *TransferOptions) Skips(check TransferCheck) bool {
	return slices.Contains(o.SkipChecks, check)
}

// FinalCopy specifies what the final round of a transfer reads.
//
// +kubebuilder:validation:Enum=All;Changed
type FinalCopy string

// Values of FinalCopy.
const (
	FinalCopyAll     FinalCopy = "All"
	FinalCopyChanged FinalCopy = "Changed"
)

// TransferCheck is a check of a transfer that can be overridden.
//
// +kubebuilder:validation:Enum=FSGroup;PodSecurity;Reservation;Audit
type TransferCheck string

// Values of TransferCheck.
const (
	TransferCheckFSGroup     TransferCheck = "FSGroup"
	TransferCheckPodSecurity TransferCheck = "PodSecurity"
	TransferCheckReservation TransferCheck = "Reservation"
	TransferCheckAudit       TransferCheck = "Audit"
)

// TransferAudit is the state of the comparison of a transfer's retained disks with its digest.
type TransferAudit string

// Values of TransferAudit.
const (
	AuditRequired TransferAudit = "Required"
	AuditRunning  TransferAudit = "Running"
	AuditPassed   TransferAudit = "Passed"
	AuditFailed   TransferAudit = "Failed"
)

// HasPods reports whether the transfer may run pods that mount its disks.
func (s *TransferState) HasPods() bool { return s.Phase.IsInProgress() || s.Audit == AuditRunning }

// IsWayBack reports whether the transfer goes home or undoes another.
func (s *VolumeTransferSpec) IsWayBack() bool { return s.To == "" || s.Rollback }
