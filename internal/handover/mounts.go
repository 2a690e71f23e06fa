package handover

import (
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// checkMounts stops unless target, the workload in the cluster that it moves to, mounts each of its disks. Unless
// original is nil, the paths have to be those of original.
func (p *planner) checkMounts(w Workload, target, original Object) *Step {
	const remedy = "Correct its manifest: a chart needs all values of the release, which helm get values prints."

	for _, d := range p.disksOf(w) {
		have, refers := mountsOf(target, d.PVC)
		if !refers {
			return p.unlessSkipped(Mounts, stop(remedy, "%s %s does not mount the PVC %s, which has its data", w, locative(p.to), d.PVC))
		}

		want, _ := mountsOf(original, d.PVC)
		for _, mount := range want {
			if !slices.Contains(have, mount) {
				return p.unlessSkipped(Mounts, stop(remedy, "%s %s does not mount the PVC %s at %s", w, locative(p.to), d.PVC, mount))
			}
		}
	}
	return nil
}

// disksOf returns the disks that the pods of a workload mounted when the handover began.
func (p *planner) disksOf(w Workload) []Disk {
	users := []string{w.String()}
	if w.Kind == v1alpha1.WorkloadStatefulSet {
		for i := range w.Replicas {
			users = append(users, "pod/"+podName(w, w.FirstOrdinal+i))
		}
	}
	return slices.DeleteFunc(slices.Clone(p.record.Disks), func(d Disk) bool { return !slices.Contains(users, d.User) })
}

// mountsOf describes where the containers of a workload mount a PVC, and reports whether it has a volume for the PVC.
// The names of containers and volumes do not matter to the data, so they are left out. workload may be nil.
func mountsOf(workload Object, pvc string) (mounts []string, refers bool) {
	if workload == nil {
		return nil, false
	}
	volumes := volumesFor(workload, pvc)

	// An init container often mounts a volume only to set its permissions, which says nothing about where the data goes.
	spec := &TemplateOf(workload).Spec
	mounts = describeMounts(spec.Containers, volumes)
	if len(mounts) == 0 {
		for _, mount := range describeMounts(spec.InitContainers, volumes) {
			mounts = append(mounts, mount+" in an init container")
		}
	}
	return mounts, len(volumes) > 0
}

// describeMounts describes each path at which the containers mount one of the volumes, or have it as a device.
func describeMounts(containers []corev1.Container, volumes []string) (out []string) {
	for _, c := range containers {
		for _, m := range c.VolumeMounts {
			if slices.Contains(volumes, m.Name) {
				out = append(out, describeMount(m))
			}
		}

		for _, device := range c.VolumeDevices {
			if slices.Contains(volumes, device.Name) {
				out = append(out, device.DevicePath)
			}
		}
	}

	return out
}

func describeMount(m corev1.VolumeMount) string {
	text := strings.TrimSuffix(m.MountPath, "/")
	if subPath := m.SubPath + m.SubPathExpr; subPath != "" {
		text += " with the subPath " + subPath
	}
	return text
}

// volumesFor returns the names of the volumes by which the pods of a workload refer to a PVC.
func volumesFor(workload Object, pvc string) []string {
	var names, templates []string
	if set, ok := workload.(*appsv1.StatefulSet); ok {
		for _, t := range set.Spec.VolumeClaimTemplates {
			templates = append(templates, t.Name)
			ordinal, found := strings.CutPrefix(pvc, t.Name+"-"+set.Name+"-")
			if found && strings.Trim(ordinal, "0123456789") == "" {
				names = append(names, t.Name)
			}
		}
	}

	for _, v := range TemplateOf(workload).Spec.Volumes {
		// A volumeClaimTemplate replaces the volume of its name.
		if v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == pvc && !slices.Contains(templates, v.Name) {
			names = append(names, v.Name)
		}
	}
	return names
}

// podsMounting returns the pods that refer to a PVC and have not terminated.
func podsMounting(objects *Objects, namespace, pvc string) []*corev1.Pod {
	return slices.DeleteFunc(List[corev1.Pod](objects, namespace), func(pod *corev1.Pod) bool {
		return podstatus.IsTerminal(pod) || !slices.Contains(translate.Claims(&pod.Spec), pvc)
	})
}
