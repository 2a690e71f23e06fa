package volumes

import (
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	homevolumes "github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// A VolumeTransfer gives the same data several PersistentVolumes: its target, the volume that it puts under the user's
// PVC, and on the way back the retained volume. They share a volumeID. Only the user's PVC determines the twin.

// newOrdinalMark takes the place of a transfer's name for a volume that was provisioned in the peer.
const newOrdinalMark = "migration"

// isMoverPVC reports whether a transfer has created a PVC for its movers.
func isMoverPVC(pvc *corev1.PersistentVolumeClaim) bool {
	return pvc.Labels[v1alpha1.LabelVolumeTransfer] != ""
}

// isFromTransfer reports whether a transfer has created a volume, or copies into it.
func isFromTransfer(pv *corev1.PersistentVolume) bool {
	return pv.Labels[v1alpha1.LabelVolumeTransfer] != "" || transferredBy(pv) != ""
}

func transferredBy(o metav1.Object) string {
	return o.GetAnnotations()[v1alpha1.AnnotationTransferredBy]
}

// aliasesOf returns the other cached volumes that have the same data.
func (c *Controller) aliasesOf(pv *corev1.PersistentVolume) []*corev1.PersistentVolume {
	return slices.DeleteFunc(c.pvs.Index(indexUID, string(volumeID(pv))), func(other *corev1.PersistentVolume) bool {
		return other.Name == pv.Name || peerOf(other) != peerOf(pv)
	})
}

// transferMark returns the value of AnnotationTransferredBy for the twin: that of a volume that a transfer has put under
// a PVC, or of a new ordinal. It is empty once the twin is only a retained disk.
func (in *twinInput) transferMark() string {
	mark := markOf(in.pv)
	for _, alias := range in.aliases {
		mark = max(mark, markOf(alias)) // any order gives the same result
	}
	return mark
}

func markOf(pv *corev1.PersistentVolume) string {
	if homevolumes.IsNewOrdinal(pv) {
		return newOrdinalMark
	}
	return transferredBy(pv)
}

// isSecondary reports whether the PVC must leave the size, labels and annotations of its twin to another.
func (in *twinInput) isSecondary() bool {
	return isMoverPVC(in.local) || (markOf(in.pv) == "" && in.transferMark() != "")
}

// setTransferMark sets or removes AnnotationTransferredBy, and with it the request to retain the disk.
func setTransferMark(twin *corev1.PersistentVolumeClaim, mark string) {
	if mark == "" {
		delete(twin.Annotations, v1alpha1.AnnotationTransferredBy)
		delete(twin.Annotations, v1alpha1.AnnotationRetainDisk)
		return
	}

	metav1.SetMetaDataAnnotation(&twin.ObjectMeta, v1alpha1.AnnotationTransferredBy, mark)
	metav1.SetMetaDataAnnotation(&twin.ObjectMeta, v1alpha1.AnnotationRetainDisk, "true")
}

// planSecondaryTwin is planTwin for a secondary PVC whose twin exists. It corrects only the annotations that protect
// the twin.
func planSecondaryTwin(in *twinInput) (want *corev1.PersistentVolumeClaim, skip bool, err error) {
	want = translate.RefreshPersistentVolumeClaim(in.twin)
	setTransferMark(want, in.transferMark())
	if maps.Equal(want.Annotations, in.twin.Annotations) {
		return nil, true, nil
	}
	return want, false, nil
}

// confirmReclaim returns an error unless a live read shows that no volume needs a twin that is about to be deleted. It
// reads only if a transfer may have created a volume that is not cached yet.
func (c *Controller) confirmReclaim(ctx context.Context, peer string, twin *corev1.PersistentVolumeClaim) error {
	id := core.OriginUID(twin)
	if transferredBy(twin) == "" && !slices.ContainsFunc(c.pvs.Index(indexUID, string(id)), isFromTransfer) {
		return nil
	}

	list, err := c.home.Config.Client.CoreV1().PersistentVolumes().List(ctx,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + peer})
	if err != nil {
		return fmt.Errorf("list the volumes in peer %s: %w", peer, err)
	}

	for i := range list.Items {
		if pv := &list.Items[i]; volumeID(pv) == id && !shouldDelete(pv) {
			return fmt.Errorf("volume %s still needs PVC %s/%s in peer %s", pv.Name, twin.Namespace, twin.Name, peer)
		}
	}
	return nil
}

// ConfirmMounts returns an error unless live reads show that each PVC of a pod is still bound to the volume whose twin
// the pod's twin mounts. A transfer stops writers by unbinding the volume, and the caches may not even show that it has
// begun. A kubelet makes the same check before it mounts.
//
// If a volume has AnnotationUnused, markUsed is not nil, and must succeed before the twin is created.
func (c *Controller) ConfirmMounts(ctx context.Context, p *core.Pair, local, twin *corev1.Pod) (
	markUsed func(context.Context) error, _ error,
) {
	var unused []*corev1.PersistentVolume
	mounted := translate.Claims(&twin.Spec)
	for i, name := range translate.Claims(&local.Spec) {
		pvc, ok := c.pvcs.Local.Get(local.Namespace, name)
		if !ok {
			return nil, fmt.Errorf("PVC %s/%s no longer exists", local.Namespace, name)
		}

		pv, err := c.home.Config.Client.CoreV1().PersistentVolumes().Get(ctx, pvc.Spec.VolumeName, metav1.GetOptions{})
		if err != nil {
			return nil, fmt.Errorf("get the volume of PVC %s/%s: %w", local.Namespace, name, err)
		}
		if !c.isInPeer(p, pv) || !isBoundTo(pv, pvc) ||
			(stateOf(pv) == twinCreated && pv.Annotations[v1alpha1.AnnotationTwinName] != mounted[i]) {
			return nil, fmt.Errorf("PVC %s/%s is no longer bound to the data of PVC %s in peer %s", local.Namespace, name, mounted[i], p.Config.Peer)
		}
		if metav1.HasAnnotation(pv.ObjectMeta, v1alpha1.AnnotationUnused) && !slices.ContainsFunc(unused,
			func(o *corev1.PersistentVolume) bool { return o.Name == pv.Name }) {
			unused = append(unused, pv)
		}
	}

	if len(unused) == 0 {
		return nil, nil
	}
	return func(ctx context.Context) error { return c.markUsed(ctx, unused) }, nil
}

// markUsed removes AnnotationUnused. It fails if a volume has changed since it was read, because it may be fenced by now.
func (c *Controller) markUsed(ctx context.Context, pvs []*corev1.PersistentVolume) error {
	for _, pv := range pvs {
		patch := fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q,"annotations":{%q:null}}}`, pv.ResourceVersion, v1alpha1.AnnotationUnused)
		_, err := c.home.Config.Client.CoreV1().PersistentVolumes().Patch(ctx, pv.Name, types.MergePatchType, patch,
			metav1.PatchOptions{FieldManager: core.FieldManager})
		if err != nil { // not wrapped, or it would be taken for the peer's answer
			return fmt.Errorf("mark volume %s as used: %s", pv.Name, err.Error())
		}
	}
	return nil
}
