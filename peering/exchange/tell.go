package exchange

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// settle is how long a new export may take to reach the peers before its ServiceExport says that it has not: usually it is there by then, and one
// write is enough.
const settle = time.Second

// reasonWithheld is the reason of the condition Ready when the namespace's data residency rule keeps an export from all peers.
const reasonWithheld mcs.ServiceExportConditionReason = "DataResidency"

// tell writes into a ServiceExport what has become of it.
func (e *Exchange) tell(ctx context.Context, wish *mcs.ServiceExport, result outcome) (time.Duration, error) {
	valid := condition(mcs.ServiceExportConditionValid, metav1.ConditionTrue, mcs.ServiceExportReasonValid, "")
	ready, waiting := e.delivered(wish)
	switch {
	case result.refusal != nil:
		valid = condition(mcs.ServiceExportConditionValid, metav1.ConditionFalse, result.refusal.Reason, result.refusal.Message)
		ready, waiting = condition(mcs.ServiceExportConditionReady, metav1.ConditionFalse, mcs.ServiceExportReasonPending, "there is nothing to export"), false
	case result.failure != "" && len(e.ownSlices(types.NamespacedName{Namespace: wish.Namespace, Name: wish.Name})) == 0:
		// Agents admit peers only to the endpoints in this cluster's own import.
		ready, waiting = condition(mcs.ServiceExportConditionReady, metav1.ConditionFalse, mcs.ServiceExportReasonFailed, "peers cannot connect: "+result.failure), false
	}
	if age := time.Since(wish.CreationTimestamp.Time); waiting && age >= 0 && age < 2*settle {
		return settle, nil // or when a peer has it
	}
	changed := wish.DeepCopy()
	var conditions []metav1.Condition
	if !result.unsure { // what is remembered says nothing of conflicts
		conditions = []metav1.Condition{valid, ready, conflictCondition(result.conflict)}
	}
	if len(result.warnings) > 0 {
		conditions = append(conditions, effectiveCondition(result.warnings))
	} else {
		meta.RemoveStatusCondition(&changed.Status.Conditions, v1alpha1.ConditionExportEffective)
	}
	for _, c := range conditions {
		c.ObservedGeneration = wish.Generation
		meta.SetStatusCondition(&changed.Status.Conditions, c)
	}
	if equal(changed.Status, wish.Status) {
		return 0, nil
	}
	if _, err := e.mcs.ServiceExports(wish.Namespace).UpdateStatus(ctx, changed, metav1.UpdateOptions{FieldManager: v1alpha1.FieldManager}); err != nil {
		return 0, fmt.Errorf("write status of ServiceExport %s/%s: %w", wish.Namespace, wish.Name, err)
	}
	return 0, nil
}

func condition(kind mcs.ServiceExportConditionType, status metav1.ConditionStatus, reason mcs.ServiceExportConditionReason, message string) metav1.Condition {
	return metav1.Condition{Type: string(kind), Status: status, Reason: string(reason), Message: message}
}

func conflictCondition(c *clusterset.Conflict) metav1.Condition {
	if c == nil {
		return condition(mcs.ServiceExportConditionConflict, metav1.ConditionFalse, mcs.ServiceExportReasonNoConflicts, "")
	}
	return condition(mcs.ServiceExportConditionConflict, metav1.ConditionTrue, mcs.ServiceExportConditionReason(c.Reason), c.Message)
}

func effectiveCondition(warnings []clusterset.Warning) metav1.Condition {
	var reasons, messages []string
	for _, w := range warnings {
		if messages = append(messages, w.Message); !slices.Contains(reasons, w.Reason) {
			reasons = append(reasons, w.Reason)
		}
	}
	return metav1.Condition{
		Type: v1alpha1.ConditionExportEffective, Status: metav1.ConditionFalse, Reason: strings.Join(reasons, ","), Message: strings.Join(messages, ". "),
	}
}

// delivered says which peers know of an export. waiting: it is on its way, and nothing is wrong so far.
func (e *Exchange) delivered(wish *mcs.ServiceExport) (ready metav1.Condition, waiting bool) {
	key := types.NamespacedName{Namespace: wish.Namespace, Name: wish.Name}
	var at, missing, lacking, withheld, notes []string
	waiting = true
	for _, m := range e.mailboxes() {
		gets, why := m.gets(wish)
		if !gets {
			if why != "" {
				withheld = append(withheld, m.name+": "+why)
			}
			continue
		}
		switch sent, omitted := m.sent(key); {
		case sent && m.lacks(key.Namespace):
			lacking = append(lacking, m.name)
		case sent && m.refuses(key):
			missing, waiting = append(missing, m.name+": it refuses the import: see the condition ServicesExchanged of the Peering there"), false
		case sent:
			if at = append(at, m.name); omitted > 0 {
				notes = []string{fmt.Sprintf("%d endpoints are left out, because an export may have %d endpoints and 1 MiB: split the Service", omitted, clusterset.MostEndpoints)}
			}
		case m.current().Place == nil:
			missing, waiting = append(missing, m.name+": "+m.current().Why), false
		case m.failure(key) != "":
			missing, waiting = append(missing, m.name+": "+m.failure(key)), false
		default:
			missing = append(missing, m.name+": on its way")
		}
	}
	no := func(message string) metav1.Condition {
		return condition(mcs.ServiceExportConditionReady, metav1.ConditionFalse, mcs.ServiceExportReasonPending, message)
	}
	switch none := len(at)+len(missing)+len(lacking) == 0; {
	case none && len(withheld) > 0:
		return condition(mcs.ServiceExportConditionReady, metav1.ConditionFalse, reasonWithheld, "withheld from "+listWithheld(withheld)), false
	case none:
		return no("no peer gets it: list the namespace " + wish.Namespace + " in spec.services.namespaces of a Peering" + narrowed(wish)), false
	case len(missing) > 0:
		return no(strings.TrimSuffix("not known yet to "+strings.Join(missing, "; ")+"; "+listWithheld(withheld), "; ")), waiting
	}
	if len(at) > 0 {
		notes = append([]string{"exported to " + strings.Join(at, ", ")}, notes...)
	}
	if len(lacking) > 0 {
		notes = append(notes, fmt.Sprintf("%s: no namespace %s there, so that nothing is imported until somebody makes it", strings.Join(lacking, ", "), wish.Namespace))
	}
	if len(withheld) > 0 {
		notes = append(notes, "withheld from "+listWithheld(withheld))
	}
	return condition(mcs.ServiceExportConditionReady, metav1.ConditionTrue, mcs.ServiceExportReasonExported, strings.Join(notes, ". ")), false
}

// listWithheld joins entries of the form "peer: reason". Each reason quotes the selector, so only the first few are given in full.
func listWithheld(entries []string) string {
	const maxReasons = 3
	entries = slices.Clone(entries)
	for i := maxReasons; i < len(entries); i++ {
		peer, _, _ := strings.Cut(entries[i], ": ")
		entries[i] = peer + ": by the same rule"
	}
	return strings.Join(entries, "; ")
}

// narrowed reminds of the annotation that may keep a Service from all peers.
func narrowed(wish *mcs.ServiceExport) string {
	if to := wish.Annotations[v1alpha1.AnnotationExportTo]; to != "" {
		return ". The annotation " + v1alpha1.AnnotationExportTo + " names " + to
	}
	return ""
}
