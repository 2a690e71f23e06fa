package tenant

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreac "k8s.io/client-go/applyconfigurations/core/v1"
	metaac "k8s.io/client-go/applyconfigurations/meta/v1"
	networkingac "k8s.io/client-go/applyconfigurations/networking/v1"
	rbacac "k8s.io/client-go/applyconfigurations/rbac/v1"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Names of the objects that a provider creates for a tenant.
const (
	// accountRenewal is the ServiceAccount of the long-lived credential.
	accountRenewal = "renewal"
	// The ClusterRoles of tenants. The chart installs them, and this process may bind no others.
	roleTenant   = "spillway-tenant"          // in each tenant namespace
	roleIdentity = "spillway-tenant-identity" // in the identity namespace
	roleRenewal  = "spillway-tenant-renewal"  // for the long-lived credential
	roleUsage    = "spillway-tenant-usage"    // in SystemNamespace

	accountSpillwayd = "spillwayd" // the controller's ServiceAccount in SystemNamespace

	objectName   = "spillway"          // of the RoleBinding, ResourceQuota, LimitRange and NetworkPolicy of a tenant namespace
	isolatedName = "spillway-isolated" // of the NetworkPolicy for isolated pods

	labelPodSecurity = "pod-security.kubernetes.io/enforce"
)

// Tenant builds the desired objects for one consumer. It makes no API requests.
type Tenant struct {
	Peering     string // name of the Peering
	consumer    string // the consumer's cluster id
	share       v1alpha1.Share
	cidrs       []string // the consumer's CIDRs, as seen from this cluster
	callerCIDRs []string // CIDRs of other peers from which the consumer's pods connect to its pods here

	names    map[string]string // by home name: the name of the tenant namespace, once chosen
	requests map[string]string // by home name: the naming that the consumer requests

	priorityClass string // the PriorityClass of its pods, if any
	scaleUpClass  string // replaces priorityClass in pools that grow
	enforced      bool   // pods that violate the terms are rejected
	volumes       v1alpha1.TenantVolumes
	priority      v1alpha1.TenantPriority
	protection    v1alpha1.DisruptionProtection

	cniAnnotations   v1alpha1.CNIAnnotations
	ingressNames     v1alpha1.ExternalNames
	ingressEndpoints v1alpha1.IngressEndpoints
	tokenRenewal     v1alpha1.TokenRenewal
	sole             bool   // the tenant has at most one namespace
	audiences        string // the API server's token audiences in annotation format, or empty if unknown
}

// peerCIDRs returns the sorted CIDRs of a Peering's peer as seen from this cluster. It returns nil without a Spillway
// tunnel.
func peerCIDRs(spec *v1alpha1.PeeringSpec) []string {
	var out []string
	if table := network.PeerAddressTable(spec); table != nil {
		for _, a := range table.Aliases() {
			out = append(out, a.As.String())
		}
	}
	slices.Sort(out)
	return out
}

// Namespace returns the name of the tenant's identity namespace.
func (t Tenant) Namespace() string { return v1alpha1.TenantNamespacePrefix + t.Peering }

// clusterObjectName returns the name of the tenant's objects outside its own namespaces: the ClusterRole to read its
// Peering, and the bindings.
func (t Tenant) clusterObjectName() string { return "spillway-tenant-" + t.Peering }

func (t Tenant) labels() map[string]string {
	return map[string]string{v1alpha1.LabelTenant: t.consumer}
}

// namespaceName returns the name of the tenant namespace for a home namespace: the chosen name, or else the home name
// with a suffix that identifies the consumer.
func (t Tenant) namespaceName(homeName string) string {
	if name := t.names[homeName]; name != "" {
		return name
	}
	suffix := v1alpha1.NamespaceSuffix(t.consumer)
	const maxLength = 63
	if len(homeName)+len(suffix) > maxLength {
		nameSum := sha256.Sum256([]byte(homeName))
		homeName = homeName[:maxLength-len(suffix)-9] + "-" + hex.EncodeToString(nameSum[:4])
	}
	return homeName + suffix
}

// allowsUnsuffixed reports whether the tenant may have a namespace with exactly this name, if it is free. Names with a
// well-known meaning are never allowed.
func (t Tenant) allowsUnsuffixed(name string) bool {
	unreservedPrefix := !strings.HasPrefix(name, "kube-") && !strings.HasPrefix(name, "spillway-") && !strings.HasPrefix(name, "openshift-")
	return t.share.NamespaceNames == v1alpha1.NamespaceNamesSameIfFree && name != metav1.NamespaceDefault && isValidNamespace(name) &&
		unreservedPrefix
}

// identityObjects are the objects that give a consumer access to this cluster.
type identityObjects struct {
	namespace      *coreac.NamespaceApplyConfiguration
	accounts       []string
	configMaps     []*coreac.ConfigMapApplyConfiguration
	bindings       []*rbacac.RoleBindingApplyConfiguration
	usage          *rbacac.RoleBindingApplyConfiguration // in SystemNamespace
	clusterRole    *rbacac.ClusterRoleApplyConfiguration
	clusterBinding *rbacac.ClusterRoleBindingApplyConfiguration
}

func clusterRoleRef(name string) *rbacac.RoleRefApplyConfiguration {
	return rbacac.RoleRef().WithAPIGroup(rbacv1.GroupName).WithKind("ClusterRole").WithName(name)
}

func serviceAccountSubject(namespace, name string) *rbacac.SubjectApplyConfiguration {
	return rbacac.Subject().WithKind(rbacv1.ServiceAccountKind).WithNamespace(namespace).WithName(name)
}

func (t Tenant) account(name string) *coreac.ServiceAccountApplyConfiguration {
	return coreac.ServiceAccount(name, t.Namespace()).WithLabels(t.labels()).WithAutomountServiceAccountToken(false)
}

// credential builds a Secret that Kubernetes fills with a long-lived credential.
func (t Tenant) credential(name string) *coreac.SecretApplyConfiguration {
	return coreac.Secret(name, t.Namespace()).WithLabels(t.labels()).WithType(corev1.SecretTypeServiceAccountToken).
		WithAnnotations(map[string]string{corev1.ServiceAccountNameKey: accountRenewal})
}

func (t Tenant) identity() identityObjects {
	ns := t.Namespace()
	labels := t.labels()
	bind := func(name, role string) *rbacac.RoleBindingApplyConfiguration {
		return rbacac.RoleBinding(name, ns).WithLabels(labels).WithSubjects(serviceAccountSubject(ns,
			name)).WithRoleRef(clusterRoleRef(role))
	}

	namespace := coreac.Namespace(ns).WithLabels(labels)
	if t.audiences != "" {
		namespace.WithAnnotations(map[string]string{v1alpha1.AnnotationAudiences: t.audiences})
	}
	if t.tokenRenewal == v1alpha1.TokenRenewalCredential {
		namespace.WithAnnotations(map[string]string{v1alpha1.AnnotationTokenRenewal: string(t.tokenRenewal)})
	}

	accounts := []string{accountRenewal}
	if !t.share.Revoked {
		accounts = append(accounts, v1alpha1.TenantAccount)
	}

	return identityObjects{
		namespace: namespace,
		accounts:  accounts,
		configMaps: []*coreac.ConfigMapApplyConfiguration{
			coreac.ConfigMap(v1alpha1.RequestsConfigMap, ns).WithLabels(labels),
			coreac.ConfigMap(v1alpha1.NetworkConfigMap, ns).WithLabels(labels),
			coreac.ConfigMap(v1alpha1.RotationConfigMap, ns).WithLabels(labels),
		},
		bindings: []*rbacac.RoleBindingApplyConfiguration{
			bind(accountRenewal, roleRenewal), bind(v1alpha1.TenantAccount, roleIdentity),
			// The controller may not delete Secrets cluster-wide, but must delete replaced credentials.
			rbacac.RoleBinding(accountSpillwayd, ns).WithLabels(labels).
				WithSubjects(serviceAccountSubject(v1alpha1.SystemNamespace, accountSpillwayd)).WithRoleRef(clusterRoleRef(roleTenant)),
		},
		usage: rbacac.RoleBinding(t.clusterObjectName(), v1alpha1.SystemNamespace).WithLabels(labels).
			WithSubjects(serviceAccountSubject(ns, v1alpha1.TenantAccount)).WithRoleRef(clusterRoleRef(roleUsage)),
		clusterRole: rbacac.ClusterRole(t.clusterObjectName()).WithLabels(labels).WithRules(
			rbacac.PolicyRule().WithAPIGroups(v1alpha1.GroupName).WithResources(v1alpha1.PeeringResource.Resource).
				WithResourceNames(t.Peering).WithVerbs("get", "list", "watch")),
		clusterBinding: rbacac.ClusterRoleBinding(t.clusterObjectName()).WithLabels(labels).
			WithSubjects(serviceAccountSubject(ns, v1alpha1.TenantAccount)).
			WithRoleRef(clusterRoleRef(t.clusterObjectName())),
	}
}

// namespaceTerms are the settings that a tenant namespace depends on. The struct is comparable, to detect changes.
// Lists are in annotation format.
type namespaceTerms struct {
	podSecurity        v1alpha1.PodSecurityLevel
	ingressClass       string // empty forbids Ingresses
	ingressHosts       string // empty allows any
	ingressAnnotations string // empty allows any
	ingressNames       string // whether Ingresses may use ExternalName Services; empty allows it
	cidrs              string // the consumer's CIDRs, which may connect to its pods
	endpointCIDRs      string // the CIDRs allowed in its EndpointSlices
	ingressEndpoints   string // empty allows any
	callerCIDRs        string // further CIDRs that may connect to its pods
	requests           string // the default requests of containers
	podAdmission       podAdmissionParams
	sole               bool
}

func (t Tenant) terms() namespaceTerms {
	level := t.share.PodSecurity
	level = cmp.Or(level, v1alpha1.PodSecurityBaseline)
	requests := t.defaultRequests()
	names := ""
	if t.ingressNames == v1alpha1.ExternalNamesRefused {
		names = string(t.ingressNames)
	}

	endpoints := ""
	cidrs := slices.Clone(t.cidrs)
	if t.ingressEndpoints == v1alpha1.IngressEndpointsRestricted && t.share.IngressClassName != "" {
		endpoints = string(t.ingressEndpoints)
	}

	for _, cidr := range network.Prefixes(t.share.EndpointCIDRs) {
		cidrs = append(cidrs, cidr.String())
	}

	return namespaceTerms{
		ingressEndpoints: endpoints, endpointCIDRs: joinSorted(cidrs),
		podSecurity: level, ingressClass: t.share.IngressClassName, cidrs: joinSorted(t.cidrs), callerCIDRs: joinSorted(t.callerCIDRs),
		ingressHosts: joinSorted(t.share.IngressHosts), ingressAnnotations: joinSorted(t.share.IngressAnnotations), ingressNames: names,
		requests: requests.Cpu().String() + " " + requests.Memory().String(), podAdmission: t.podAdmissionParams(), sole: t.sole,
	}
}

// joinSorted formats a list for an annotation.
func joinSorted(values []string) string {
	return strings.Join(slices.Sorted(slices.Values(values)), ",")
}

// namespaceObjects are a tenant namespace and the objects that the provider creates in it.
type namespaceObjects struct {
	namespace  *coreac.NamespaceApplyConfiguration
	binding    *rbacac.RoleBindingApplyConfiguration
	limitRange *coreac.LimitRangeApplyConfiguration
	policies   []*networkingac.NetworkPolicyApplyConfiguration
}

// namespaceObjects builds the tenant namespace for a home namespace.
func (t Tenant) namespaceObjects(homeName string) namespaceObjects {
	name := t.namespaceName(homeName)
	labels := t.labels()
	nsLabels := maps.Clone(labels)
	annotations := map[string]string{v1alpha1.AnnotationOriginNamespace: homeName}
	terms := t.terms()
	nsLabels[labelPodSecurity] = string(terms.podSecurity)
	if terms.ingressClass != "" {
		nsLabels[v1alpha1.LabelIngressClass] = terms.ingressClass
	}
	if terms.sole {
		nsLabels[v1alpha1.LabelSole] = "true"
	}

	for name, value := range map[string]string{
		v1alpha1.AnnotationIngressHosts: terms.ingressHosts, v1alpha1.AnnotationIngressAnnotations: terms.ingressAnnotations,
		v1alpha1.AnnotationEndpointRanges: terms.endpointCIDRs, v1alpha1.AnnotationIngressNames: terms.ingressNames,
		v1alpha1.AnnotationIngressEndpoints: terms.ingressEndpoints,
	} {
		if value != "" {
			annotations[name] = value
		}
	}

	terms.podAdmission.addTo(nsLabels, annotations)
	return namespaceObjects{
		namespace: coreac.Namespace(name).WithLabels(nsLabels).WithAnnotations(annotations),
		binding: rbacac.RoleBinding(objectName, name).WithLabels(labels).
			WithSubjects(serviceAccountSubject(t.Namespace(), v1alpha1.TenantAccount),
				serviceAccountSubject(v1alpha1.SystemNamespace, accountSpillwayd)).
			WithRoleRef(clusterRoleRef(roleTenant)),
		limitRange: coreac.LimitRange(objectName, name).WithLabels(labels).WithSpec(coreac.LimitRangeSpec().WithLimits(
			coreac.LimitRangeItem().WithType(corev1.LimitTypeContainer).WithDefaultRequest(t.defaultRequests()))),
		policies: t.networkPolicies(name),
	}
}

// networkPolicies builds the NetworkPolicies of a tenant namespace. They admit traffic from allowedSources, except to
// pods that a NetworkPolicy at home selects. Policies are additive, so those pods accept only what the reflected
// policies allow, and nothing until these exist.
func (t Tenant) networkPolicies(namespace string) []*networkingac.NetworkPolicyApplyConfiguration {
	isolated := func(operator metav1.LabelSelectorOperator) *metaac.LabelSelectorApplyConfiguration {
		return metaac.LabelSelector().WithMatchExpressions(
			metaac.LabelSelectorRequirement().WithKey(v1alpha1.LabelIsolated).WithOperator(operator))
	}
	return []*networkingac.NetworkPolicyApplyConfiguration{
		networkingac.NetworkPolicy(objectName, namespace).WithLabels(t.labels()).WithSpec(networkingac.NetworkPolicySpec().
			WithPodSelector(isolated(metav1.LabelSelectorOpDoesNotExist)).WithPolicyTypes(networkingv1.PolicyTypeIngress).
			WithIngress(networkingac.NetworkPolicyIngressRule().WithFrom(t.allowedSources()...))),
		networkingac.NetworkPolicy(isolatedName, namespace).WithLabels(t.labels()).WithSpec(networkingac.NetworkPolicySpec().
			WithPodSelector(isolated(metav1.LabelSelectorOpExists)).WithPolicyTypes(networkingv1.PolicyTypeIngress)),
	}
}

// allowedSources returns the sources that may connect to the tenant's pods: its namespaces here, its ingress
// controller, and its own pods through the tunnel.
func (t Tenant) allowedSources() []*networkingac.NetworkPolicyPeerApplyConfiguration {
	out := []*networkingac.NetworkPolicyPeerApplyConfiguration{
		networkingac.NetworkPolicyPeer().WithNamespaceSelector(metaac.LabelSelector().WithMatchLabels(t.labels())),
	}
	if class := t.share.IngressClassName; class != "" {
		controller := map[string]string{v1alpha1.LabelIngressController: class}
		out = append(out, networkingac.NetworkPolicyPeer().WithNamespaceSelector(metaac.LabelSelector().WithMatchLabels(controller)))
	}

	for _, cidr := range slices.Concat(t.cidrs, t.callerCIDRs) {
		out = append(out, networkingac.NetworkPolicyPeer().WithIPBlock(networkingac.IPBlock().WithCIDR(cidr)))
	}
	return out
}

// quota builds the ResourceQuota of a tenant namespace.
func (t Tenant) quota(namespace string, hard amounts) *coreac.ResourceQuotaApplyConfiguration {
	list := objectCountLimits()
	for name, q := range hard.list() {
		list[quotaName(name)] = q
	}
	for _, name := range []corev1.ResourceName{corev1.ResourceServicesNodePorts, corev1.ResourceServicesLoadBalancers} {
		list[name] = resource.MustParse("0") // Services are exposed at home only
	}
	return coreac.ResourceQuota(objectName, namespace).WithLabels(t.labels()).
		WithSpec(coreac.ResourceQuotaSpec().WithHard(list))
}

// quotaName returns the ResourceQuota key for the requests of a resource.
func quotaName(name corev1.ResourceName) corev1.ResourceName {
	switch name {
	case corev1.ResourcePods, corev1.ResourceQuotas, countBudgets:
		return name
	}
	return corev1.DefaultResourceRequestsPrefix + name
}
