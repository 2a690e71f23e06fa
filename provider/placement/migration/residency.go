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
	// Excluded explains why no new pod may go to a peer, or returns "".
	Excluded(peer string) string
	// KeptAtHome names the Secret or ConfigMap that keeps a pod at home, or returns "".
	KeptAtHome(spec *corev1.PodSpec) string
}

// WaitsForRule reports whether a data residency rule has paused a Migration or its rollback.
func WaitsForRule(m *v1alpha1.Migration) bool {
	c := meta.FindStatusCondition(m.Status.Conditions, v1alpha1.ConditionProgressing)
	return c != nil && c.Reason == reasonNotAllowed
}

// podRestriction names the rule that keeps a pod from a place, or returns "". Home is always allowed.
func podRestriction(rules Residency, spec *corev1.PodSpec, place string) string {
	if rules == nil || place == placement.Home {
		return ""
	}
	if why := rules.Excluded(place); why != "" {
		return why
	}
	return rules.KeptAtHome(spec)
}

// workloadRestriction names the rule that keeps a workload from a place, or returns "". It reads the pods, which also
// have what admission adds to their template, such as the pull Secrets of a ServiceAccount.
func workloadRestriction(rules Residency, w placement.Workload, place string) string {
	if why := podRestriction(rules, &corev1.PodSpec{}, place); why != "" {
		return why
	}

	var first string // the lowest, so that the message does not depend on the order of the members
	for _, m := range w.Members {
		if why := podRestriction(rules, &m.Spec, place); why != "" && !placement.IsInactive(m.Pod) && (first == "" || why < first) {
			first = why
		}
	}

	if first == "" {
		return ""
	}
	return keptMessage(kindAndName(v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadKind(w.Kind), Name: w.Name}), first)
}

func keptMessage(workload, why string) string {
	return fmt.Sprintf("a pod of %s has to stay at home (%s)", workload, why)
}

// checkResidency refuses what the rules forbid, and warns if they would forbid the rollback.
func (c *checker) checkResidency() {
	if why := podRestriction(c.in.Residency, &corev1.PodSpec{}, c.to); why != "" {
		c.refuse("%s. Choose another destination, or ask a cluster administrator to change the rule", why)
		return
	}

	for i := range c.workloads {
		s := &c.workloads[i]
		w := placement.Workload{Kind: string(s.Kind), Name: s.Name}
		w.Members = append(slices.Clone(s.members), placement.Member{Pod: &corev1.Pod{Spec: s.template.Spec}})
		if why := workloadRestriction(c.in.Residency, w, c.to); why != "" {
			c.refuse("%s. Remove the label or the reference, or name other workloads", why)
		} else if why := workloadRestriction(c.in.Residency, w, s.from); why != "" {
			c.warn("%s cannot be rolled back to %s: %s", s, s.from, why)
		}
	}
}

// destinationRestriction names the rule that keeps a workload from the destination, or returns "".
func (a *stateMachine) destinationRestriction() string {
	for _, mw := range a.status.Workloads {
		w, _ := a.findWorkload(mw.WorkloadName)
		if why := moveRestriction(a.view.Residency, w, placeOf(a.spec.To)); why != "" {
			return why
		}
	}
	return ""
}

// rollbackRestriction names the rule that keeps a workload from returning to its source, or returns "".
func (a *stateMachine) rollbackRestriction() string {
	for _, mw := range a.status.Workloads {
		w, ok := a.findWorkload(mw.WorkloadName)
		if !ok || slices.Contains(a.status.Unpeered, mw.From) || isRolledBack(w, mw.From) {
			continue
		}
		if why := moveRestriction(a.view.Residency, w, mw.From); why != "" {
			return why
		}
	}
	return ""
}

func (a *stateMachine) pauseByRule() {
	why := prefixed("paused", a.destinationRestriction()+". It resumes when the rule allows it; to undo it, run spillway migrate rollback")
	a.pause(reasonNotAllowed, why)
	a.setCondition(v1alpha1.ConditionReady, metav1.ConditionFalse, reasonNotAllowed, why.message)
}

// pauseRollback keeps the phase RollingBack, which is the only record of the direction.
func (a *stateMachine) pauseRollback(reason, why string) {
	a.setText(plain("the rollback is paused: " + why))
	a.setCondition(v1alpha1.ConditionReady, metav1.ConditionFalse, reason, a.status.Message)
	a.setCondition(v1alpha1.ConditionProgressing, metav1.ConditionFalse, reason, a.status.Message)
}
