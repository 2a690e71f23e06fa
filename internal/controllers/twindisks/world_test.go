package twindisks

import (
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	pvcProtection = "kubernetes.io/pvc-protection"
	policyDelete  = corev1.PersistentVolumeReclaimDelete
	policyRetain  = corev1.PersistentVolumeReclaimRetain
)

// world is a provider with one twin and its disk. The disk is destroyed when pv becomes nil.
type world struct {
	input
	mounted   bool
	quotaFull bool
	created   int
}

func storage(size string) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(size)}
}

func tenantNamespace() *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop-1", Labels: map[string]string{v1alpha1.LabelTenant: "home"}}}
}

// newWorld returns a world whose twin requests retention, and has no finalizer of the controller yet.
func newWorld() *world {
	w := &world{}
	w.name = cache.NewObjectName("shop-1", "data")
	w.namespace = tenantNamespace()
	w.peerings = []v1alpha1.Peering{{Spec: v1alpha1.PeeringSpec{ClusterID: "home", Share: &v1alpha1.Share{Resources: storage("1Gi")}}}}

	w.twin = &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "shop-1", Name: "data", UID: "first", Finalizers: []string{pvcProtection},
			Annotations: map[string]string{
				v1alpha1.AnnotationRetainDisk: "true", v1alpha1.AnnotationOriginUID: "origin", v1alpha1.AnnotationTransferredBy: "t",
			},
		},
		Spec:   corev1.PersistentVolumeClaimSpec{VolumeName: "disk", Resources: corev1.VolumeResourceRequirements{Requests: storage("1Gi")}},
		Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound},
	}

	w.pv = &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: "disk", ResourceVersion: "7"},
		Spec: corev1.PersistentVolumeSpec{
			Capacity: storage("4Gi"), PersistentVolumeReclaimPolicy: policyDelete,
			ClaimRef: &corev1.ObjectReference{Namespace: "shop-1", Name: "data", UID: "first"},
		},
		Status: corev1.PersistentVolumeStatus{Phase: corev1.VolumeBound},
	}
	return w
}

// planWrite plans a step now, and returns a function that makes its write, unless the object has changed by then.
func (w *world) planWrite() (write func()) {
	read := w.input
	read.twin = w.twin.DeepCopy()
	read.pv = w.pv.DeepCopy()
	next := plan(&read)

	return func() {
		admitsPVC := w.namespace != nil && w.namespace.DeletionTimestamp == nil && !w.quotaFull
		switch {
		case next.patchPV != nil && equality.Semantic.DeepEqual(read.pv, w.pv):
			w.pv = next.patchPV
		case next.patchTwin != nil && equality.Semantic.DeepEqual(read.twin, w.twin):
			w.twin = next.patchTwin
		case next.createTwin != nil && w.twin == nil && admitsPVC:
			w.created++
			w.twin = next.createTwin
			w.twin.UID = types.UID(strconv.Itoa(w.created))
			w.twin.Finalizers = append(w.twin.Finalizers, pvcProtection)
		}
	}
}

func (w *world) deleteTwin() {
	if w.twin != nil {
		w.twin.DeletionTimestamp = new(metav1.Unix(1, 0))
	}
}

func (w *world) deleteNamespace() {
	if w.namespace != nil {
		w.namespace.DeletionTimestamp = new(metav1.Unix(1, 0))
		w.mounted = false
		w.deleteTwin()
	}
}

func (w *world) dropFinalizer(name string) {
	w.twin.Finalizers = slices.DeleteFunc(w.twin.Finalizers, func(f string) bool { return f == name })
}

// reclaimAtHome is the consumer's next write after its PVC was deleted.
func (w *world) reclaimAtHome() {
	if w.twin == nil || !requestsRetention(w.twin) {
		w.deleteTwin()
		return
	}

	delete(w.twin.Annotations, v1alpha1.AnnotationRetainDisk)
	if w.twin.DeletionTimestamp == nil && w.twin.Annotations[v1alpha1.AnnotationRestoredFrom] == "" {
		w.dropFinalizer(v1alpha1.FinalizerRetainDisk)
	}
}

// handOver gives the disk to a native PVC.
func (w *world) handOver() {
	w.pv.Spec.PersistentVolumeReclaimPolicy = policyRetain
	w.pv.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "shop", Name: "data", UID: "native"}
}

func (w *world) discard() {
	w.peerings[0].Spec.Share = nil
	w.peerings[0].Annotations = map[string]string{v1alpha1.AnnotationDiscardVolumes: "true"}
	w.deleteNamespace()
}

// otherControllers returns one step of each controller that acts on the twin, its namespace or its disk.
func (w *world) otherControllers() []func() {
	return []func(){w.finalizeTwin, w.replaceNamespace, w.syncVolume, w.syncTwin, w.reclaimDisk}
}

func (w *world) finalizeTwin() {
	if w.twin == nil || w.twin.DeletionTimestamp == nil || w.mounted {
		return
	}

	w.dropFinalizer(pvcProtection)
	if len(w.twin.Finalizers) == 0 {
		w.twin = nil
	}
}

func (w *world) replaceNamespace() {
	switch {
	case w.namespace == nil && w.peerings[0].Spec.Share != nil:
		w.namespace = tenantNamespace()
	case w.namespace != nil && w.namespace.DeletionTimestamp != nil && w.twin == nil:
		w.namespace = nil
	}
}

func (w *world) syncVolume() {
	switch {
	case w.pv == nil:
	case w.pv.Spec.ClaimRef.UID == "native" || (w.twin != nil && w.ownsVolume()):
		w.pv.Status.Phase = corev1.VolumeBound
	default:
		w.pv.Status.Phase = corev1.VolumeReleased
	}
}

func (w *world) syncTwin() {
	if w.twin != nil && w.ownsVolume() {
		w.twin.Status.Phase = corev1.ClaimBound
	}
}

func (w *world) reclaimDisk() {
	if w.pv != nil && w.pv.Status.Phase == corev1.VolumeReleased && !isRetain(w.pv) {
		w.pv = nil
	}
}

// settle runs all controllers, and others, for more rounds than any sequence of steps needs.
func (w *world) settle(others ...func()) {
	for range 20 {
		w.planWrite()()
		for _, run := range append(w.otherControllers(), others...) {
			run()
		}
	}
}

// outcome describes the twin and the disk.
func (w *world) outcome() string {
	twin := "other twin"
	switch {
	case w.twin == nil:
		twin = "no twin"
	case w.twin.DeletionTimestamp != nil:
		twin = "terminating twin"
	case w.ownsVolume() && hasFinalizer(w.twin):
		twin = "protected twin"
	}

	switch {
	case w.pv == nil:
		return twin + ", no disk"
	case w.isRecorded():
		return twin + ", recorded disk"
	}
	return twin + ", policy " + string(w.pv.Spec.PersistentVolumeReclaimPolicy)
}
