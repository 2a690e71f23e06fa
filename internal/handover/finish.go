package handover

import (
	"slices"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkNative stops finish unless the cloud alone runs all workloads on their disks.
func (p *planner) checkNative() *Step {
	for _, w := range p.record.Workloads {
		if p.workload(Cloud, w) == nil {
			return redirect(Start, "%s was deleted in the cloud", w)
		}
		if !p.isStopped(p.workload(Home, w)) {
			return redirect(Start, "%s was created at home again", w)
		}
	}

	for _, d := range p.record.Disks {
		if !p.owns(Cloud, d) {
			return redirect(Start, "the PVC %s in the cloud no longer has the PersistentVolume %s", d.PVC, d.Volume)
		}
	}
	return nil
}

// checkJoined stops finish if a Service was created again on either side, and so lacks the other side's endpoints.
func (p *planner) checkJoined() *Step {
	for _, s := range p.services() {
		if p.Cloud.Find(s) != nil && p.joinService(s) != nil {
			return redirect(Start, "service/%s no longer connects both clusters", s.Name)
		}
	}
	return nil
}

func (p *planner) checkNativeMounts() *Step {
	return each(p.record.Workloads, func(w Workload) *Step { return p.checkMounts(w, p.workload(Cloud, w), nil) })
}

func (p *planner) checkReady() *Step {
	s := each(p.record.Workloads, p.awaitReady)
	if s == nil {
		return nil
	}
	return p.unlessSkipped(Readiness, stop("Repair the pods, or wait for their rollout.", "finish requires %s", s.Message))
}

// restoreDisk gives a disk a new native PVC if its own was deleted after the point of no return. Otherwise, the next
// deployment would get an empty one.
func (p *planner) restoreDisk(d Disk) *Step {
	pv := p.volume(d)
	if pv == nil || pv.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain {
		return nil
	}
	return p.moveDisk(d)
}

func (p *planner) finish() *Step {
	return first(
		stage(stageFence, p.fenceWorkloads),
		stage("the copies belong to their users", p.adoptCopies, p.untrackNamespace),
		stage("the workloads are deleted at home", p.keepServicesOpen, p.deleteWorkloads, p.deleteExports),
		stage("the PVCs are deleted at home", func() *Step { return each(p.record.Disks, p.deletePVC) }),
		p.deleteMigrations,
		func() *Step { return each(p.record.Disks, p.restoreDisk) },
		p.restorePolicies(Cloud), p.liftFence(Cloud), p.markNamespace(""), p.setPhase(Finished))
}

// adoptCopies gives the fields of the copies to their managers at home, so that server-side apply has no conflicts.
func (p *planner) adoptCopies() *Step {
	return each(p.Cloud.list(p.Namespace, CopiedKinds()...), func(o Object) *Step {
		if !isCopy(o) {
			return nil
		}

		entries := slices.Clone(o.GetManagedFields())
		if home := p.Home.Find(o); home != nil {
			for _, e := range home.GetManagedFields() {
				if e.Subresource == "" && e.Manager != "kube-controller-manager" &&
					!slices.ContainsFunc(o.GetManagedFields(), func(have metav1.ManagedFieldsEntry) bool { return have.Manager == e.Manager }) {
					entries = append(entries, e)
				}
			}
		}

		entries = slices.DeleteFunc(entries, func(e metav1.ManagedFieldsEntry) bool { return e.Manager == FieldManager })
		if len(entries) == 0 {
			entries = []metav1.ManagedFieldsEntry{{}} // an empty list would leave the managed fields unchanged
		}

		return patch(Cloud, o, func(o Object) {
			unmarkCopy(o)
			o.SetManagedFields(entries)
		})
	})
}

// untrackNamespace removes Argo CD's annotation from a namespace that version 0.4 has created with it.
func (p *planner) untrackNamespace() *Step {
	ns := Get[corev1.Namespace](p.Cloud.Objects, "", p.Namespace)
	if ns == nil || isManagedByArgoCD(ns) {
		return nil
	}
	return patch(Cloud, ns, func(o *corev1.Namespace) { dropTracking(o.Annotations) })
}

// keepServicesOpen labels the namespace, so that twins of other namespaces keep its Services when its Migrations are gone.
// A workload that stays keeps the namespace open by its own Migration or policy, which the label would override.
func (p *planner) keepServicesOpen() *Step {
	ns := Get[corev1.Namespace](p.Home.Objects, "", p.Namespace)
	if ns == nil || ns.Labels[v1alpha1.LabelOffload] != "" {
		return nil
	}

	migrations := List[v1alpha1.Migration](p.Home.Objects, p.Namespace)
	if len(migrations) == 0 || slices.ContainsFunc(migrations, p.isNeeded) {
		return nil
	}

	keepsPolicy := len(p.record.Leave) > 0 && len(List[v1alpha1.OffloadPolicy](p.Home.Objects, p.Namespace)) > 0
	isOpen := func(s *corev1.Service) bool { return !p.Hidden(s.Name, s.Namespace) }
	if keepsPolicy || !slices.ContainsFunc(p.services(), isOpen) {
		return nil
	}
	return patch(Home, ns, func(o *corev1.Namespace) { set(&o.Labels, v1alpha1.LabelOffload, v1alpha1.OffloadServices) })
}

// isNeeded reports whether a Migration places a workload that was left at home, or has to keep the namespace open to the
// cloud: the label would open its Services to the other providers too.
func (p *planner) isNeeded(m *v1alpha1.Migration) bool {
	return slices.ContainsFunc(List[v1alpha1.Peering](p.Home.Objects, ""), func(o *v1alpha1.Peering) bool {
		return o.Spec.Borrow != nil && o.Name != p.record.Peering
	}) || slices.ContainsFunc(m.Status.Workloads, func(w v1alpha1.MigratedWorkload) bool {
		return slices.Contains(p.record.Leave, Workload{WorkloadName: w.WorkloadName}.String())
	})
}

func (p *planner) deleteWorkloads() *Step {
	return each(p.record.Workloads, func(w Workload) *Step {
		for _, a := range List[autoscalingv2.HorizontalPodAutoscaler](p.Home.Objects, p.Namespace) {
			if target := a.Spec.ScaleTargetRef; target.Kind == string(w.Kind) && target.Name == w.Name && a.DeletionTimestamp == nil {
				return remove(Home, a)
			}
		}

		home := p.workload(Home, w)
		if !p.isHeld(home) && len(p.pods(Home, w)) == 0 {
			return nil // a tool has recreated the workload and would do so again; the fence keeps its pods from starting
		}
		return p.removeWithoutPVCs(Home, home)
	})
}

// deleteExports withdraws the Services that have no pods at home any more.
func (p *planner) deleteExports() *Step {
	pods := List[corev1.Pod](p.Home.Objects, p.Namespace)
	return each(p.services(), func(s *corev1.Service) *Step {
		export := p.Home.get(&mcs.ServiceExport{}, s.Namespace, s.Name)
		if !isLink(export) || len(s.Spec.Selector) == 0 || slices.ContainsFunc(pods, func(pod *corev1.Pod) bool {
			return selects(s, pod.Labels) && !podstatus.IsTerminal(pod)
		}) {
			return nil
		}
		return remove(Home, export)
	})
}

// deletePVC deletes a PVC at home, with its PersistentVolume and its twin. The data is safe, because the disk in the
// cloud is retained and no longer bound to the twin.
func (p *planner) deletePVC(d Disk) *Step {
	pvc := Get[corev1.PersistentVolumeClaim](p.Home.Objects, p.Namespace, d.PVC)
	pv := Get[corev1.PersistentVolume](p.Home.Objects, "", d.HomeVolume)
	if isClaimedBy(p.volume(d), d.TwinNamespace, d.Twin) {
		return stop("Give it to the native PVC again.", "the PersistentVolume %s belongs to the twin of PVC %s", d.Volume, d.PVC)
	}
	if s := patch(Home, pv, func(o *corev1.PersistentVolume) {
		o.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	}); s != nil {
		return s
	}

	switch mine := pvc != nil && pvc.Spec.VolumeName == d.HomeVolume; {
	case mine && pvc.DeletionTimestamp == nil:
		return remove(Home, pvc)
	case mine || pv != nil:
		return wait("PVC %s and its PersistentVolume to be deleted at home", d.PVC)
	}
	return nil
}

func (p *planner) deleteMigrations() *Step {
	return each(List[v1alpha1.Migration](p.Home.Objects, p.Namespace), func(m *v1alpha1.Migration) *Step {
		if p.isNeeded(m) {
			return nil
		}
		return remove(Home, m)
	})
}
