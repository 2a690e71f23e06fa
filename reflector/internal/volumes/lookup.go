package volumes

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// TwinPVCName returns the name of a PVC's twin. It implements translate.Env.ClaimName.
func (c *Controller) TwinPVCName(ns *core.RemoteNamespace, name string) string {
	if twin := c.twinInputFor(ns, name).twin; twin != nil {
		return twin.Name
	}
	return name
}

// MissingEphemeralPVC names an ephemeral volume's PVC that is not bound at home yet, or returns "". A kubelet waits for
// it too, and until then the StorageClass at the peer is unknown.
func (c *Controller) MissingEphemeralPVC(pod *corev1.Pod) string {
	for _, name := range translate.EphemeralClaims(pod) {
		pvc, ok := c.pvcs.Local.Get(pod.Namespace, name)
		if !ok || (usesOurProvisioner(pvc) && c.volumeOf(pvc) == nil) {
			return fmt.Sprintf("%s %s", core.KindPVC, name)
		}
	}
	return ""
}

// EphemeralClasses implements translate.Env.EphemeralClass for the pods of a local namespace.
func (c *Controller) EphemeralClasses(namespace string) func(pvc string) (class string, known bool) {
	return func(name string) (string, bool) {
		pvc, ok := c.pvcs.Local.Get(namespace, name)
		if !ok {
			return "", false
		}
		pv := c.volumeOf(pvc)
		if pv == nil || peerOf(pv) == "" {
			return "", false
		}
		return classOf(pv), true
	}
}

// LocalPVCOf returns the PVC at home whose twin an Event is about, or nil.
func (c *Controller) LocalPVCOf(ns *core.RemoteNamespace, e *corev1.Event) *corev1.PersistentVolumeClaim {
	if twin, ok := twinPVCs(ns).Get(ns.Remote, e.InvolvedObject.Name); ok {
		if twin.UID != e.InvolvedObject.UID {
			return nil
		}
		return c.pvcOfTwin(ns, twin)
	}

	// The peer's PVC of an ephemeral volume is in no cache. Its age tells it from that of an earlier pod with the same
	// name.
	in := c.twinInputFor(ns, e.InvolvedObject.Name)
	if !in.isInPeer() || !in.isEphemeral() || !in.ownerOnNode {
		return nil
	}
	if pod, ok := ns.Twins.Get(ns.Remote, ephemeralOwner(in.local).Name); ok && !e.CreationTimestamp.Before(&pod.CreationTimestamp) {
		return in.local
	}
	return nil
}

// pvcOfTwin returns the PVC at home that is bound to the data of a twin, or nil. Of several, the user's is preferred.
func (c *Controller) pvcOfTwin(ns *core.RemoteNamespace, twin *corev1.PersistentVolumeClaim) (found *corev1.PersistentVolumeClaim) {
	for _, pv := range c.pvs.Index(indexUID, string(core.OriginUID(twin))) {
		if in := c.twinInputFor(ns, claimRef(pv).Name); in.twin != nil && in.twin.UID == twin.UID && (found == nil || !in.isSecondary()) {
			found = in.local
		}
	}
	return found
}

// PVC returns a cached local PVC. The caller must not modify it.
func (c *Controller) PVC(namespace, name string) (*corev1.PersistentVolumeClaim, bool) {
	return c.pvcs.Local.Get(namespace, name)
}
