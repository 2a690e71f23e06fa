package translate

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Service returns the twin of local: a new object that shares nothing with it; nil for Services that every cluster has.
// The name, the ports and the selector are those of home. The cluster IP is the peer's own. A Service that home shows to the
// outside (NodePort, LoadBalancer, external addresses) is a ClusterIP at the peer: home is where it is shown.
//
// Twins have the labels of their pods, so the peer itself finds those that run there, also while home is away; EndpointSlice
// adds the others.
func Service(local *corev1.Service, env Env) *corev1.Service {
	if local.Namespace == metav1.NamespaceDefault && local.Name == "kubernetes" {
		return nil
	}
	twin := &corev1.Service{ObjectMeta: twinMeta(&local.ObjectMeta, env), Spec: twinService(&local.Spec)}
	twin.Spec.ExternalName = nameAtPeer(twin.Spec.ExternalName, env)
	return twin
}

// nameAtPeer is a name under which the peer finds what home calls name: that of a Service in an open namespace may be another there.
func nameAtPeer(name string, env Env) string {
	domain := env.DNS.domain()
	service, isService := strings.CutSuffix(strings.TrimSuffix(name, "."), ".svc."+domain)
	dot := strings.LastIndexByte(service, '.')
	if !isService || dot < 0 || env.TenantNamespace == nil {
		return name
	}
	remote, open := env.TenantNamespace(service[dot+1:])
	if !open {
		return name
	}
	return service[:dot+1] + remote + ".svc." + domain
}

// twinService is what of a Service's spec is home's to say. That of a twin gives itself.
func twinService(local *corev1.ServiceSpec) corev1.ServiceSpec {
	copied := local.DeepCopy()
	spec := corev1.ServiceSpec{
		Type: corev1.ServiceTypeClusterIP, Ports: copied.Ports, Selector: copied.Selector,
		SessionAffinity: copied.SessionAffinity, SessionAffinityConfig: copied.SessionAffinityConfig,
		PublishNotReadyAddresses: copied.PublishNotReadyAddresses, TrafficDistribution: copied.TrafficDistribution,
	}
	for i := range spec.Ports {
		spec.Ports[i].NodePort = 0
	}
	switch {
	case local.Type == corev1.ServiceTypeExternalName:
		spec.Type, spec.ExternalName = local.Type, local.ExternalName
	case headless(local):
		spec.ClusterIP = corev1.ClusterIPNone
	}
	if len(local.IPFamilies) > 1 && local.Type != corev1.ServiceTypeExternalName {
		both := corev1.IPFamilyPolicyPreferDualStack // the peer may have one family only
		spec.IPFamilyPolicy = &both
	}
	return spec
}

func headless(s *corev1.ServiceSpec) bool { return s.ClusterIP == corev1.ClusterIPNone }

// ServiceEqual says whether have needs no write to be want (a result of Service). What the peer's API server adds is no
// difference.
func ServiceEqual(want, have *corev1.Service) bool {
	decided := twinService(&have.Spec)
	decided.IPFamilyPolicy = want.Spec.IPFamilyPolicy
	return sameMeta(&want.ObjectMeta, &have.ObjectMeta) && apiequality.Semantic.DeepEqual(want.Spec, decided)
}

// ServiceReplace says whether the API refuses to update have to want: a cluster IP neither comes nor goes.
func ServiceReplace(want, have *corev1.Service) bool {
	return want.Spec.Type == have.Spec.Type && headless(&want.Spec) != headless(&have.Spec)
}

// AskForAddress has a new twin get home's address, so that pods which know the Service by that find it in the peer too: many clusters have the same
// range of Services. It says whether there is one to ask for.
func AskForAddress(twin, local *corev1.Service) bool {
	if twin.Spec.Type != corev1.ServiceTypeClusterIP || twin.Spec.ClusterIP != "" || local.Spec.ClusterIP == "" {
		return false
	}
	twin.Spec.ClusterIP = local.Spec.ClusterIP
	return true
}

// LeadFromAddress notes on a new twin which address home's Service has, where the peer's have another range.
func LeadFromAddress(twin, local *corev1.Service) { leadFrom(twin, local.Spec.ClusterIP) }

func leadFrom(twin *corev1.Service, address string) {
	twin.Labels[v1alpha1.LabelByAddress], twin.Annotations[v1alpha1.AnnotationOriginAddress] = "true", address
}

// KeepMarks takes into want what was noted on have when it was made. If home has made its Service again meanwhile, with another address, that is
// noted.
func KeepMarks(want, have, local *corev1.Service) {
	address := have.Annotations[v1alpha1.AnnotationOriginAddress]
	if again := want.Annotations[v1alpha1.AnnotationOriginUID] != have.Annotations[v1alpha1.AnnotationOriginUID]; again {
		address = ""
		if AskForAddress(want.DeepCopy(), local) && have.Spec.ClusterIP != local.Spec.ClusterIP {
			address = local.Spec.ClusterIP
		}
	}
	if address != "" {
		leadFrom(want, address)
	}
}

// KeepService takes into want the addresses and defaults that the peer's API server has given have.
func KeepService(want, have *corev1.Service) {
	if want.Spec.Type != have.Spec.Type || want.Spec.Type == corev1.ServiceTypeExternalName {
		return
	}
	want.Spec.ClusterIP, want.Spec.ClusterIPs = have.Spec.ClusterIP, have.Spec.ClusterIPs
	want.Spec.IPFamilies, want.Spec.InternalTrafficPolicy = have.Spec.IPFamilies, have.Spec.InternalTrafficPolicy
	if want.Spec.IPFamilyPolicy == nil {
		want.Spec.IPFamilyPolicy = have.Spec.IPFamilyPolicy
	}
}
