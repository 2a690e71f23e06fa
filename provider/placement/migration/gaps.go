package migration

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// maxDetailedGaps limits the refusals that name policies, because a condition has a size limit.
const maxDetailedGaps = 5

// gapFinder is a Residency that also knows the network policies that cannot follow a pod, as policy.Set does.
type gapFinder interface {
	Gap(pod *corev1.Pod, peer string) cnipolicy.Gap
}

// gapOf returns the network policies that some pods lose in a place. If any pod is blocked, only those pods count.
func gapOf(rules Residency, place string, pods ...*corev1.Pod) (all cnipolicy.Gap) {
	finder, ok := rules.(gapFinder)
	if !ok {
		return all
	}

	blocked := false
	for _, pod := range pods {
		gap := finder.Gap(pod, place)
		switch {
		case len(all.Policies) == 0, gap.Blocks() && !blocked:
			all = gap
			blocked = gap.Blocks()
		case gap.Blocks() == blocked && slices.Equal(gap.Accepted, all.Accepted):
			all.Policies = append(all.Policies, gap.Policies...)
		}
	}
	return all
}

// checkGaps refuses workloads that would lose a network policy, and warns if the Peering accepts that.
func (c *checker) checkGaps() {
	refused := 0
	for i := range c.workloads {
		s := &c.workloads[i]
		gap := gapOf(c.in.Residency, c.to, c.podsWithTemplate(s)...)
		s.gap = gap.Describe(s.String())
		arrived := s.replicas > 0 && c.atDestination(s) == s.replicas
		switch {
		case s.gap == "":
		case !gap.Blocks() || arrived:
			c.warn("%s", s.gap)
		case refused == maxDetailedGaps:
			c.refuse("%s would lose network policies too: spillway migrate plan names them", s)
		default:
			refused++
			c.refuse("%s", s.gap)
		}
	}
}

// newPodRestriction is podRestriction with the network policies of the pod.
func newPodRestriction(rules Residency, pod *corev1.Pod, place string) string {
	why := podRestriction(rules, &pod.Spec, place)
	if gap := gapOf(rules, place, pod); gap.Blocks() {
		return cmp.Or(why, gap.Describe("it"))
	}
	return why
}

// moveRestriction is workloadRestriction with the network policies of the pods that have yet to move.
func moveRestriction(rules Residency, w placement.Workload, place string) string {
	var remaining []*corev1.Pod
	for _, m := range w.Members {
		if m.Place != place && !placement.IsInactive(m.Pod) {
			remaining = append(remaining, m.Pod)
		}
	}

	why := workloadRestriction(rules, w, place)
	if gap := gapOf(rules, place, remaining...); gap.Blocks() {
		return cmp.Or(why, gap.Describe(kindAndName(v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadKind(w.Kind), Name: w.Name})))
	}
	return why
}
