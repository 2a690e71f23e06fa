package migration

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const (
	// maxPVCsPerPod is the maximum length of a VolumeTransfer's spec.pvcs.
	maxPVCsPerPod = 16
	// maxListedNames is how many names a message lists.
	maxListedNames = 5
)

// Mounts describes the PVCs that the pods of a workload mount, other than those of ephemeral volumes.
type Mounts struct {
	PVCs         []string // the PVCs that the pod template names, and that all pods share
	Templates    []string // the names of a StatefulSet's volumeClaimTemplates
	FirstOrdinal int
}

// MountsOf returns the mounts of a pod template.
func MountsOf(template *corev1.PodTemplateSpec) Mounts {
	return Mounts{PVCs: translate.Claims(&template.Spec)}
}

// MountsOfStatefulSet returns the mounts of a StatefulSet.
func MountsOfStatefulSet(set *appsv1.StatefulSet) Mounts {
	var m Mounts
	for i := range set.Spec.VolumeClaimTemplates {
		m.Templates = append(m.Templates, set.Spec.VolumeClaimTemplates[i].Name)
	}

	for _, v := range set.Spec.Template.Spec.Volumes {
		// A volumeClaimTemplate replaces the volume of the same name.
		if v.PersistentVolumeClaim != nil && !slices.Contains(m.Templates, v.Name) {
			m.PVCs = append(m.PVCs, v.PersistentVolumeClaim.ClaimName)
		}
	}

	if set.Spec.Ordinals != nil {
		m.FirstOrdinal = int(set.Spec.Ordinals.Start)
	}
	return m
}

// ordinalOf returns the ordinal of the StatefulSet's pod for which a volumeClaimTemplate generates a PVC's name.
func (m Mounts) ordinalOf(set, pvc string) (int, bool) {
	for _, template := range m.Templates {
		if n, ok := parseOrdinal(pvc, template+"-"+set); ok {
			return n, true
		}
	}
	return 0, false
}

// parseOrdinal parses a name of the form PREFIX-ORDINAL.
func parseOrdinal(name, prefix string) (int, bool) {
	digits, found := strings.CutPrefix(name, prefix+"-")
	n, err := strconv.Atoi(digits)
	return n, found && err == nil && n >= 0 && strconv.Itoa(n) == digits
}

// hasPVCs reports whether a pod mounts a PVC that outlives it.
func hasPVCs(pod *corev1.Pod) bool { return len(translate.Claims(&pod.Spec)) > 0 }

// pvcGroup is the PVCs of one pod, which move together.
type pvcGroup struct {
	names      []string    // sorted
	pod        *corev1.Pod // nil if it has no active pod
	scaledDown bool
}

// groupPVCs returns the PVCs of a workload by ascending ordinal. A Deployment has at most one group. existing names the
// PVCs of the namespace.
func groupPVCs(w placement.Workload, m Mounts, existing []string) []pvcGroup {
	groups := map[int]pvcGroup{}
	add := func(ordinal int, pod *corev1.Pod, names ...string) {
		if len(names) == 0 {
			return
		}

		g := groups[ordinal]
		g.names = append(g.names, names...)
		g.scaledDown = ordinal < m.FirstOrdinal || ordinal >= m.FirstOrdinal+int(w.Replicas)
		if pod != nil && (g.pod == nil || pod.Name < g.pod.Name) {
			g.pod = pod
		}
		groups[ordinal] = g
	}

	add(m.FirstOrdinal, nil, m.PVCs...)
	for _, name := range existing {
		if ordinal, ok := m.ordinalOf(w.Name, name); ok {
			add(ordinal, nil, name)
		}
	}

	for _, member := range w.Members {
		ordinal := 0
		ok := true
		if w.Kind == string(v1alpha1.WorkloadStatefulSet) {
			ordinal, ok = parseOrdinal(member.Name, w.Name)
		}
		if ok && !placement.IsInactive(member.Pod) {
			add(ordinal, member.Pod, translate.Claims(&member.Spec)...)
		}
	}

	var out []pvcGroup
	for _, ordinal := range slices.Sorted(maps.Keys(groups)) {
		g := groups[ordinal]
		g.names = slices.Compact(slices.Sorted(slices.Values(g.names)))
		out = append(out, g)
	}
	return out
}

// sharedByReplicas explains that several pods of a workload mount one of a group's PVCs, or returns "".
func sharedByReplicas(w placement.Workload, m Mounts) string {
	if w.Replicas <= 1 || (len(m.PVCs) == 0 && w.Kind == string(v1alpha1.WorkloadStatefulSet)) {
		return ""
	}
	return fmt.Sprintf("%s/%s has %d replicas that share a PVC, and only one writer can be stopped: scale it to 1",
		strings.ToLower(w.Kind), w.Name, w.Replicas)
}

// listPVCs formats names as "PVC a" or "PVCs a, b and 3 more".
func listPVCs(names []string) string {
	switch {
	case len(names) == 1:
		return "PVC " + names[0]
	case len(names) > maxListedNames:
		return fmt.Sprintf("PVCs %s and %d more", strings.Join(names[:maxListedNames], ", "), len(names)-maxListedNames)
	}
	return "PVCs " + strings.Join(names, ", ")
}

// locative formats a place as "at home" or "in west".
func locative(place string) string {
	if place == placement.Home {
		return "at home"
	}
	return "in " + place
}
