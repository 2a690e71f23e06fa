package handover

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkWayBack stops a rollback that could not bring everything back.
func (p *planner) checkWayBack() *Step {
	for _, d := range p.record.Disks {
		if p.volume(d) == nil {
			return p.volumeDeleted(d)
		}
		if !p.canReturn(d) {
			return redirect(Start, "the PVC %s was deleted at home, or its twin in the cloud, so the handover can only be completed; "+
				"the PersistentVolume %s of the cloud has its data", d.PVC, d.Volume)
		}
	}

	for _, w := range p.record.Workloads {
		home := p.workload(Home, w)
		if home == nil {
			return stop("Create it again.", "%s was deleted at home", w)
		}
		if s := cmp.Or(p.checkMounts(w, home, nil), p.checkNewPVCs(w)); s != nil {
			return s
		}
	}
	return nil
}

// canReturn reports whether the PVC at home and its twin can still take a disk back.
func (p *planner) canReturn(d Disk) bool {
	isIntact := func(pvc *corev1.PersistentVolumeClaim, volume string) bool {
		return pvc != nil && pvc.DeletionTimestamp == nil && pvc.Spec.VolumeName == volume
	}
	hasTwin := isIntact(p.pvc(Home, d), d.Volume) || p.isRestoring(d)
	return hasTwin && isIntact(Get[corev1.PersistentVolumeClaim](p.Home.Objects, p.Namespace, d.PVC), d.HomeVolume)
}

// checkNewPVCs stops a rollback if a native workload has got another PVC, as it does when a StatefulSet is scaled up.
func (p *planner) checkNewPVCs(w Workload) *Step {
	native := p.workload(Cloud, w)
	if native == nil || p.abandoned {
		return nil
	}

	known := p.record.pvcNames()
	for _, pvc := range List[corev1.PersistentVolumeClaim](p.Cloud.Objects, p.Namespace) {
		hasData := pvc.Spec.VolumeName != "" && pvc.DeletionTimestamp == nil
		if hasData && !slices.Contains(known, pvc.Name) && len(volumesFor(native, pvc.Name)) > 0 {
			return stop(p.remedyForForeignPVC(pvc), "the PVC %s was created in the cloud, so its data cannot return", pvc.Name)
		}
	}
	return nil
}

// isAbandoned reports whether a disk is gone while the cloud runs nothing, as when the application is uninstalled
// before its disks are retained. The handover cannot be completed then, so a rollback accepts what is missing at home.
func (p *planner) isAbandoned() bool {
	lacksDisk := slices.ContainsFunc(p.record.Disks, func(d Disk) bool { return p.volume(d) == nil })
	return lacksDisk && !slices.ContainsFunc(p.record.Workloads, func(w Workload) bool {
		native := p.workload(Cloud, w)
		return isCopy(native) && replicasOf(native) > 0
	})
}

// remainingAtHome returns the Record without the workloads and disks that were deleted. Such a disk stays retained.
func (p *planner) remainingAtHome() *Record {
	r := *p.record
	r.Disks = slices.DeleteFunc(slices.Clone(r.Disks), func(d Disk) bool { return p.volume(d) == nil || !p.canReturn(d) })
	r.Workloads = slices.DeleteFunc(slices.Clone(r.Workloads), func(w Workload) bool { return p.workload(Home, w) == nil })
	return &r
}

func (p *planner) awaitReadyAtHome() *Step {
	if p.abandoned {
		return nil // a pod without its PVC cannot start before the fence is lifted
	}
	return each(p.record.Workloads, p.awaitReady)
}

func isEphemeral(pvc *corev1.PersistentVolumeClaim) bool {
	owner := metav1.GetControllerOfNoCopy(pvc)
	return owner != nil && owner.Kind == "Pod"
}

// deleteCopies deletes the copies other than Services, once nothing runs in the cloud. It keeps data that
// home lacks.
func (p *planner) deleteCopies() *Step {
	return each(p.Cloud.list(p.Namespace, CopiedKinds()...), func(o Object) *Step {
		switch _, isService := o.(*corev1.Service); {
		case !isCopy(o) || isService:
			return nil
		case p.hasOtherData(o) && (isEdited(o) || p.hasLostOriginal(o)):
			return patch(Cloud, o, unmarkCopy)
		}
		return p.removeWithoutPVCs(Cloud, o)
	})
}

func isEdited(o Object) bool {
	return slices.ContainsFunc(o.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool { return e.Manager != FieldManager })
}

// hasOtherData reports whether a Secret or ConfigMap of the cloud differs from the one at home, or home has none.
func (p *planner) hasOtherData(o Object) bool {
	switch o := o.(type) {
	case *corev1.Secret:
		home := Get[corev1.Secret](p.Home.Objects, o.Namespace, o.Name)
		return home == nil || !maps.EqualFunc(o.Data, home.Data, bytes.Equal)
	case *corev1.ConfigMap:
		home := Get[corev1.ConfigMap](p.Home.Objects, o.Namespace, o.Name)
		return home == nil || !maps.Equal(o.Data, home.Data) || !maps.EqualFunc(o.BinaryData, home.BinaryData, bytes.Equal)
	}
	return false
}

// Differences lists how the namespace in the cloud differs from the one at home. A rollback gives up the cloud's
// version, and finish gives up home's.
func Differences(f Facts, r *Record) []string {
	p := &planner{Facts: f, record: r}
	return slices.Concat(p.dataDifferences(), p.workloadDifferences())
}

func (p *planner) dataDifferences() (out []string) {
	for _, o := range p.Cloud.list(p.Namespace, &corev1.Secret{}, &corev1.ConfigMap{}) {
		switch {
		case isGenerated(o) || !p.hasOtherData(o):
		case p.Home.Find(o) == nil:
			out = append(out, NameOf(o)+" exists only in the cloud")
		case p.hasChangedAtHome(p.Home.Find(o), o):
			out = append(out, NameOf(o)+" has changed at home")
		default:
			out = append(out, NameOf(o)+" has other data in the cloud")
		}
	}

	for _, o := range p.originals(&corev1.Secret{}, &corev1.ConfigMap{}) {
		if p.record.Phase == Started && p.Cloud.Find(o) == nil {
			out = append(out, NameOf(o)+" exists only at home")
		}
	}
	return out
}

func (p *planner) workloadDifferences() (out []string) {
	for _, w := range p.record.Workloads {
		home := p.workload(Home, w)
		native := p.workload(Cloud, w)
		if home == nil || native == nil {
			continue
		}

		switch n := replicasOf(native); {
		case p.isHeld(native) || n == w.Replicas || p.isAutoscaled(Cloud, w):
		case w.Kind == v1alpha1.WorkloadCronJob:
			out = append(out, fmt.Sprintf("%s has suspend: %t in the cloud", w, n == 0))
		default:
			out = append(out, fmt.Sprintf("%s has %d replicas in the cloud, and had %d at home", w, n, w.Replicas))
		}

		if !equality.Semantic.DeepEqual(TemplateOf(home).Spec.Containers, TemplateOf(native).Spec.Containers) {
			out = append(out, w.String()+" has other containers in the cloud")
		}

		for _, d := range p.disksOf(w) {
			if len(volumesFor(native, d.PVC)) == 0 {
				out = append(out, fmt.Sprintf("%s does not mount the PVC %s in the cloud, so the disk lacks what it has written there", w, d.PVC))
			}
		}
	}

	return out
}
