package exchange

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// trimNamespace keeps the data residency rule and drops all other annotations.
func trimNamespace(ns *corev1.Namespace) {
	rule, found := ns.Annotations[residency.Annotation]
	ns.Annotations = nil
	ns.ManagedFields = nil
	if found {
		ns.Annotations = map[string]string{residency.Annotation: rule}
	}
}

// shouldExport reports whether an export is sent to the peer. If only the namespace's data residency rule prevents
// that, withheld explains why.
func (s *peerSyncer) shouldExport(export *mcs.ServiceExport) (ok bool, withheld string) {
	if !s.exchangesNamespace(export.Namespace) || !clusterset.IsExportedTo(export.Annotations[v1alpha1.AnnotationExportTo], s.name) {
		return false, ""
	}

	rule := residency.Rule{Verdict: residency.Invalid, Message: "namespace " + export.Namespace + " has not been read yet"}
	if ns, known := s.exchange.namespaces.Get("", export.Namespace); known {
		rule = residency.Check(ns, &metav1.ObjectMeta{Name: s.name, Labels: s.current().Labels})
	}
	if rule.Verdict == residency.Allowed || (rule.Verdict == residency.Invalid && s.isAlreadyExported(export)) {
		return true, ""
	}
	return false, rule.Message
}

// isAlreadyExported reports whether a Service is currently exported to the peer. The peer can forge messages, so a
// message counts only for an export without endpoints whose status confirms it.
func (s *peerSyncer) isAlreadyExported(export *mcs.ServiceExport) bool {
	key := types.NamespacedName{Namespace: export.Namespace, Name: export.Name}
	if own := s.exchange.ownSlices(key); len(own) > 0 {
		return slices.ContainsFunc(own, func(slice *discoveryv1.EndpointSlice) bool { return slices.Contains(exportedTo(slice), s.name) })
	}
	if !statusListsPeer(export.Status.Conditions, s.name) || !s.hasSynced() {
		return false
	}
	side, _ := s.current().Place.sides()
	return s.message(key, side) != nil
}

// statusListsPeer reports whether the conditions of a ServiceExport show that it is addressed to a peer. Chart 0.2
// writes no condition for each peer, so its Ready condition stands for all peers.
func statusListsPeer(conditions []metav1.Condition, peer string) bool {
	if slices.ContainsFunc(conditions, func(c metav1.Condition) bool { return strings.HasPrefix(c.Type, v1alpha1.ConditionExportPeerPrefix) }) {
		return meta.FindStatusCondition(conditions, v1alpha1.ConditionExportPeerPrefix+peer) != nil
	}
	return meta.IsStatusConditionTrue(conditions, string(mcs.ServiceExportConditionReady))
}

// isWaitingForMessages reports whether isAlreadyExported cannot decide for a Service yet: its namespace's rule is
// invalid, and the messages of a responding peer have not synced.
func (e *Exchange) isWaitingForMessages(key types.NamespacedName) bool {
	ns, known := e.namespaces.Get("", key.Namespace)
	if !known || residency.Check(ns, &metav1.ObjectMeta{}).Verdict != residency.Invalid || len(e.ownSlices(key)) > 0 {
		return false
	}
	return slices.ContainsFunc(e.peerSyncers(),
		func(s *peerSyncer) bool { return s.current().Place != nil && !s.current().Silent && !s.hasSynced() })
}

// ownSlices returns the EndpointSlices of an import that hold this cluster's endpoints.
func (e *Exchange) ownSlices(key types.NamespacedName) []*discoveryv1.EndpointSlice {
	return slices.DeleteFunc(e.endpoints.Index(indexService, importPrefix+key.String()), func(slice *discoveryv1.EndpointSlice) bool {
		return slice.Labels[mcs.LabelSourceCluster] != e.self
	})
}

func exportedTo(slice *discoveryv1.EndpointSlice) []string {
	return strings.FieldsFunc(slice.Annotations[v1alpha1.AnnotationExportedTo], func(r rune) bool { return r == ',' })
}

// revoke removes access to this cluster's endpoints from the peers that are no longer allowed. It changes only the
// annotation, so that nothing a peer sends can make the write fail.
func (e *Exchange) revoke(ctx context.Context, key types.NamespacedName, allowed []string) error {
	var errs []error
	for _, slice := range e.ownSlices(key) {
		remaining := slices.DeleteFunc(exportedTo(slice), func(peer string) bool { return !slices.Contains(allowed, peer) })
		if len(remaining) == len(exportedTo(slice)) {
			continue
		}

		slice = slice.DeepCopy()
		slice.Annotations[v1alpha1.AnnotationExportedTo] = strings.Join(remaining, ",")
		if len(remaining) == 0 {
			delete(slice.Annotations, v1alpha1.AnnotationExportedTo)
		}
		if _, err := e.cfg.Client.DiscoveryV1().EndpointSlices(slice.Namespace).Update(ctx, slice,
			updateOptions()); ignore(err, apierrors.IsNotFound) != nil {
			errs = append(errs, fmt.Errorf("update EndpointSlice %s/%s: %w", slice.Namespace, slice.Name, err))
		}
	}

	return errors.Join(errs...)
}
