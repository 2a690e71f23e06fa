package drain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/internal/evacuation"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// snapshot is the input of planDrain. Objects that the user may not read are missing.
type snapshot struct {
	peer       string
	pods       []corev1.Pod                 // on the peer's virtual nodes
	nodes      []*corev1.Node               // local and virtual
	namespaces map[string]namespacePolicies // of the pods
	migrations []*v1alpha1.Migration        // of all namespaces
	budgets    []*policyv1.PodDisruptionBudget
	discarded  []transfers.Blocker // volumes whose pods may stay Pending
}

// namespacePolicies is a namespace with its OffloadPolicies and Migrations.
type namespacePolicies struct {
	object   *corev1.Namespace // nil if the user may not read it
	policies policy.Set
}

// drainPlan is the effect of a drain on each pod. Its lists are sorted by namespace and name. The fields from jobs on
// describe subsets of evict.
type drainPlan struct {
	evict        []*corev1.Pod
	ignored      int           // DaemonSet pods and mirror pods, which are not evicted
	jobs         []string      // pods that their Jobs restart
	withEmptyDir int           // pods that lose the data of an emptyDir
	bare         []string      // pods without a controller
	stranded     []StrandedPod // pods whose replacements could not run elsewhere
}

// StrandedPod is a pod whose replacement could only run in the drained peer.
type StrandedPod struct {
	Pod    string `json:"pod"`
	Reason string `json:"why"`
}

func planDrain(snap snapshot) drainPlan {
	var p drainPlan
	for i := range snap.pods {
		pod := &snap.pods[i]
		owner := metav1.GetControllerOf(pod)
		terminal := podstatus.IsTerminal(pod)
		_, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]
		name := pod.Namespace + "/" + pod.Name
		if mirror || (owner != nil && owner.Kind == "DaemonSet" && !terminal) {
			p.ignored++
			continue
		}

		p.evict = append(p.evict, pod)
		if terminal {
			continue
		}
		if slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.EmptyDir != nil }) {
			p.withEmptyDir++
		}

		switch kind, _, replaced := placement.ControllerOf(pod); {
		case !replaced:
			p.bare = append(p.bare, name)
			continue
		case placement.Released(pod): // it has a replacement already
			continue
		case kind == "Job":
			p.jobs = append(p.jobs, name)
		}

		if reason := snap.strandedReason(pod); reason != "" && pod.DeletionTimestamp == nil && !snap.usesDiscardedVolume(pod) {
			p.stranded = append(p.stranded, StrandedPod{name, reason})
		}
	}

	slices.SortFunc(p.evict, func(a, b *corev1.Pod) int { return strings.Compare(a.Namespace+"/"+a.Name, b.Namespace+"/"+b.Name) })
	slices.SortFunc(p.stranded, func(a, b StrandedPod) int { return strings.Compare(a.Pod, b.Pod) })
	slices.Sort(p.bare)
	slices.Sort(p.jobs)
	return p
}

// strandedReason returns why the replacement of pod could only run in the drained peer, or "".
func (snap snapshot) strandedReason(pod *corev1.Pod) string {
	return snap.places(pod.Namespace).WhyStranded(pod)
}

func (snap snapshot) places(namespace string) evacuation.Places {
	ns := snap.namespaces[namespace]
	return evacuation.Places{Peer: snap.peer, Nodes: snap.nodes, Namespace: ns.object, Policies: ns.policies}
}

// lines returns the plan as text.
func (p drainPlan) lines() []string {
	lines := []string{console.Plural(len(p.evict), "pod") + " will be evicted, respecting PodDisruptionBudgets, and recreated elsewhere."}
	if len(p.evict) == 0 {
		lines = []string{"There are no pods to evict."}
	}
	if p.ignored > 0 {
		lines = append(lines, "Ignored: "+console.Plural(p.ignored, "pod")+" of DaemonSets or of the node itself")
	}
	if len(p.jobs) > 0 {
		lines = append(lines, fmt.Sprintf("%s of Jobs will be restarted: %s", console.Plural(len(p.jobs), "pod"),
			console.JoinNames(p.jobs, 5)))
	}
	if p.withEmptyDir > 0 {
		lines = append(lines, console.Plural(p.withEmptyDir, "pod")+" will lose the data in their emptyDir volumes")
	}

	if len(p.bare) > 0 {
		lines = append(lines, fmt.Sprintf("%s without a controller will be lost: %s", console.Plural(len(p.bare), "pod"),
			console.JoinNames(p.bare, 5)))
	}

	for _, s := range p.stranded[:min(len(p.stranded), 5)] {
		lines = append(lines, fmt.Sprintf("The replacement of %s would stay Pending: %s", s.Pod, s.Reason))
	}

	if more := len(p.stranded) - 5; more > 0 {
		lines = append(lines, console.Plural(more, "other pod")+" would also stay Pending")
	}
	return lines
}

// checkSafe returns an error if the plan requires --force.
func (p drainPlan) checkSafe(peer string) error {
	const action = "Nothing was evicted. Fix the cause, or continue anyway with --force."
	switch {
	case len(p.bare) > 0:
		return console.Problemf(action, "%s on %s would be lost, because they have no controller: %s",
			console.Plural(len(p.bare), "pod"), peer,
			console.JoinNames(p.bare, 10))
	case len(p.stranded) > 0:
		var names []string
		for _, s := range p.stranded {
			names = append(names, s.Pod)
		}
		return console.Problemf(action, "%s can run in %s only: %s (%s)", console.Plural(len(names), "pod"), peer,
			console.JoinNames(names, 5), p.stranded[0].Reason)
	}

	return nil
}

// budgetNames names the PodDisruptionBudgets that select pod, or its namespace if none is known.
func (snap snapshot) budgetNames(pod *corev1.Pod) string {
	var names []string
	for _, b := range snap.budgets {
		selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
		if err == nil && b.Namespace == pod.Namespace && selector.Matches(labels.Set(pod.Labels)) {
			names = append(names, b.Name)
		}
	}
	return cmp.Or(strings.Join(names, " and "), "of "+pod.Namespace)
}
