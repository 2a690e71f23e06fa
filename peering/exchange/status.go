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

// deliveryGracePeriod delays the first status of a new ServiceExport while its delivery is pending. The export usually
// arrives in that time, which saves a write.
const deliveryGracePeriod = time.Second

// reasonWithheld is the reason of the Ready condition when the namespace's data residency rule excludes all peers.
const reasonWithheld mcs.ServiceExportConditionReason = "DataResidency"

// updateExportStatus writes the conditions of a ServiceExport. It returns the delay after which to sync again, or 0.
func (e *Exchange) updateExportStatus(ctx context.Context, serviceExport *mcs.ServiceExport, result syncResult) (time.Duration, error) {
	valid := condition(mcs.ServiceExportConditionValid, metav1.ConditionTrue, mcs.ServiceExportReasonValid, "")
	deliveries := e.deliveries(serviceExport)
	ready, waiting := deliveries.readyCondition(serviceExport)
	switch {
	case result.refusal != nil:
		deliveries.peers = nil
		valid = condition(mcs.ServiceExportConditionValid, metav1.ConditionFalse, result.refusal.Reason, result.refusal.Message)
		ready = condition(mcs.ServiceExportConditionReady, metav1.ConditionFalse,
			mcs.ServiceExportReasonPending, "there is nothing to export")
		waiting = false
	case result.failure != "" && len(e.ownSlices(types.NamespacedName{Namespace: serviceExport.Namespace, Name: serviceExport.Name})) == 0:
		// Agents admit peers only to the endpoints in this cluster's own import.
		deliveries.peers = nil
		ready = condition(mcs.ServiceExportConditionReady, metav1.ConditionFalse, mcs.ServiceExportReasonFailed,
			"peers cannot connect: "+result.failure)
		waiting = false
	}

	if age := time.Since(serviceExport.CreationTimestamp.Time); waiting && age >= 0 && age < 2*deliveryGracePeriod {
		return deliveryGracePeriod, nil // a delivery requeues the key earlier
	}

	changed := serviceExport.DeepCopy()
	var conditions []metav1.Condition
	if !result.reconstructed { // a reconstructed export would report wrong conflicts
		conditions = append([]metav1.Condition{valid, ready, conflictCondition(result.conflict)}, deliveries.peerConditions()...)
		changed.Status.Conditions = slices.DeleteFunc(changed.Status.Conditions, func(c metav1.Condition) bool {
			return strings.HasPrefix(c.Type, v1alpha1.ConditionExportPeerPrefix) && meta.FindStatusCondition(conditions, c.Type) == nil
		})
	}

	if len(result.warnings) > 0 {
		conditions = append(conditions, effectiveCondition(result.warnings))
	} else {
		meta.RemoveStatusCondition(&changed.Status.Conditions, v1alpha1.ConditionExportEffective)
	}

	for _, c := range conditions {
		c.ObservedGeneration = serviceExport.Generation
		meta.SetStatusCondition(&changed.Status.Conditions, c)
	}

	if equal(changed.Status, serviceExport.Status) {
		return 0, nil
	}
	if _, err := e.mcs.ServiceExports(serviceExport.Namespace).UpdateStatus(ctx, changed, updateOptions()); err != nil {
		return 0, fmt.Errorf("write status of ServiceExport %s/%s: %w", serviceExport.Namespace, serviceExport.Name, err)
	}
	return 0, nil
}

func condition(kind mcs.ServiceExportConditionType, status metav1.ConditionStatus,
	reason mcs.ServiceExportConditionReason, message string) metav1.Condition {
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
		messages = append(messages, w.Message)
		if !slices.Contains(reasons, w.Reason) {
			reasons = append(reasons, w.Reason)
		}
	}

	return metav1.Condition{
		Type: v1alpha1.ConditionExportEffective, Status: metav1.ConditionFalse, Reason: strings.Join(reasons, ","),
		Message: strings.Join(messages, ". "),
	}
}

// peerDelivery is the state of an export at one peer.
type peerDelivery struct {
	peer    string
	reason  string // one of v1alpha1.ReasonExport...; empty for a withheld export
	message string
}

// exportDeliveries is the state of an export at all peers.
type exportDeliveries struct {
	peers    []peerDelivery // the peers that the export is addressed to
	withheld []peerDelivery // the peers that a data residency rule excludes
	omitted  int            // endpoints that did not fit into the export
}

func (e *Exchange) deliveries(export *mcs.ServiceExport) exportDeliveries {
	key := types.NamespacedName{Namespace: export.Namespace, Name: export.Name}
	var all exportDeliveries
	for _, syncer := range e.peerSyncers() {
		if addressed, why := syncer.shouldExport(export); !addressed {
			if why != "" {
				all.withheld = append(all.withheld, peerDelivery{peer: syncer.name, message: why})
			}
			continue
		}

		d := peerDelivery{peer: syncer.name}
		switch sent, omitted := syncer.isDelivered(key); {
		case sent && syncer.lacksNamespace(key.Namespace):
			d.reason = v1alpha1.ReasonExportNamespaceMissing
			d.message = "the peer has no namespace " + key.Namespace
		case sent && syncer.refuses(key):
			d.reason = v1alpha1.ReasonExportImportRefused
			d.message = "it refuses the import: see the condition ServicesExchanged of the Peering there"
		case sent:
			d.reason = v1alpha1.ReasonExportDelivered
			all.omitted = max(all.omitted, omitted)
		case syncer.current().Place == nil:
			d.reason = v1alpha1.ReasonExportSendFailed
			d.message = syncer.current().Why
		case syncer.sendError(key) != "":
			d.reason = v1alpha1.ReasonExportSendFailed
			d.message = syncer.sendError(key)
		default:
			d.reason = v1alpha1.ReasonExportPending
			d.message = "being sent"
		}
		all.peers = append(all.peers, d)
	}

	return all
}

// peerConditions returns one condition for each peer that the export is addressed to.
func (all exportDeliveries) peerConditions() []metav1.Condition {
	var conditions []metav1.Condition
	for _, d := range all.peers {
		c := metav1.Condition{Type: v1alpha1.ConditionExportPeerPrefix + d.peer, Status: metav1.ConditionFalse,
			Reason: d.reason, Message: d.message}
		if d.reason == v1alpha1.ReasonExportDelivered {
			c.Status = metav1.ConditionTrue
		}
		conditions = append(conditions, c)
	}
	return conditions
}

// readyCondition summarizes the deliveries. waiting is true if some are pending and none has failed. Released versions
// of spillway explain parse "exported to ", ": no namespace " and "not known yet to " in the message.
func (all exportDeliveries) readyCondition(export *mcs.ServiceExport) (ready metav1.Condition, waiting bool) {
	var delivered, undelivered, noNamespace, notes []string
	waiting = true
	for _, d := range all.peers {
		switch d.reason {
		case v1alpha1.ReasonExportDelivered:
			delivered = append(delivered, d.peer)
		case v1alpha1.ReasonExportNamespaceMissing:
			noNamespace = append(noNamespace, d.peer)
		default:
			undelivered = append(undelivered, d.peer+": "+d.message)
			waiting = waiting && d.reason == v1alpha1.ReasonExportPending
		}
	}

	pending := func(message string) metav1.Condition {
		return condition(mcs.ServiceExportConditionReady, metav1.ConditionFalse, mcs.ServiceExportReasonPending, message)
	}
	withheld := listWithheld(all.withheld)
	switch {
	case len(all.peers) == 0 && withheld != "":
		return condition(mcs.ServiceExportConditionReady, metav1.ConditionFalse, reasonWithheld, "withheld from "+withheld), false
	case len(all.peers) == 0:
		return pending("not exported to any peer: list the namespace " + export.Namespace +
			" in spec.services.namespaces of a Peering" + exportToHint(export)), false
	case len(undelivered) > 0:
		return pending(strings.TrimSuffix("not known yet to "+strings.Join(undelivered, "; ")+"; "+withheld, "; ")), waiting
	}

	if len(delivered) > 0 {
		notes = append(notes, "exported to "+strings.Join(delivered, ", "))
	}
	if all.omitted > 0 {
		notes = append(notes, fmt.Sprintf("%d endpoints are omitted, because an export is limited to %d endpoints and 1 MiB: split the Service",
			all.omitted, clusterset.MaxEndpoints))
	}
	if len(noNamespace) > 0 {
		notes = append(notes, fmt.Sprintf("%s: no namespace %s there, so nothing is imported until it is created",
			strings.Join(noNamespace, ", "), export.Namespace))
	}
	if withheld != "" {
		notes = append(notes, "withheld from "+withheld)
	}

	return condition(mcs.ServiceExportConditionReady, metav1.ConditionTrue, mcs.ServiceExportReasonExported,
		strings.Join(notes, ". ")), false
}

// listWithheld formats the peers as "peer: reason". Each reason quotes the selector, so only the first few are given in
// full.
func listWithheld(withheld []peerDelivery) string {
	const maxReasons = 3
	var entries []string
	for i, d := range withheld {
		if i >= maxReasons {
			d.message = "by the same rule"
		}
		entries = append(entries, d.peer+": "+d.message)
	}
	return strings.Join(entries, "; ")
}

// exportToHint mentions the annotation spillway.dev/export-to, which may exclude all peers.
func exportToHint(serviceExport *mcs.ServiceExport) string {
	if to := serviceExport.Annotations[v1alpha1.AnnotationExportTo]; to != "" {
		return ". The annotation " + v1alpha1.AnnotationExportTo + " names " + to
	}
	return ""
}
