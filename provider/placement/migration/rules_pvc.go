package migration

import (
	"cmp"
	"fmt"
	"path"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// These rules decide whether one PVC can be transferred. They run when a Migration starts, and again before each
// transfer, because PVCs appear and change in between. Their messages do not name the PVC.

// DisabledMessage explains that a cluster cannot transfer volumes.
const DisabledMessage = "volume transfers are disabled in this cluster: ask a cluster administrator to upgrade " +
	"Spillway's chart with volumeTransfers.enabled=true"

// planPVC returns how a PVC would move to a place.
func (s *Storage) planPVC(name, to string, mapping map[string]string, rollback bool) PVCPlan {
	p := PVCPlan{Name: name}
	pvc := find(s.PVCs, name)
	if pvc == nil {
		p.Refusal = "it does not exist: create it, or remove it from the template"
		return p
	}

	pv := find(s.PVs, pvc.Spec.VolumeName)
	p.StorageClass = volumes.ClassOf(pvc)
	p.Size = *pvc.Spec.Resources.Requests.Storage()
	if pv != nil {
		p.From = pv.Labels[v1alpha1.LabelPeer]
		p.Size = *pv.Spec.Capacity.Storage()
	}

	p.Refusal = cmp.Or(s.transferInProgress(pvc), unbound(pvc, pv))
	if p.Refusal != "" {
		return p
	}

	p.There = p.From == to
	if p.There {
		return p
	}

	p.TargetClass = s.targetClass(pvc, to, mapping)
	p.Refusal = cmp.Or(volumes.UntransferablePVC(pvc), ownedByOperator(pvc), volumes.UntransferableVolume(pv), resizing(pvc),
		s.unsuitableRoute(p.From, to))
	switch {
	case p.Refusal != "":
	case to == placement.Home:
		p.Refusal = s.unsuitableHomeTarget(p)
	case s.findClass(isSpillwayClass) == nil:
		p.Refusal = "no StorageClass has the provisioner " + v1alpha1.VolumeProvisioner + ": restore the chart's class spillway"
	case !rollback && s.untransferableStorage(pv) != "":
		p.Refusal = s.untransferableStorage(pv)
	default:
		p.Refusal = s.unsafeDriver(volumes.DriverOf(pv), p.StorageClass, to)
	}

	return p
}

func (s *Storage) transferInProgress(pvc *corev1.PersistentVolumeClaim) string {
	name := pvc.Annotations[v1alpha1.AnnotationTransferHold]
	for i := range s.Transfers {
		t := &s.Transfers[i]
		if t.Status.Phase.IsInProgress() && t.Spec.Namespace == pvc.Namespace && slices.Contains(pvcNames(t.Spec.PVCs), pvc.Name) {
			name = t.Name
		}
	}

	if name == "" {
		return ""
	}
	return fmt.Sprintf("VolumeTransfer %s is in progress: wait until it has ended", name)
}

func unbound(pvc *corev1.PersistentVolumeClaim, pv *corev1.PersistentVolume) string {
	switch {
	case pvc.DeletionTimestamp != nil:
		return "it is being deleted: wait until it is gone"
	case pv == nil || pvc.Status.Phase != corev1.ClaimBound:
		return "it is not bound to a volume: wait until it is Bound, and see its Events"
	}
	return ""
}

// ownedByOperator refuses any owner but a StatefulSet, which its persistentVolumeClaimRetentionPolicy sets.
func ownedByOperator(pvc *corev1.PersistentVolumeClaim) string {
	for _, owner := range pvc.OwnerReferences {
		if owner.APIVersion != "apps/v1" || owner.Kind != "StatefulSet" {
			return fmt.Sprintf("%s %s owns it, and may replace it during the switch: move the data with that operator",
				owner.Kind, owner.Name)
		}
	}
	return ""
}

func resizing(pvc *corev1.PersistentVolumeClaim) string {
	pending := slices.ContainsFunc(pvc.Status.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool {
		return c.Status == corev1.ConditionTrue &&
			(c.Type == corev1.PersistentVolumeClaimResizing || c.Type == corev1.PersistentVolumeClaimFileSystemResizePending)
	})
	if pending || pvc.Spec.Resources.Requests.Storage().Cmp(*pvc.Status.Capacity.Storage()) > 0 {
		return "it is being resized: wait until its capacity matches its request, which may need a running pod"
	}
	return ""
}

func (s *Storage) unsuitableRoute(from, to string) string {
	if from != placement.Home && to != placement.Home {
		return fmt.Sprintf("its volume is in %s, and volumes do not move from peer to peer: migrate it home first", from)
	}
	peer := cmp.Or(from, to)
	if p := find(s.Peerings, peer); p != nil && v1alpha1.TunnelModeOf(p.Spec.Tunnel) == v1alpha1.TunnelModeOff {
		return fmt.Sprintf("the data is copied through the tunnel, and the Peering %s has none: set one up with spillway peer --tunnel", peer)
	}
	return ""
}

func (s *Storage) unsuitableHomeTarget(p PVCPlan) string {
	advice := fmt.Sprintf("choose one with --storage-class %s=CLASS (spec.volumes.storageClasses)", p.StorageClass)
	switch class := find(s.Classes, p.TargetClass); {
	case p.TargetClass == "":
		return "home has no default StorageClass for its new volume: " + advice
	case class == nil:
		return fmt.Sprintf("home has no StorageClass %s for its new volume: create it, or %s", p.TargetClass, advice)
	case isSpillwayClass(class):
		return fmt.Sprintf("its new volume at home needs an ordinary StorageClass, which %s is not: %s", class.Name, advice)
	default:
		return s.unsafeDriver(class.Provisioner, class.Name, p.From)
	}
}

func (s *Storage) untransferableStorage(pv *corev1.PersistentVolume) string {
	why := volumes.UntransferableDriver(volumes.DriverOf(pv))
	if class := find(s.Classes, pv.Spec.StorageClassName); why == "" && class != nil && pv.Spec.Local != nil {
		return volumes.UntransferableDriver(class.Provisioner)
	}
	return why
}

// targetSize returns the minimum size of the new volume of a PVC, or nil.
func targetSize(spec *v1alpha1.MigrationVolumes, pvc string) (largest *resource.Quantity) {
	for pattern, size := range spec.TargetSizes {
		if matches, _ := path.Match(pattern, pvc); matches && (largest == nil || size.Cmp(*largest) > 0) {
			largest = &size
		}
	}
	return largest
}

// isKnownSafe reports whether a driver's source shows that it ignores the deletion of a PersistentVolume with the policy
// Retain, and never removes a disk because the objects that it was provisioned for are gone. The driver of GCE's
// persistent disks is missing because it has an optional cleanup of that kind, for disks that are still marked as
// provisioning when their PVC is gone.
func isKnownSafe(driver string) bool {
	return driver == "ebs.csi.aws.com" || driver == "disk.csi.azure.com"
}

// unsafeDriver refuses a driver at home that is neither known to be safe nor rehearsed.
func (s *Storage) unsafeDriver(driver, class, peer string) string {
	rehearsed := func(c *storagev1.StorageClass) bool { return c.Annotations[v1alpha1.AnnotationRehearsed] == driver }
	if isKnownSafe(driver) || s.findClass(rehearsed) != nil {
		return ""
	}

	// After a transfer, the class of a PVC need not be that of its volume.
	hasDriver := func(c *storagev1.StorageClass) bool { return c != nil && c.Provisioner == driver }
	if other := s.findClass(hasDriver); other != nil && !hasDriver(find(s.Classes, class)) {
		class = other.Name
	}

	return fmt.Sprintf("the driver %s is not known to keep a disk when its PersistentVolume is replaced: try it on a scratch PVC "+
		"with spillway migrate rehearse --storage-class %s --to %s", driver, class, peer)
}

// PrepareTransfer checks a transfer that Transfers has returned, and returns it with its target classes, or the reason
// not to create it now. s must be a live read of all VolumeTransfers, and of the transfer's PVCs and volumes.
func PrepareTransfer(m *v1alpha1.Migration, t *v1alpha1.VolumeTransfer, s *Storage) (*v1alpha1.VolumeTransfer, string) {
	for i := range s.Transfers {
		o := &s.Transfers[i]
		if o.Spec.Namespace == t.Spec.Namespace && o.Spec.Workload == t.Spec.Workload && o.Status.Phase.IsInProgress() {
			return nil, fmt.Sprintf("VolumeTransfer %s of %s is in progress", o.Name, kindAndName(t.Spec.Workload))
		}
	}

	if t.Spec.Reverts != "" {
		if reverted := find(s.Transfers, t.Spec.Reverts); reverted == nil || !retainsDisks(reverted) || reverted.Spec.Release {
			return nil, releasedMessage(t.Spec.Reverts)
		}
	}

	t = t.DeepCopy()
	for i := range t.Spec.PVCs {
		if why := s.preparePVC(m, &t.Spec, &t.Spec.PVCs[i]); why != "" {
			return nil, fmt.Sprintf("PVC %s cannot move to %s: %s", t.Spec.PVCs[i].Name, placeName(t.Spec.To), why)
		}
	}
	return t, ""
}

// preparePVC sets the target class of a transfer's PVC, or returns a refusal.
func (s *Storage) preparePVC(m *v1alpha1.Migration, spec *v1alpha1.VolumeTransferSpec, p *v1alpha1.TransferPVC) string {
	pvc := find(s.PVCs, p.Name)
	if pvc == nil || pvc.UID != p.UID {
		return "it has been deleted"
	}
	if pv := find(s.PVs, pvc.Spec.VolumeName); pv != nil && pv.Labels[v1alpha1.LabelPeer] != spec.From {
		return "its volume is " + locative(pv.Labels[v1alpha1.LabelPeer])
	}
	if spec.Reverts != "" { // the target exists, and the source may be gone
		return s.transferInProgress(pvc)
	}

	mapping := m.Spec.Volumes.StorageClasses
	if spec.To != placeOf(m.Spec.To) { // the mapping names classes of the destination
		mapping = nil
		if spec.To != placement.Home {
			mapping = map[string]string{volumes.ClassOf(pvc): s.formerClass(pvc, spec.To)}
		}
	}

	plan := s.planPVC(p.Name, spec.To, mapping, spec.Rollback)
	p.StorageClassName = plan.TargetClass
	p.Size = targetSize(m.Spec.Volumes, p.Name)
	return plan.Refusal
}
