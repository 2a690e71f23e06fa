package translate

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Service returns the twin of a Service, or nil for default/kubernetes. The result shares no memory with local. It
// keeps the name, ports and selector; the peer allocates the cluster IP. NodePort and LoadBalancer Services become
// ClusterIP and external IPs are dropped, because only home exposes the Service.
//
// Twins keep the labels of their pods, so the peer finds the endpoints that run there, even while home is unreachable.
// EndpointSlice supplies the others.
func Service(local *corev1.Service, env Env) *corev1.Service {
	if local.Namespace == metav1.NamespaceDefault && local.Name == "kubernetes" {
		return nil
	}
	twin := &corev1.Service{ObjectMeta: twinMeta(&local.ObjectMeta, env), Spec: twinServiceSpec(&local.Spec)}
	twin.Spec.ExternalName = translateExternalName(twin.Spec.ExternalName, env)
	return twin
}

// translateExternalName rewrites the DNS name of a Service in an offloaded namespace to use the tenant namespace. Other
// names are unchanged.
func translateExternalName(name string, env Env) string {
	domain := env.DNS.domain()
	service, isService := strings.CutSuffix(strings.TrimSuffix(name, "."), ".svc."+domain)
	dot := strings.LastIndexByte(service, '.')
	if !isService || dot < 0 || env.TenantNamespace == nil {
		return name
	}

	remote, ok := env.TenantNamespace(service[dot+1:])
	if !ok {
		return name
	}
	return service[:dot+1] + remote + ".svc." + domain
}

// twinServiceSpec returns the fields of a Service spec that home owns. It is idempotent.
func twinServiceSpec(local *corev1.ServiceSpec) corev1.ServiceSpec {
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
		spec.Type = local.Type
		spec.ExternalName = local.ExternalName
	case isHeadless(local):
		spec.ClusterIP = corev1.ClusterIPNone
	}

	if len(local.IPFamilies) > 1 && local.Type != corev1.ServiceTypeExternalName {
		preferDualStack := corev1.IPFamilyPolicyPreferDualStack // the peer may be single-stack
		spec.IPFamilyPolicy = &preferDualStack
	}
	return spec
}

func isHeadless(s *corev1.ServiceSpec) bool { return s.ClusterIP == corev1.ClusterIPNone }

// ServiceEqual reports whether have already matches want, a result of Service. It ignores the fields that the peer's
// API server sets.
func ServiceEqual(want, have *corev1.Service) bool {
	owned := twinServiceSpec(&have.Spec)
	owned.IPFamilyPolicy = want.Spec.IPFamilyPolicy
	return sameMeta(&want.ObjectMeta, &have.ObjectMeta) && apiequality.Semantic.DeepEqual(want.Spec, owned)
}

// ServiceReplace reports whether have must be recreated, because a Service cannot become or stop being headless.
func ServiceReplace(want, have *corev1.Service) bool {
	return want.Spec.Type == have.Spec.Type && isHeadless(&want.Spec) != isHeadless(&have.Spec)
}

// RequestHomeClusterIP sets the cluster IP of a new twin to that of local, so that pods that use the IP directly also
// work in the peer. Many clusters have the same Service CIDR. It reports whether there was an IP to request.
func RequestHomeClusterIP(twin, local *corev1.Service) bool {
	if twin.Spec.Type != corev1.ServiceTypeClusterIP || twin.Spec.ClusterIP != "" || local.Spec.ClusterIP == "" {
		return false
	}
	twin.Spec.ClusterIP = local.Spec.ClusterIP
	return true
}

// SetOriginAddress records the cluster IP of local on a new twin that cannot have it because the peer has a different
// Service CIDR. Nodes redirect that IP to the twin.
func SetOriginAddress(twin, local *corev1.Service) { setOriginAddress(twin, local.Spec.ClusterIP) }

func setOriginAddress(twin *corev1.Service, address string) {
	twin.Labels[v1alpha1.LabelByAddress] = "true"
	twin.Annotations[v1alpha1.AnnotationOriginAddress] = address
}

// KeepOriginAddress copies the origin address recorded on have to want. If the local Service has been recreated, it
// records the new cluster IP instead, unless the twin has that IP.
func KeepOriginAddress(want, have, local *corev1.Service) {
	address := have.Annotations[v1alpha1.AnnotationOriginAddress]
	if recreated := want.Annotations[v1alpha1.AnnotationOriginUID] != have.Annotations[v1alpha1.AnnotationOriginUID]; recreated {
		address = ""
		if RequestHomeClusterIP(want.DeepCopy(), local) && have.Spec.ClusterIP != local.Spec.ClusterIP {
			address = local.Spec.ClusterIP
		}
	}
	if address != "" {
		setOriginAddress(want, address)
	}
}

// KeepService copies to want the addresses and defaults that the peer's API server set on have.
func KeepService(want, have *corev1.Service) {
	if want.Spec.Type != have.Spec.Type || want.Spec.Type == corev1.ServiceTypeExternalName {
		return
	}
	want.Spec.ClusterIP = have.Spec.ClusterIP
	want.Spec.ClusterIPs = have.Spec.ClusterIPs
	want.Spec.IPFamilies = have.Spec.IPFamilies
	want.Spec.InternalTrafficPolicy = have.Spec.InternalTrafficPolicy
	if want.Spec.IPFamilyPolicy == nil {
		want.Spec.IPFamilyPolicy = have.Spec.IPFamilyPolicy
	}
}
