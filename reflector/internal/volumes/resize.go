package volumes

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// annotationResizer on a PVC names the CSI driver that has expanded its in-tree volume. That driver's resizer then acts
// on the PVC whatever its volume is.
const annotationResizer = "volume.kubernetes.io/storage-resizer"

// resizeStep is the next write for a PVC that requests more storage than it has.
type resizeStep string

const (
	resizeNone      resizeStep = "none"
	resizeTakeOver  resizeStep = "take over"   // remove annotationResizer, which is left from before a transfer
	resizeBacking   resizeStep = "backing PVC" // raise the request of the backing PVC at home
	resizeVolume    resizeStep = "volume"      // raise the capacity of the volume
	resizePVCStatus resizeStep = "PVC status"  // raise the capacity in the status of the PVC
)

// planResize returns the next step for a PVC and its volume. backing is the twin or the backing PVC at home, and may be
// nil.
func planResize(pvc *corev1.PersistentVolumeClaim, pv *corev1.PersistentVolume, backing *corev1.PersistentVolumeClaim) resizeStep {
	requested := storage(pvc.Spec.Resources.Requests)
	volume := storage(pv.Spec.Capacity)
	capacity := storage(pvc.Status.Capacity)
	atHome := peerOf(pv) == ""
	switch {
	case !atHome && pvc.Annotations[annotationResizer] != "":
		return resizeTakeOver
	case pvc.Status.Phase != corev1.ClaimBound || (requested.Cmp(capacity) <= 0 && capacity.Cmp(volume) >= 0):
		return resizeNone
	case atHome && backing != nil && requested.Cmp(storage(backing.Spec.Resources.Requests)) > 0:
		return resizeBacking
	case atHome && pv.Spec.CSI != nil:
		// The driver's resizer expands every PV that names the driver. The kubelet then expands the file system, but only
		// while the PVC reports less capacity than its PV.
		return resizeNone
	case requested.Cmp(volume) <= 0 && capacity.Cmp(volume) < 0:
		return resizePVCStatus
	case backing != nil && requested.Cmp(volume) > 0 && requested.Cmp(storage(backing.Status.Capacity)) <= 0:
		return resizeVolume
	}

	return resizeNone
}

func storage(list corev1.ResourceList) resource.Quantity { return list[corev1.ResourceStorage] }

// resize performs the next step for a volume whose PVC requests more storage, and otherwise reports the state of the
// peer's resize.
func (c *Controller) resize(ctx context.Context, pv *corev1.PersistentVolume, pvc *corev1.PersistentVolumeClaim) (time.Duration, error) {
	var err error
	backing := c.backingPVC(pv)
	requested := storage(pvc.Spec.Resources.Requests)
	switch planResize(pvc, pv, backing) {
	case resizeTakeOver:
		err = c.patchPVC(ctx, pvc, jsonObject{"metadata": jsonObject{"annotations": jsonObject{annotationResizer: nil}}})
	case resizeBacking:
		err = c.patchPVC(ctx, backing,
			jsonObject{"spec": jsonObject{"resources": jsonObject{"requests": jsonObject{"storage": requested}}}})
		if _, rejected := core.RejectionReason(err); rejected {
			c.home.Config.Events.Eventf(pvc, corev1.EventTypeWarning, reasonResizeFailed, "backing PVC %s/%s: %s",
				backing.Namespace, backing.Name, core.StatusMessage(err))
			return core.RejectedRetryInterval, nil
		}
	case resizeVolume:
		err = c.patchVolume(ctx, pv.Name, jsonObject{"spec": jsonObject{"capacity": jsonObject{"storage": requested}}})
	case resizePVCStatus:
		err = c.patchPVC(ctx, pvc, jsonObject{"status": jsonObject{"capacity": jsonObject{"storage": storage(pv.Spec.Capacity)}}}, "status")
	case resizeNone:
		if ns := c.remoteNamespaceOf(pv); ns != nil && backing != nil {
			return c.syncConditions(ctx, ns, pvc, backing)
		}
	}
	if err != nil {
		return 0, fmt.Errorf("resize volume %s: %w", pv.Name, err)
	}

	return 0, nil
}

// syncConditions copies the resize conditions of a twin to its PVC. Operators read them to know when to restart a pod.
func (c *Controller) syncConditions(ctx context.Context, ns *core.RemoteNamespace,
	pvc, twin *corev1.PersistentVolumeClaim) (time.Duration, error) {
	want := translate.PersistentVolumeClaimConditions(pvc, twin, ns.Remote)
	if slices.EqualFunc(want, pvc.Status.Conditions, func(a, b corev1.PersistentVolumeClaimCondition) bool {
		return apiequality.Semantic.DeepEqual(a, b)
	}) {
		return 0, nil
	}
	if wait := ns.Pair.StatusLimiter.Reserve(ns.Pair.KeyFor(core.KindPVC, pvc.Namespace, pvc.Name), time.Now()); wait > 0 {
		return wait, nil
	}

	patch := jsonObject{"metadata": jsonObject{"resourceVersion": pvc.ResourceVersion}, "status": jsonObject{"conditions": want}}
	if err := c.patchPVC(ctx, pvc, patch, "status"); err != nil {
		return 0, fmt.Errorf("patch conditions of PVC %s/%s: %w", pvc.Namespace, pvc.Name, err)
	}
	return 0, nil
}
