package migration

import (
	"cmp"
	"time"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// Storage holds the objects that decide whether PVCs can be transferred. Lists may be in any order.
type Storage struct {
	PVCs    []corev1.PersistentVolumeClaim // of the namespace
	PVs     []corev1.PersistentVolume
	Classes []storagev1.StorageClass

	// The other fields may be empty if they are unknown. Their checks are then skipped.

	Jobs        []batchv1.Job                           // of the namespace
	Autoscalers []autoscalingv2.HorizontalPodAutoscaler // of the namespace
	Peerings    []v1alpha1.Peering
	Transfers   []v1alpha1.VolumeTransfer
	// Disabled is true if the cluster runs no transfer controller, or does not serve VolumeTransfers.
	Disabled bool
}

// PVCPlan describes how one PVC would move.
type PVCPlan struct {
	Name string
	// Pod is the name of the pod that mounts the PVC. It is empty if there is none, as for a scaled-down ordinal.
	Pod          string
	Size         resource.Quantity
	StorageClass string
	// TargetClass is the class of the new volume. It is empty for the peer's default class.
	TargetClass string
	From        string // the peer that has the volume; empty for Home
	// There is true if the volume is at the destination already.
	There bool
	// Refusal says why the PVC cannot move and what to do, without naming the PVC. Verdict.Refusals repeats it.
	Refusal string
}

// find returns the object with a name, or nil.
func find[T any, P interface {
	*T
	GetName() string
}](list []T, name string) P {
	for i := range list {
		if p := P(&list[i]); p.GetName() == name {
			return p
		}
	}
	return nil
}

// findClass returns the first StorageClass by name that matches, or nil.
func (s *Storage) findClass(match func(*storagev1.StorageClass) bool) *storagev1.StorageClass {
	var first *storagev1.StorageClass
	for i := range s.Classes {
		if class := &s.Classes[i]; match(class) && (first == nil || class.Name < first.Name) {
			first = class
		}
	}
	return first
}

func isSpillwayClass(class *storagev1.StorageClass) bool {
	return class != nil && class.Provisioner == v1alpha1.VolumeProvisioner
}

// originalClassOf returns the class that a PVC's author asked for. The webhook replaces it for new ordinals in a peer.
func originalClassOf(pvc *corev1.PersistentVolumeClaim) string {
	return cmp.Or(pvc.Annotations[v1alpha1.AnnotationOriginalClass], volumes.ClassOf(pvc))
}

// targetClass returns the class of a PVC's new volume at a place. It is empty for a peer's default class, and at home
// if no class is known.
func (s *Storage) targetClass(pvc *corev1.PersistentVolumeClaim, to string, mapping map[string]string) string {
	own := originalClassOf(pvc)
	if mapped := cmp.Or(mapping[own], mapping[volumes.ClassOf(pvc)]); mapped != "" || to != placement.Home {
		return mapped
	}

	class := find(s.Classes, own)
	if own != "" && !isSpillwayClass(class) {
		return own
	}
	if class != nil && class.Parameters[v1alpha1.KeyLocalClass] != "" {
		return class.Parameters[v1alpha1.KeyLocalClass]
	}

	class = s.findClass(func(c *storagev1.StorageClass) bool {
		return c.Annotations[volumes.AnnotationDefaultClass] == "true" && !isSpillwayClass(c)
	})
	if class != nil {
		return class.Name
	}
	return ""
}

// formerClass returns the class that a PVC's volume had in a peer, as far as that is known.
func (s *Storage) formerClass(pvc *corev1.PersistentVolumeClaim, peer string) string {
	class := pvc.Annotations[v1alpha1.KeyRemoteClass]
	since := time.Time{}
	for i := range s.Transfers {
		t := &s.Transfers[i]
		for _, p := range t.Spec.PVCs {
			if p.UID == pvc.UID && t.Spec.To == peer && t.Status.Phase.IsCommitted() && !t.CreationTimestamp.Time.Before(since) {
				class = p.StorageClassName
				since = t.CreationTimestamp.Time
			}
		}
	}

	return class
}
