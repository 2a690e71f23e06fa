package handover

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkWayBack stops a rollback that could not bring everything back.
func (p *planner) checkWayBack() *Step {
	const finish = "Complete the handover instead, with spillway handover start and finish."
	for _, w := range p.record.Workloads {
		if p.workload(Home, w) == nil {
			return stop("Create it again. "+finish, "%s was deleted at home", w)
		}
	}
	known := map[string]bool{}
	for _, d := range p.record.Disks {
		if known[d.PVC] = true; p.pvc(Home, d) == nil || p.Home.get(&corev1.PersistentVolumeClaim{}, p.Namespace, d.PVC) == nil {
			return stop(finish, "the PVC %s was deleted at home; the PersistentVolume %s of the cloud has its data", d.PVC, d.Volume)
		}
	}
	for _, pvc := range List[corev1.PersistentVolumeClaim](p.Cloud.Objects, p.Namespace) {
		if !known[pvc.Name] && !isEphemeral(pvc) && pvc.Spec.VolumeName != "" && pvc.DeletionTimestamp == nil {
			return stop("Scale its workload down, and delete it. "+finish, "the PVC %s was created in the cloud, so its data cannot return", pvc.Name)
		}
	}
	return nil
}

func isEphemeral(pvc *corev1.PersistentVolumeClaim) bool {
	owner := metav1.GetControllerOfNoCopy(pvc)
	return owner != nil && owner.Kind == "Pod"
}

// deleteCopies deletes the copies other than Services, once nothing runs in the cloud. It keeps edited data.
func (p *planner) deleteCopies() *Step {
	return each(p.Cloud.list(p.Namespace, CopiedKinds()...), func(o Object) *Step {
		switch _, isService := o.(*corev1.Service); {
		case !isCopy(o) || isService:
			return nil
		case p.hasOtherData(o) && isEdited(o):
			return patch(Cloud, o, func(o Object) { delete(o.GetLabels(), v1alpha1.LabelHandover) })
		}
		return remove(Cloud, o)
	})
}

func isEdited(o Object) bool {
	return slices.ContainsFunc(o.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool { return e.Manager != FieldManager })
}

// hasOtherData reports whether a Secret or ConfigMap of the cloud differs from the one at home.
func (p *planner) hasOtherData(o Object) bool {
	data := func(o Object) []any {
		switch o := o.(type) {
		case *corev1.Secret:
			return []any{o.Data}
		case *corev1.ConfigMap:
			return []any{o.Data, o.BinaryData}
		}
		return nil
	}
	return data(o) != nil && !equality.Semantic.DeepEqual(data(o), data(p.Home.Find(o)))
}

// Differences lists in what the cloud's namespace differs from home's. A rollback and finish each give up one of them.
func Differences(f Facts, r *Record) (out []string) {
	p := &planner{Facts: f, record: r}
	for _, o := range p.Cloud.list(p.Namespace, &corev1.Secret{}, &corev1.ConfigMap{}) {
		switch {
		case isGenerated(o) || !p.hasOtherData(o):
		case p.Home.Find(o) == nil:
			out = append(out, NameOf(o)+" exists only in the cloud")
		default:
			out = append(out, NameOf(o)+" has other data in the cloud")
		}
	}
	for _, o := range p.originals(&corev1.Secret{}, &corev1.ConfigMap{}) {
		if r.Phase == Started && p.Cloud.Find(o) == nil {
			out = append(out, NameOf(o)+" exists only at home")
		}
	}
	for _, w := range r.Workloads {
		home, native := p.workload(Home, w), p.workload(Cloud, w)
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
	}
	return out
}
