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

// errForeign: another program has made an object of the name that an import needs.
var errForeign = errors.New("it was made by another program, and is left alone")

func writer() metav1.CreateOptions { return metav1.CreateOptions{FieldManager: v1alpha1.FieldManager} }
func rewriter() metav1.UpdateOptions {
	return metav1.UpdateOptions{FieldManager: v1alpha1.FieldManager}
}

func equal(a, b any) bool                       { return apiequality.Semantic.DeepEqual(a, b) }
func mapsEqual(a, b map[string]string) bool     { return maps.Equal(a, b) }
func sameOwner(a, b metav1.OwnerReference) bool { return a.UID == b.UID && a.Kind == b.Kind }
func ours(o metav1.Object) bool {
	return o.GetLabels()[v1alpha1.LabelExchange] == v1alpha1.ExchangeImport
}
func headless(s *corev1.Service) bool { return s.Spec.ClusterIP == corev1.ClusterIPNone }
func uidOf(o metav1.Object) metav1.DeleteOptions {
	return metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: ptr.To(o.GetUID())}}
}

// wantedImport is an import with what this cluster adds to it.
type wantedImport struct {
	clusterset.Import
	reach     string   // the Peerings that may connect to this cluster's endpoints, separated by commas
	truncated []string // see collected
	down      []string // the exporting Peerings whose tunnel is down
}

// apply makes in this cluster what follows from all exports of a name. have is the ServiceImport that is there, if any. The endpoints are written
// even if the API server refuses the Service or a change of the ServiceImport, so that they do not go stale.
func (e *Exchange) apply(ctx context.Context, want wantedImport, have *mcs.ServiceImport) error {
	ns, exists := e.namespaces.Get("", want.Namespace)
	if !exists || ns.Status.Phase == corev1.NamespaceTerminating {
		return nil // namespaces mean the same everywhere: where one is missing, nothing is imported into it
	}
	imports := e.mcs.ServiceImports(want.Namespace)
	if have == nil {
		made, err := imports.Create(ctx, want.ServiceImport(nil), writer())
		if err != nil {
			return fmt.Errorf("create ServiceImport %s/%s: %w", want.Namespace, want.Name, err)
		}
		have = made
	}
	if !ours(have) {
		return fmt.Errorf("ServiceImport %s/%s: %w", want.Namespace, want.Name, errForeign)
	}
	service, unfit, err := e.applyService(ctx, want.Import, have)
	if err == nil {
		have, err = e.applyImport(ctx, want.Import, have, service)
	}
	if err = errors.Join(err, e.applySlices(ctx, want.Import, have, want.reach)); err != nil && !refusedWrite(err) {
		return err
	}
	return errors.Join(err, e.applyStatus(ctx, want, have, e.readyCondition(want, unfit, err)))
}

// refusedWrite reports whether an error is likely to last: validation, admission and quota, a Service CIDR without a
// free address, or an object of another program. An admission webhook may deny with any status code.
func refusedWrite(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return slices.ContainsFunc(joined.Unwrap(), refusedWrite)
	}
	var status apierrors.APIStatus
	if !errors.As(err, &status) {
		return errors.Is(err, errForeign)
	}
	stale := apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) ||
		apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause)
	overloaded := apierrors.IsTooManyRequests(err) || apierrors.IsServiceUnavailable(err) || apierrors.IsTimeout(err) || apierrors.IsServerTimeout(err)
	return !stale && !overloaded
}

// applyImport updates a ServiceImport. It returns the stored object, also with an error.
func (e *Exchange) applyImport(ctx context.Context, want clusterset.Import, have *mcs.ServiceImport, service *corev1.Service) (*mcs.ServiceImport, error) {
	var ips []string
	if service != nil && !headless(service) {
		ips, want.Spec.IPFamilies = service.Spec.ClusterIPs, service.Spec.IPFamilies
	}
	wanted := want.ServiceImport(ips)
	if mapsEqual(wanted.Labels, have.Labels) && mapsEqual(wanted.Annotations, have.Annotations) && equal(wanted.Spec, have.Spec) {
		return have, nil
	}
	changed := have.DeepCopy()
	changed.Labels, changed.Annotations, changed.Spec = wanted.Labels, wanted.Annotations, wanted.Spec
	updated, err := e.mcs.ServiceImports(want.Namespace).Update(ctx, changed, rewriter())
	if err != nil {
		return have, fmt.Errorf("update ServiceImport %s/%s: %w", want.Namespace, want.Name, err)
	}
	return updated, nil
}

// applyService keeps the Service that gives an import its address. unfit says that this cluster has no addresses of the family that it needs.
func (e *Exchange) applyService(ctx context.Context, want clusterset.Import, of *mcs.ServiceImport) (service *corev1.Service, unfit bool, err error) {
	name, services := clusterset.ServiceName(want.Name), e.cfg.Client.CoreV1().Services(want.Namespace)
	have, exists := e.services.Get(want.Namespace, name)
	wanted := want.Service(of)
	switch {
	case exists && !ours(have):
		return nil, false, fmt.Errorf("the Service %s/%s of an import: %w", want.Namespace, name, errForeign)
	case exists && headless(have) != headless(wanted): // an address neither comes nor goes; the deletion comes as an event
		return nil, false, ignore(services.Delete(ctx, name, uidOf(have)), apierrors.IsNotFound)
	case !exists:
		made, err := services.Create(ctx, wanted, writer())
		if apierrors.IsInvalid(err) && strings.Contains(err.Error(), "ipFamil") {
			return nil, true, nil
		}
		if err != nil {
			return nil, false, fmt.Errorf("create Service %s/%s: %w", want.Namespace, name, err)
		}
		return made, false, nil
	}
	changed := have.DeepCopy()
	changed.OwnerReferences = wanted.OwnerReferences
	changed.Spec.Ports, changed.Spec.SessionAffinity, changed.Spec.SessionAffinityConfig = wanted.Spec.Ports, wanted.Spec.SessionAffinity, wanted.Spec.SessionAffinityConfig
	changed.Spec.InternalTrafficPolicy = wanted.Spec.InternalTrafficPolicy
	if len(want.Spec.IPFamilies) > 1 {
		changed.Spec.IPFamilyPolicy = wanted.Spec.IPFamilyPolicy
	}
	defaulted(&changed.Spec)
	if equal(changed.Spec, have.Spec) && slices.EqualFunc(changed.OwnerReferences, have.OwnerReferences, sameOwner) {
		return have, false, nil
	}
	updated, err := services.Update(ctx, changed, rewriter())
	if err != nil {
		return nil, false, fmt.Errorf("update Service %s/%s: %w", want.Namespace, name, err)
	}
	return updated, false, nil
}

// defaulted fills in what the API server does, so that a Service that is as it should be is not written.
func defaulted(spec *corev1.ServiceSpec) {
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
	if spec.SessionAffinityConfig == nil || spec.SessionAffinityConfig.ClientIP == nil || spec.SessionAffinityConfig.ClientIP.TimeoutSeconds == nil {
		spec.SessionAffinityConfig = &corev1.SessionAffinityConfig{ClientIP: &corev1.ClientIPConfig{TimeoutSeconds: ptr.To(corev1.DefaultClientIPServiceAffinitySeconds)}}
	}
}

// applySlices keeps the endpoints of an import.
func (e *Exchange) applySlices(ctx context.Context, want clusterset.Import, of *mcs.ServiceImport, reach string) error {
	return e.writeSlices(ctx, want.Namespace, e.endpoints.Index(indexService, ofImport+want.Namespace+"/"+want.Name), want.EndpointSlices(of, e.self, reach))
}

// writeSlices makes of the EndpointSlices that are there those that are wanted. It deletes first and continues after an error, so that a slice which
// the API server refuses does not keep the others stale.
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
		} else if err := ignore(client.Delete(ctx, s.Name, uidOf(s)), apierrors.IsNotFound); err != nil {
			errs = append(errs, fmt.Errorf("delete EndpointSlice %s/%s: %w", s.Namespace, s.Name, err))
		}
	}
	for _, s := range want {
		var err error
		switch have := kept[s.Name]; {
		case have == nil:
			_, err = client.Create(ctx, s, writer())
			err = ignore(err, apierrors.IsAlreadyExists) // it comes as an event
		case !sameSlice(s, have):
			_, err = client.Update(ctx, s, rewriter())
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("write EndpointSlice %s/%s: %w", s.Namespace, s.Name, err))
		}
	}
	return errors.Join(errs...)
}

// readyCondition says whether an import can be used. refused is the error of a write that the API server refuses.
func (e *Exchange) readyCondition(want wantedImport, unfit bool, refused error) metav1.Condition {
	nodeLocal := clusterset.NodeLocal(want.Spec)
	serves := func(s clusterset.SliceFrom) bool {
		return (!nodeLocal || s.Cluster == e.self) && !clusterset.PortsDropped(want.Spec, s.Ports) && clusterset.ReadyIn([]clusterset.Slice{s.Slice}) > 0
	}
	ready := metav1.Condition{Type: string(mcs.ServiceImportConditionReady), Status: metav1.ConditionFalse}
	switch {
	case unfit:
		ready.Reason = string(mcs.ServiceImportReasonIPFamilyNotSupported)
		ready.Message = fmt.Sprintf("the exported Service has %v addresses only, and Services of this cluster have none of these", want.Spec.IPFamilies)
	case refused != nil:
		ready.Reason, ready.Message = string(mcs.ServiceImportReasonPending), brief(refused)
	case slices.ContainsFunc(want.Slices, serves):
		ready.Status, ready.Reason = metav1.ConditionTrue, string(mcs.ServiceImportReasonReady)
	case nodeLocal && !slices.Contains(want.Clusters, e.self):
		ready.Reason, ready.Message = clusterset.ReasonTrafficPolicyLocal, clusterset.TrafficPolicyLocalMessage
	case len(want.down) == len(want.Clusters):
		ready.Reason = clusterset.ReasonExportersUnreachable
		ready.Message = "the tunnel to every exporting cluster is down: see the condition TunnelUp of Peering " + strings.Join(want.down, ", ")
	default:
		ready.Reason = clusterset.ReasonNoReadyEndpoints
		ready.Message = "no ready endpoint serves the import: run spillway explain service/" + want.Name + " -n " + want.Namespace
	}
	return ready
}

// applyStatus says from where an import comes, and whether it can be used.
func (e *Exchange) applyStatus(ctx context.Context, want wantedImport, have *mcs.ServiceImport, ready metav1.Condition) error {
	changed := have.DeepCopy()
	changed.Status.EndpointSliceObjects, changed.Status.Clusters = mcs.EndpointSliceObjectsPresent, nil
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
	if _, err := e.mcs.ServiceImports(have.Namespace).UpdateStatus(ctx, changed, rewriter()); err != nil {
		return fmt.Errorf("write status of ServiceImport %s/%s: %w", have.Namespace, have.Name, err)
	}
	return nil
}

// remove takes away an import that nobody exports any more, with all that belongs to it.
func (e *Exchange) remove(ctx context.Context, have *mcs.ServiceImport) error {
	if have == nil || !ours(have) {
		return nil
	}
	err := e.applySlices(ctx, clusterset.Import{Namespace: have.Namespace, Name: have.Name}, have, "")
	if service, ok := e.services.Get(have.Namespace, clusterset.ServiceName(have.Name)); ok && ours(service) {
		if failed := ignore(e.cfg.Client.CoreV1().Services(have.Namespace).Delete(ctx, service.Name, uidOf(service)), apierrors.IsNotFound); failed != nil {
			err = errors.Join(err, fmt.Errorf("delete Service %s/%s: %w", service.Namespace, service.Name, failed))
		}
	}
	if err != nil {
		return err // the ServiceImport goes last, so that the retry finds it
	}
	if err := ignore(e.mcs.ServiceImports(have.Namespace).Delete(ctx, have.Name, uidOf(have)), apierrors.IsNotFound); err != nil {
		return fmt.Errorf("delete ServiceImport %s/%s: %w", have.Namespace, have.Name, err)
	}
	return nil
}
