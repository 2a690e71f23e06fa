package migration

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/provider/placement"
)

// PodVolumes returns where a pod's PVCs allow it to run (policy.Set.Volumes). If nil, no PVC constrains a pod.
type PodVolumes func(*corev1.Pod) volumes.Verdict

// pin is where the PVCs of a pod hold it. The zero value means nowhere.
type pin struct {
	pinned bool
	place  string
	// waits is true while the place is unknown or may change.
	waits bool
}

// pinOf ignores pods with only ephemeral volumes, which end with the pod.
func (f PodVolumes) pinOf(pod *corev1.Pod) pin {
	if f == nil || !hasPVCs(pod) {
		return pin{}
	}
	v := f(pod)
	if v.Constraint == volumes.Held || v.Constraint == volumes.Unknown {
		return pin{waits: true}
	}
	place, known := v.Place()
	return pin{pinned: known, place: place}
}

// keepsFrom reports whether a pod's replacement would not start at a place.
func (p pin) keepsFrom(place string) bool { return p.waits || (p.pinned && p.place != place) }

// withoutPinnedPods restricts a desired placement to pods whose replacements can go there. Others would be evicted again
// and again. Pods with PVCs never surge, because two of them would share the volume.
func (a *stateMachine) withoutPinnedPods(p WorkloadPlacement) WorkloadPlacement {
	if !slices.ContainsFunc(p.Workload.Members, func(m placement.Member) bool { return hasPVCs(m.Pod) }) {
		return p
	}

	p.Workload.NoSurge = true
	p.Wish.Only = []types.UID{}
	for _, m := range p.Workload.Members {
		if !a.view.PodVolumes.pinOf(m.Pod).keepsFrom(p.Wish.To) {
			p.Wish.Only = append(p.Wish.Only, m.UID)
		}
	}

	slices.Sort(p.Wish.Only) // the order of the members must not matter
	return p
}

// pinnedMessage explains that a Migration without spec.volumes cannot move a pod of a workload to a place, or returns "".
func (a *stateMachine) pinnedMessage(w placement.Workload, place string) string {
	first := ""
	where := ""
	for _, m := range w.Members {
		if p := a.view.PodVolumes.pinOf(m.Pod); a.spec.Volumes == nil && p.pinned && p.place != place && (first == "" || m.Name < first) {
			first = m.Name
			where = p.place
		}
	}

	if first == "" {
		return ""
	}
	return fmt.Sprintf("pod %s stays %s with its volumes: to move them, create a Migration with --volumes", first, locative(where))
}
