package handover

import (
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// parkingRef is the claimRef of a disk that no pod can mount. Without a UID, the volume counts as reserved, not as released.
func parkingRef() *corev1.ObjectReference {
	return &corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: v1alpha1.SystemNamespace, Name: "handover-fence"}
}

// TenantNamespace returns the namespace in the cloud that has the twins of a namespace of home, or "". cloud is the
// Peering in the provider.
func TenantNamespace(cloud *v1alpha1.Peering, namespace string) string {
	if cloud.Status.Tenant != nil {
		for _, ns := range cloud.Status.Tenant.Namespaces {
			if ns.Name == namespace {
				return ns.RemoteName
			}
		}
	}
	return ""
}

func (p *planner) volume(d Disk) *corev1.PersistentVolume {
	return Get[corev1.PersistentVolume](p.Cloud.Objects, "", d.Volume)
}

// pvcName returns the PVC in the cloud through which the pods of one side mount a disk.
func (p *planner) pvcName(side Side, d Disk) (namespace, name string) {
	if side == Home {
		return d.TwinNamespace, d.Twin
	}
	return p.Namespace, d.PVC
}

func (p *planner) pvc(side Side, d Disk) *corev1.PersistentVolumeClaim {
	namespace, name := p.pvcName(side, d)
	return Get[corev1.PersistentVolumeClaim](p.Cloud.Objects, namespace, name)
}

func isClaimedBy(pv *corev1.PersistentVolume, namespace, name string) bool {
	return pv != nil && pv.Spec.ClaimRef != nil && pv.Spec.ClaimRef.Namespace == namespace && pv.Spec.ClaimRef.Name == name
}

func isParked(pv *corev1.PersistentVolume) bool {
	return isClaimedBy(pv, parkingRef().Namespace, parkingRef().Name)
}

// owns reports whether new pods of one side can mount a disk.
func (p *planner) owns(side Side, d Disk) bool {
	pv := p.volume(d)
	pvc := p.pvc(side, d)
	return pvc != nil && pvc.DeletionTimestamp == nil && isClaimedBy(pv, pvc.Namespace, pvc.Name) && pv.Spec.ClaimRef.UID == pvc.UID
}

// isRestoring reports whether a twin PVC was deleted, and the cloud's controller will create it again on the same disk.
// It does so while the disk's claimRef names the twin.
func (p *planner) isRestoring(d Disk) bool {
	if pv := p.volume(d); pv != nil && pv.Labels[v1alpha1.LabelRetainedFor] != "" {
		return true
	}
	twin := p.pvc(Home, d)
	return twin != nil && twin.DeletionTimestamp != nil && slices.Contains(twin.Finalizers, v1alpha1.FinalizerRetainDisk)
}

func (p *planner) setReclaimPolicy(d Disk, policy corev1.PersistentVolumeReclaimPolicy) *Step {
	return patch(Cloud, p.volume(d), func(pv *corev1.PersistentVolume) {
		pv.Spec.PersistentVolumeReclaimPolicy = policy
		if pv.Labels[v1alpha1.LabelRetainedFor] != "" { // the cloud's controller sets the policy when it has restored the twin
			pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
			set(&pv.Annotations, v1alpha1.AnnotationPolicyAfterRestore, string(policy))
		}
	})
}

func retainPVCs() *appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy {
	const retain = appsv1.RetainPersistentVolumeClaimRetentionPolicyType
	return &appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{WhenDeleted: retain, WhenScaled: retain}
}

// setRetention sets the PVC retention policy of a StatefulSet, if it had one that deletes PVCs.
func (p *planner) setRetention(side Side, w Workload, policy *appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy) *Step {
	set, _ := p.workload(side, w).(*appsv1.StatefulSet)
	if w.Retention == nil {
		return nil
	}
	return patch(side, set, func(o *appsv1.StatefulSet) { o.Spec.PersistentVolumeClaimRetentionPolicy = policy })
}

// deletesPVCs reports whether o is a StatefulSet that deletes PVCs when it is scaled down or deleted.
func deletesPVCs(o Object) bool {
	set, ok := o.(*appsv1.StatefulSet)
	if !ok {
		return false
	}
	policy := set.Spec.PersistentVolumeClaimRetentionPolicy
	return policy != nil && *policy != *retainPVCs()
}

// removeWithoutPVCs returns the next step in deleting an object. A StatefulSet whose retention policy would delete its
// PVCs too is first held at zero replicas, which also makes it retain them.
func (p *planner) removeWithoutPVCs(side Side, o Object) *Step {
	if deletesPVCs(o) {
		return patch(side, o, func(o Object) { p.hold(side, o, 0) })
	}
	return remove(side, o)
}

// retainDisks makes sure that no deletion destroys data.
func (p *planner) retainDisks() *Step {
	return first(
		func() *Step {
			return each(p.record.Disks, func(d Disk) *Step { return p.setReclaimPolicy(d, corev1.PersistentVolumeReclaimRetain) })
		},
		func() *Step {
			return each(p.record.Workloads, func(w Workload) *Step { return p.setRetention(Home, w, retainPVCs()) })
		})
}

// reserveDisks creates the native PVCs, so that no native pod starts on an empty disk.
func (p *planner) reserveDisks() *Step { return each(p.record.Disks, p.reserve) }

func (p *planner) reserve(d Disk) *Step {
	pvc := p.pvc(Cloud, d)
	if pvc == nil {
		return create(Cloud, p.nativePVC(d))
	}
	if pvc.DeletionTimestamp != nil {
		s := wait("the deleted PVC %s in the cloud to go away, so that it can be created again", d.PVC)
		s.Remedy = "Restart the pods that mount it. Its disk is retained."
		return s
	}
	return p.checkNativePVC(d)
}

// nativePVC returns a PVC that stays Pending until it is given the disk.
func (p *planner) nativePVC(d Disk) *corev1.PersistentVolumeClaim {
	pv := p.volume(d)
	pvc := &corev1.PersistentVolumeClaim{ObjectMeta: named(p.Namespace, d.PVC), Spec: corev1.PersistentVolumeClaimSpec{
		VolumeName: pv.Name, StorageClassName: &pv.Spec.StorageClassName, AccessModes: pv.Spec.AccessModes, VolumeMode: pv.Spec.VolumeMode,
		VolumeAttributesClassName: pv.Spec.VolumeAttributesClassName, Resources: corev1.VolumeResourceRequirements{Requests: pv.Spec.Capacity},
	}}
	if home := Get[corev1.PersistentVolumeClaim](p.Home.Objects, p.Namespace, d.PVC); home != nil {
		pvc.Labels = userKeys(home.Labels)
		pvc.Annotations = userKeys(home.Annotations)
		// The manifests can be applied only if they agree in the immutable fields, and do not lower the request.
		pvc.Spec.AccessModes = home.Spec.AccessModes
		if home.Spec.Resources.Requests.Storage().Cmp(*pv.Spec.Capacity.Storage()) < 0 {
			pvc.Spec.Resources = home.Spec.Resources
		}
	}

	set(&pvc.Labels, v1alpha1.LabelHandover, copied)
	return pvc
}

func (p *planner) quota() *corev1.ResourceQuota {
	q := &corev1.ResourceQuota{ObjectMeta: named(p.Namespace, "spillway-handover")}
	set(&q.Labels, v1alpha1.LabelHandover, copied)
	q.Spec.Hard = corev1.ResourceList{corev1.ResourcePersistentVolumeClaims: *resource.NewQuantity(int64(len(p.record.Disks)), resource.DecimalSI)}
	return q
}

// limitPVCs forbids other PVCs while a StatefulSet is split. Manifests that are applied in the cloud meanwhile would raise
// its replicas above ordinals.start, and so start new ordinals on empty disks.
func (p *planner) limitPVCs() *Step {
	willSplit := func(w Workload) bool {
		native := p.workload(Cloud, w)
		if w.Kind != v1alpha1.WorkloadStatefulSet || w.Replicas < 2 {
			return false
		}
		if p.to == Home {
			return (isCopy(native) && native.GetDeletionTimestamp() == nil) || replicasOf(native) > 0
		}
		return native == nil || p.isHeld(native)
	}

	needed := len(p.record.Disks) > 0 && slices.ContainsFunc(p.record.Workloads, willSplit)
	if !needed || slices.ContainsFunc(p.record.Workloads, p.hasEphemeralVolume) {
		return nil
	}
	return p.createMissing(Cloud, []Object{p.quota()})
}

func (p *planner) hasEphemeralVolume(w Workload) bool {
	t := TemplateOf(p.workload(Home, w))
	return t != nil && slices.ContainsFunc(t.Spec.Volumes, func(v corev1.Volume) bool { return v.Ephemeral != nil })
}

func (p *planner) unlimitPVCs() *Step { return remove(Cloud, p.Cloud.Find(p.quota())) }

// moveDisks returns a rule that passes to the other side the disks whose Disk.User is user. The pods that mounted them
// must be stopped.
func (p *planner) moveDisks(user string) func() *Step {
	return func() *Step {
		return each(p.record.Disks, func(d Disk) *Step {
			if d.User != user {
				return nil
			}
			return p.moveDisk(d)
		})
	}
}

func (p *planner) moveDisk(d Disk) *Step {
	pv := p.volume(d)
	target := p.pvc(p.to, d)
	namespace, name := p.pvcName(p.from, d)
	toNamespace, toName := p.pvcName(p.to, d)
	switch {
	case p.owns(p.to, d) && target.Status.Phase == corev1.ClaimBound:
		return nil
	case p.owns(p.to, d):
		// Without an update, the PVC is bound only at the controller's next resync.
		if s := patch(Cloud, target, func(o *corev1.PersistentVolumeClaim) {
			set(&o.Annotations, v1alpha1.AnnotationHandoverHold, pv.ResourceVersion)
		}); s != nil {
			return s
		}
		return p.down(wait("PVC %s/%s to be bound", toNamespace, toName))
	case pv == nil:
		return p.volumeDeleted(d)
	case p.to == Home && !p.canReturn(d):
		return p.checkWayBack()
	case p.to == Home && p.isRestoring(d) && isClaimedBy(pv, toNamespace, toName):
		return nil
	case p.to == Home && target == nil:
		return wait("the cloud's controller to restore PVC %s/%s", toNamespace, toName)
	case p.to == Cloud && (target == nil || target.DeletionTimestamp != nil || target.Spec.VolumeName != d.Volume):
		return p.reserve(d)
	case pv.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain:
		return p.setReclaimPolicy(d, corev1.PersistentVolumeReclaimRetain)
	case !isParked(pv) && !isClaimedBy(pv, namespace, name) && !isClaimedBy(pv, toNamespace, toName):
		return stop("Find out who has changed its claimRef, and restore it.", "the PersistentVolume %s no longer belongs to PVC %s", d.Volume, d.PVC)
	}

	// A kubelet mounts a volume only if its claimRef names the pod's PVC. So once the disk is parked, only pods that were
	// bound to a node before can have it, and Facts has all of those.
	if s := p.awaitUnmount(p.from, d); s != nil {
		return s
	}
	if !isParked(pv) {
		return patch(Cloud, pv, func(o *corev1.PersistentVolume) { o.Spec.ClaimRef = parkingRef() })
	}
	return bind(pv, target)
}

// awaitUnmount waits until no pod of one side that is bound to a node refers to a disk.
func (p *planner) awaitUnmount(side Side, d Disk) *Step {
	namespace, name := p.pvcName(side, d)
	for _, pod := range podsMounting(p.Cloud.Objects, namespace, name) {
		if pod.Spec.NodeName != "" {
			return wait("pod %s/%s on node %s to release PVC %s", namespace, pod.Name, pod.Spec.NodeName, name)
		}
	}
	return nil
}

func bind(pv *corev1.PersistentVolume, pvc *corev1.PersistentVolumeClaim) *Step {
	return patch(Cloud, pv, func(o *corev1.PersistentVolume) {
		o.Spec.ClaimRef = parkingRef()
		o.Spec.ClaimRef.Namespace = pvc.Namespace
		o.Spec.ClaimRef.Name = pvc.Name
		o.Spec.ClaimRef.UID = pvc.UID
	})
}

// unparkIfScaledUp returns the parked disks of a workload to their twin PVCs if another client has scaled it. The
// handover stops then, and the pods that were started at home need their disks.
func (p *planner) unparkIfScaledUp(w Workload) *Step {
	if p.checkHold(w) == nil {
		return nil
	}

	for _, d := range p.record.Disks {
		mayReturn := p.canReturn(d) && p.pvc(Home, d) != nil && p.awaitUnmount(Cloud, d) == nil
		isStranded := d.User == "" || slices.Contains(p.disksOf(w), d)
		if pv := p.volume(d); isParked(pv) && mayReturn && isStranded {
			return bind(pv, p.pvc(Home, d))
		}
	}
	return nil
}

// restorePolicies restores the retention and reclaim policies, after the disks have reached their final owner.
func (p *planner) restorePolicies(side Side) func() *Step {
	return func() *Step {
		if s := each(p.record.Workloads, func(w Workload) *Step { return p.setRetention(side, w, w.Retention) }); s != nil {
			return s
		}
		return each(p.record.Disks, func(d Disk) *Step {
			if !p.owns(side, d) || (side == Cloud && d.Retained) {
				return nil
			}
			return p.setReclaimPolicy(d, d.ReclaimPolicy)
		})
	}
}
