package exchange

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// errNotOwned means that an object which Spillway did not create has a name that an import needs.
var errNotOwned = errors.New("it was not created by Spillway and is left unchanged")

func createOptions() metav1.CreateOptions {
	return metav1.CreateOptions{FieldManager: v1alpha1.FieldManager}
}

func updateOptions() metav1.UpdateOptions {
	return metav1.UpdateOptions{FieldManager: v1alpha1.FieldManager}
}

func equal(a, b any) bool                       { return apiequality.Semantic.DeepEqual(a, b) }
func sameOwner(a, b metav1.OwnerReference) bool { return a.UID == b.UID && a.Kind == b.Kind }
func isImportObject(o metav1.Object) bool {
	return o.GetLabels()[v1alpha1.LabelExchange] == v1alpha1.ExchangeImport
}

func isHeadless(s *corev1.Service) bool { return s.Spec.ClusterIP == corev1.ClusterIPNone }
func deleteOptions(o metav1.Object) metav1.DeleteOptions {
	return metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: ptr.To(o.GetUID())}}
}

// desiredImport is a merged import with state that is specific to this cluster.
type desiredImport struct {
	clusterset.Import
	allowedPeers string   // the Peerings that may connect to this cluster's endpoints, separated by commas
	truncated    []string // see collectedExports
	down         []string // the exporting Peerings whose tunnel is down
}

// apply creates or updates the objects of an import. have is the existing ServiceImport, if any. The endpoints are
// written even if the API server rejects the Service or the update of the ServiceImport, so that they do not go stale.
func (e *Exchange) apply(ctx context.Context, want desiredImport, have *mcs.ServiceImport) error {
	ns, exists := e.namespaces.Get("", want.Namespace)
	if !exists || ns.Status.Phase == corev1.NamespaceTerminating {
		return nil // Services are imported only into existing namespaces
	}

	imports := e.mcs.ServiceImports(want.Namespace)
	if have == nil {
		created, err := imports.Create(ctx, want.ServiceImport(nil), createOptions())
		if err != nil {
			return fmt.Errorf("create ServiceImport %s/%s: %w", want.Namespace, want.Name, err)
		}
		have = created
	}

	if !isImportObject(have) {
		return fmt.Errorf("ServiceImport %s/%s: %w", want.Namespace, want.Name, errNotOwned)
	}

	service, unsupportedFamily, err := e.applyService(ctx, want.Import, have)
	if err == nil {
		have, err = e.applyImport(ctx, want.Import, have, service)
	}
	if err = errors.Join(err, e.applySlices(ctx, want.Import, have, want.allowedPeers)); err != nil && !isPermanentError(err) {
		return err
	}
	return errors.Join(err, e.applyStatus(ctx, want, have, e.readyCondition(want, unsupportedFamily, err)))
}

// isPermanentError reports whether an error is likely to persist: validation, admission and quota, an exhausted Service
// CIDR, or errNotOwned. An admission webhook may deny with any status code.
func isPermanentError(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return slices.ContainsFunc(joined.Unwrap(), isPermanentError)
	}

	var status apierrors.APIStatus
	if !errors.As(err, &status) {
		return errors.Is(err, errNotOwned)
	}

	stale := apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) ||
		apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause)
	overloaded := apierrors.IsTooManyRequests(err) || apierrors.IsServiceUnavailable(err) || apierrors.IsTimeout(err) ||
		apierrors.IsServerTimeout(err)
	return !stale && !overloaded
}

// applyImport updates a ServiceImport. It returns the stored object, also with an error.
func (e *Exchange) applyImport(ctx context.Context, want clusterset.Import, have *mcs.ServiceImport,
	service *corev1.Service) (*mcs.ServiceImport, error) {
	var ips []string
	if service != nil && !isHeadless(service) {
		ips = service.Spec.ClusterIPs
		want.Spec.IPFamilies = service.Spec.IPFamilies
	}

	wanted := want.ServiceImport(ips)
	if maps.Equal(wanted.Labels, have.Labels) && maps.Equal(wanted.Annotations, have.Annotations) && equal(wanted.Spec, have.Spec) {
		return have, nil
	}

	changed := have.DeepCopy()
	changed.Labels = wanted.Labels
	changed.Annotations = wanted.Annotations
	changed.Spec = wanted.Spec

	updated, err := e.mcs.ServiceImports(want.Namespace).Update(ctx, changed, updateOptions())
	if err != nil {
		return have, fmt.Errorf("update ServiceImport %s/%s: %w", want.Namespace, want.Name, err)
	}
	return updated, nil
}

// applyService creates or updates the derived Service. unsupportedFamily means that this cluster lacks the IP family of
// the import.
func (e *Exchange) applyService(ctx context.Context, want clusterset.Import,
	owner *mcs.ServiceImport) (service *corev1.Service, unsupportedFamily bool, err error) {
	name := clusterset.ServiceName(want.Name)
	services := e.cfg.Client.CoreV1().Services(want.Namespace)
	have, exists := e.services.Get(want.Namespace, name)
	wanted := want.Service(owner)
	switch {
	case exists && !isImportObject(have):
		return nil, false, fmt.Errorf("derived Service %s/%s: %w", want.Namespace, name, errNotOwned)
	case exists && isHeadless(have) != isHeadless(wanted): // clusterIP is immutable; the delete event requeues the key
		return nil, false, ignore(services.Delete(ctx, name, deleteOptions(have)), apierrors.IsNotFound)
	case !exists:
		created, err := services.Create(ctx, wanted, createOptions())
		if apierrors.IsInvalid(err) && strings.Contains(err.Error(), "ipFamil") {
			return nil, true, nil
		}
		if err != nil {
			return nil, false, fmt.Errorf("create Service %s/%s: %w", want.Namespace, name, err)
		}
		return created, false, nil
	}

	changed := have.DeepCopy()
	changed.OwnerReferences = wanted.OwnerReferences
	changed.Spec.Ports = wanted.Spec.Ports
	changed.Spec.SessionAffinity = wanted.Spec.SessionAffinity
	changed.Spec.SessionAffinityConfig = wanted.Spec.SessionAffinityConfig
	changed.Spec.InternalTrafficPolicy = wanted.Spec.InternalTrafficPolicy
	if len(want.Spec.IPFamilies) > 1 {
		changed.Spec.IPFamilyPolicy = wanted.Spec.IPFamilyPolicy
	}

	setServiceDefaults(&changed.Spec)
	if equal(changed.Spec, have.Spec) && slices.EqualFunc(changed.OwnerReferences, have.OwnerReferences, sameOwner) {
		return have, false, nil
	}

	updated, err := services.Update(ctx, changed, updateOptions())
	if err != nil {
		return nil, false, fmt.Errorf("update Service %s/%s: %w", want.Namespace, name, err)
	}
	return updated, false, nil
}

// setServiceDefaults applies the API server's defaults, to avoid needless updates.
func setServiceDefaults(spec *corev1.ServiceSpec) {
	if spec.InternalTrafficPolicy == nil {
		spec.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicyCluster)
	}

	spec.Ports = slices.Clone(spec.Ports)
	for i := range spec.Ports {
		spec.Ports[i].TargetPort.IntVal = spec.Ports[i].Port
	}

	if spec.SessionAffinity != corev1.ServiceAffinityClientIP {
		spec.SessionAffinityConfig = nil
		return
	}
	if spec.SessionAffinityConfig == nil || spec.SessionAffinityConfig.ClientIP == nil ||
		spec.SessionAffinityConfig.ClientIP.TimeoutSeconds == nil {
		spec.SessionAffinityConfig = &corev1.SessionAffinityConfig{ClientIP: &corev1.ClientIPConfig{TimeoutSeconds: ptr.To(corev1.DefaultClientIPServiceAffinitySeconds)}}
	}
}

// applySlices reconciles the EndpointSlices of an import.
func (e *Exchange) applySlices(ctx context.Context, want clusterset.Import, owner *mcs.ServiceImport, allowedPeers string) error {
	return e.writeSlices(ctx, want.Namespace, e.endpoints.Index(indexService, importPrefix+want.Namespace+"/"+want.Name),
		want.EndpointSlices(owner, e.self, allowedPeers))
}

// writeSlices turns the existing EndpointSlices into the desired ones. It deletes first and continues after an error,
// so that one rejected slice does not keep the others stale.
func (e *Exchange) writeSlices(ctx context.Context, namespace string, have, want []*discoveryv1.EndpointSlice) error {
	client := e.cfg.Client.DiscoveryV1().EndpointSlices(namespace)
	families := map[string]discoveryv1.AddressType{}
	for _, s := range want {
		families[s.Name] = s.AddressType
	}

	var errs []error
	kept := map[string]*discoveryv1.EndpointSlice{}
	for _, s := range have {
		if family, wanted := families[s.Name]; wanted && family == s.AddressType { // the address type is immutable
			kept[s.Name] = s
		} else if err := ignore(client.Delete(ctx, s.Name, deleteOptions(s)), apierrors.IsNotFound); err != nil {
			errs = append(errs, fmt.Errorf("delete EndpointSlice %s/%s: %w", s.Namespace, s.Name, err))
		}
	}

	for _, s := range want {
		var err error
		switch have := kept[s.Name]; {
		case have == nil:
			_, err = client.Create(ctx, s, createOptions())
			err = ignore(err, apierrors.IsAlreadyExists) // the watch event requeues the key
		case !sameSlice(s, have):
			_, err = client.Update(ctx, s, updateOptions())
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("write EndpointSlice %s/%s: %w", s.Namespace, s.Name, err))
		}
	}

	return errors.Join(errs...)
}

// readyCondition returns the Ready condition of an import. refused is the permanent error of a write, if any.
func (e *Exchange) readyCondition(want desiredImport, unsupportedFamily bool, refused error) metav1.Condition {
	nodeLocal := clusterset.NodeLocal(want.Spec)
	serves := func(s clusterset.ClusterSlice) bool {
		return (!nodeLocal || s.Cluster == e.self) && !clusterset.PortsDropped(want.Spec, s.Ports) &&
			clusterset.CountReadyPods([]clusterset.Slice{s.Slice}) > 0
	}
	ready := metav1.Condition{Type: string(mcs.ServiceImportConditionReady), Status: metav1.ConditionFalse}
	switch {
	case unsupportedFamily:
		ready.Reason = string(mcs.ServiceImportReasonIPFamilyNotSupported)
		ready.Message = fmt.Sprintf("the exported Service has only the IP families %v, which this cluster does not support for Services",
			want.Spec.IPFamilies)
	case refused != nil:
		ready.Reason = string(mcs.ServiceImportReasonPending)
		ready.Message = shortMessage(refused)
	case slices.ContainsFunc(want.Slices, serves):
		ready.Status = metav1.ConditionTrue
		ready.Reason = string(mcs.ServiceImportReasonReady)
	case nodeLocal && !slices.Contains(want.Clusters, e.self):
		ready.Reason = clusterset.ReasonTrafficPolicyLocal
		ready.Message = clusterset.TrafficPolicyLocalMessage
	case len(want.down) == len(want.Clusters):
		ready.Reason = clusterset.ReasonExportersUnreachable
		ready.Message = "the tunnel to every exporting cluster is down: see the condition TunnelUp of Peering " +
			strings.Join(want.down, ", ")
	default:
		ready.Reason = clusterset.ReasonNoReadyEndpoints
		ready.Message = "no ready endpoint serves the import: run spillway explain service/" + want.Name + " -n " + want.Namespace
	}

	return ready
}

// applyStatus updates the exporting clusters and the conditions of a ServiceImport.
func (e *Exchange) applyStatus(ctx context.Context, want desiredImport, have *mcs.ServiceImport, ready metav1.Condition) error {
	changed := have.DeepCopy()
	changed.Status.EndpointSliceObjects = mcs.EndpointSliceObjectsPresent
	changed.Status.Clusters = nil
	for _, c := range want.Clusters {
		changed.Status.Clusters = append(changed.Status.Clusters, mcs.ClusterStatus{Cluster: c})
	}

	meta.SetStatusCondition(&changed.Status.Conditions, ready)
	if len(want.truncated) == 0 {
		meta.RemoveStatusCondition(&changed.Status.Conditions, v1alpha1.ConditionExportComplete)
	} else {
		limit := clusterset.MaxSize()
		meta.SetStatusCondition(&changed.Status.Conditions, metav1.Condition{
			Type: v1alpha1.ConditionExportComplete, Status: metav1.ConditionFalse, Reason: "ExportTooLarge",
			Message: fmt.Sprintf("%s are not imported: an export may have %d EndpointSlices and %d addresses, so split the Service",
				strings.Join(want.truncated, ", "), limit.Slices, limit.Addresses),
		})
	}

	if equal(changed.Status, have.Status) {
		return nil
	}
	if _, err := e.mcs.ServiceImports(have.Namespace).UpdateStatus(ctx, changed, updateOptions()); err != nil {
		return fmt.Errorf("write status of ServiceImport %s/%s: %w", have.Namespace, have.Name, err)
	}
	return nil
}

// deleteImport deletes a ServiceImport that has no exports left, with its Service and EndpointSlices.
func (e *Exchange) deleteImport(ctx context.Context, have *mcs.ServiceImport) error {
	if have == nil || !isImportObject(have) {
		return nil
	}

	err := e.applySlices(ctx, clusterset.Import{Namespace: have.Namespace, Name: have.Name}, have, "")
	if service, ok := e.services.Get(have.Namespace, clusterset.ServiceName(have.Name)); ok && isImportObject(service) {
		if deleteErr := ignore(e.cfg.Client.CoreV1().Services(have.Namespace).Delete(ctx, service.Name,
			deleteOptions(service)), apierrors.IsNotFound); deleteErr != nil {
			err = errors.Join(err, fmt.Errorf("delete Service %s/%s: %w", service.Namespace, service.Name, deleteErr))
		}
	}
	if err != nil {
		return err // the ServiceImport is deleted last, so that the retry finds it
	}
	if err := ignore(e.mcs.ServiceImports(have.Namespace).Delete(ctx, have.Name, deleteOptions(have)), apierrors.IsNotFound); err != nil {
		return fmt.Errorf("delete ServiceImport %s/%s: %w", have.Namespace, have.Name, err)
	}

	return nil
}
