package transfer

import (
	"slices"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/transfer/movers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Facts are the results of live reads, made after the transfer was read and in the order of the fields. The order
// matters: a pod that is missing from a list proves something only if its volume was fenced before.
type Facts struct {
	Now time.Time
	// Nonce is a random value that no earlier Facts had.
	Nonce string
	// MigrationGone is true if the transfer's Migration does not exist. It is the only fact that a transfer needs once
	// it is Aborted or Released.
	MigrationGone bool
	// MigrationUID is the UID of the Migration that has that name now, or empty. Only a restored transfer needs it.
	MigrationUID types.UID

	// PVCs has those of PVCNames that exist, and Volumes those of VolumeNames.
	PVCs    map[string]*corev1.PersistentVolumeClaim
	Volumes map[string]*corev1.PersistentVolume
	// Pods has at least those pods of the namespace that mount one of PVCNames.
	Pods []*corev1.Pod
	// DeletedPods has the last state, if known, of those status.pods that are missing from Pods. A pod that was already
	// terminating when the transfer found it has no finalizer, and can stop and disappear between two passes.
	DeletedPods []*corev1.Pod
	// Nodes has the existing nodes of those status.pods that have a goneTime.
	Nodes map[string]*corev1.Node
	// Workload is nil if it does not exist.
	Workload *Workload
	// Peer is needed only before the commit, and Classes only while the transfer has no phase.
	Peer    Peer
	Classes []*storagev1.StorageClass

	// The remaining facts are expensive or can hang, so Plan asks for each with a step of the same name.

	SyncMovers Result[movers.State]
	StopMovers Result[bool] // whether their pods are gone
	RunAudit   Result[movers.AuditState]
	// ListAttachments has at least the VolumeAttachments of Volumes.
	ListAttachments Result[[]*storagev1.VolumeAttachment]
	ListTransfers   Result[[]*v1alpha1.VolumeTransfer]
	// ListVolumes has at least the PersistentVolumes that name the same disk as one of Volumes.
	ListVolumes Result[[]*corev1.PersistentVolume]
	// ListTwinPods has at least those pods in the tenant namespace that mount a sourceTwin or a targetTwin.
	ListTwinPods Result[[]*corev1.Pod]
	// ListTwinPVCs has, for each peer, at least the twins of Volumes.
	ListTwinPVCs map[string]Result[[]*corev1.PersistentVolumeClaim]
}

// Result is the outcome of a request that Plan has asked for. The zero value means that it has not been made.
type Result[T any] struct {
	Done  bool
	Value T
	Err   error
}

// ResultOf returns the Result of a request that has been made.
func ResultOf[T any](value T, err error) Result[T] {
	return Result[T]{Done: true, Value: value, Err: err}
}

// Peer describes the peer of spec.from or spec.to.
type Peer struct {
	// Gone is true once the peer has been unpeered. An unreachable peer is not gone.
	Gone bool
	// Refusal is why the namespace may not send data to the peer; empty if it may.
	Refusal string
}

// Workload is what a transfer needs to know about a Deployment or StatefulSet.
type Workload struct {
	Template *corev1.PodTemplateSpec
	selector *metav1.LabelSelector
	replicas int
	// A PVC whose name is one of pvcPrefixes followed by an ordinal belongs to the pod with that ordinal.
	pvcPrefixes  []string
	firstOrdinal int
}

// FromDeployment returns the Workload of a Deployment.
func FromDeployment(d *appsv1.Deployment) *Workload {
	return &Workload{Template: &d.Spec.Template, selector: d.Spec.Selector, replicas: int(ptr.Deref(d.Spec.Replicas, 1))}
}

// FromStatefulSet returns the Workload of a StatefulSet.
func FromStatefulSet(s *appsv1.StatefulSet) *Workload {
	w := &Workload{Template: &s.Spec.Template, selector: s.Spec.Selector, replicas: int(ptr.Deref(s.Spec.Replicas, 1))}
	if s.Spec.Ordinals != nil {
		w.firstOrdinal = int(s.Spec.Ordinals.Start)
	}
	for i := range s.Spec.VolumeClaimTemplates {
		w.pvcPrefixes = append(w.pvcPrefixes, s.Spec.VolumeClaimTemplates[i].Name+"-"+s.Name+"-")
	}
	return w
}

// selects reports whether a pod belongs to the workload, which may be nil.
func (w *Workload) selects(pod *corev1.Pod) bool {
	if w == nil {
		return false
	}
	selector, err := metav1.LabelSelectorAsSelector(w.selector)
	return err == nil && selector.Matches(labels.Set(pod.Labels))
}

// desiredPods returns how many pods of the workload, which may be nil, should mount a PVC.
func (w *Workload) desiredPods(pvc string) int {
	if w == nil {
		return 0
	}

	for _, prefix := range w.pvcPrefixes {
		suffix, found := strings.CutPrefix(pvc, prefix)
		if n, err := strconv.Atoi(suffix); found && err == nil && n >= w.firstOrdinal && n < w.firstOrdinal+w.replicas {
			return 1
		}
	}

	if Mounts(&w.Template.Spec, pvc) {
		return w.replicas
	}
	return 0
}

// Mounts reports whether a pod mounts one of the PVCs.
func Mounts(spec *corev1.PodSpec, pvcs ...string) bool {
	return slices.ContainsFunc(spec.Volumes, func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil && slices.Contains(pvcs, v.PersistentVolumeClaim.ClaimName)
	})
}

// PVCNames returns the names of the PVCs that Plan needs.
func PVCNames(t *v1alpha1.VolumeTransfer) (names []string) {
	for _, pvc := range t.Spec.PVCs {
		names = append(names, pvc.Name)
	}
	for i := range t.Status.Volumes {
		names = append(names, t.Status.Volumes[i].SourcePVC, t.Status.Volumes[i].TargetPVC)
	}
	return distinct(names)
}

// VolumeNames returns the names of the PersistentVolumes that Plan needs, given Facts.PVCs.
func VolumeNames(t *v1alpha1.VolumeTransfer, pvcs map[string]*corev1.PersistentVolumeClaim) (names []string) {
	for _, pvc := range pvcs {
		names = append(names, pvc.Spec.VolumeName)
	}
	for i := range t.Status.Volumes {
		v := &t.Status.Volumes[i]
		names = append(names, v.Volume, v.RetainedVolume, v.TargetVolume)
	}
	return distinct(names)
}

func distinct(names []string) []string {
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}
