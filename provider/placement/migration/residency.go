package migration

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// Residency are the data residency rules of a namespace. policy.Set implements it.
type Residency interface {
	// Excluded says why no new pod may go to a peer; empty if pods may.
	Excluded(peer string) string
	// KeptAtHome says which Secret or ConfigMap keeps a pod at home; empty if none does.
	KeptAtHome(spec *corev1.PodSpec) string
}

// WaitsForRule reports whether a data residency rule has paused a Migration or its rollback.
func WaitsForRule(m *v1alpha1.Migration) bool {
	c := meta.FindStatusCondition(m.Status.Conditions, v1alpha1.ConditionProgressing)
	return c != nil && c.Reason == becauseNotAllowed
}

// forbidsPod names the rule that keeps a pod from a place; empty if none does. Home is always allowed.
func forbidsPod(rules Residency, spec *corev1.PodSpec, place string) string {
	if rules == nil || place == placement.Home {
		return ""
	}
	if why := rules.Excluded(place); why != "" {
		return why
	}
	return rules.KeptAtHome(spec)
}

// forbids names the rule that keeps a workload from a place; empty if none does. It reads the pods, which also have what admission adds to
// their template, such as the pull Secrets of a ServiceAccount.
func forbids(rules Residency, w placement.Workload, place string) string {
	if why := forbidsPod(rules, &corev1.PodSpec{}, place); why != "" {
		return why
	}
	var first string // the lowest, so that the message does not depend on the order of the members
	for _, m := range w.Members {
		if why := forbidsPod(rules, &m.Spec, place); why != "" && !placement.Ended(m.Pod) && (first == "" || why < first) {
			first = why
		}
	}
	if first == "" {
		return ""
	}
	return keptMessage(word(v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadKind(w.Kind), Name: w.Name}), first)
}

func keptMessage(workload, why string) string {
	return fmt.Sprintf("a pod of %s has to stay at home (%s)", workload, why)
}

// residency refuses what the rules forbid, and warns if they would forbid the rollback.
func (c *check) residency() {
	if why := forbidsPod(c.in.Residency, &corev1.PodSpec{}, c.to); why != "" {
		c.refuse("%s. Choose another destination, or ask a cluster administrator to change the rule", why)
		return
	}
	for i := range c.subjects {
		s := &c.subjects[i]
		w := placement.Workload{Kind: string(s.Kind), Name: s.Name}
		w.Members = append(slices.Clone(s.members), placement.Member{Pod: &corev1.Pod{Spec: s.template.Spec}})
		if why := forbids(c.in.Residency, w, c.to); why != "" {
			c.refuse("%s. Remove the label or the reference, or name other workloads", why)
		} else if why := forbids(c.in.Residency, w, s.from); why != "" {
			c.warn("%s cannot be rolled back to %s: %s", s, s.from, why)
		}
	}
}

// forbiddenAhead names the rule that keeps a workload from the destination; empty if none does.
func (a *advance) forbiddenAhead() string {
	for _, mw := range a.is.Workloads {
		w, _ := a.find(mw.WorkloadName)
		if why := forbids(a.seen.Residency, w, placeOf(a.spec.To)); why != "" {
			return why
		}
	}
	return ""
}

// forbiddenBack names the rule that keeps a workload from going back; empty if none does.
func (a *advance) forbiddenBack() string {
	for _, mw := range a.is.Workloads {
		w, ok := a.find(mw.WorkloadName)
		if !ok || slices.Contains(a.is.Unpeered, mw.From) || goesBack(w, mw.From) {
			continue
		}
		if why := forbids(a.seen.Residency, w, mw.From); why != "" {
			return why
		}
	}
	return ""
}

func (a *advance) pauseByRule() {
	why := prefixed("paused", a.forbiddenAhead()+". It goes on when the rule allows it; spillway migrate rollback takes it back")
	a.pause(becauseNotAllowed, why)
	a.condition(v1alpha1.ConditionReady, metav1.ConditionFalse, becauseNotAllowed, why.message)
}

// pauseRollback keeps the phase RollingBack, which is the only record of the direction.
func (a *advance) pauseRollback(rule string) {
	a.setText(plain("the rollback is paused: " + rule + ". It goes on when the rule allows it; delete the Migration to leave the pods where they are"))
	a.condition(v1alpha1.ConditionReady, metav1.ConditionFalse, becauseNotAllowed, a.is.Message)
	a.condition(v1alpha1.ConditionProgressing, metav1.ConditionFalse, becauseNotAllowed, a.is.Message)
}
