package v1alpha1

import corev1 "k8s.io/api/core/v1"

// Share specifies how much of this cluster the peer may use, and on what terms.
type Share struct {
	// percent is the percentage of the selected nodes' free capacity that the tenant may use. Free capacity is
	// allocatable minus the requests of all pods that are not the tenant's. 1 to 100. Defaults to 100.
	// +optional
	// +kubebuilder:default=100
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=100
	Percent int32 `json:"percent,omitempty"`

	// resources caps the tenant's total requests, regardless of free capacity. Resources that are not listed are not
	// capped. "storage" caps the requests of the tenant's PVCs. If CPU or memory is capped, containers that do not
	// request it get a default request of a tenth of the cap, at most 100m and 128Mi, so that they count too.
	// +optional
	Resources corev1.ResourceList `json:"resources,omitempty"`

	// nodeSelector selects the offered nodes by their labels. The tenant's pods run only on these nodes. Defaults to
	// all schedulable nodes.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`

	// pools divides the offered nodes into groups that the consumer sees as separate virtual nodes, and that can grow on
	// demand. Nodes that no pool selects are not offered. percent applies to each pool that does not grow, and resources
	// to all pools together. A consumer that names no pools gets the first. At most 16. Defaults to none.
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:XValidation:rule="size(self) <= 16",message="a share has at most 16 pools: merge similar pools, or remove some"
	Pools []SharedPool `json:"pools,omitempty"`

	// podSecurity is the Pod Security Standard enforced in the tenant's namespaces. Defaults to baseline.
	// +optional
	// +kubebuilder:default=baseline
	// +kubebuilder:validation:Enum=privileged;baseline;restricted
	PodSecurity PodSecurityLevel `json:"podSecurity,omitempty"`

	// namespaceNames specifies how the tenant's namespaces are named in this cluster. Suffixed: the name at home,
	// plus a suffix that identifies the consumer. SameIfFree: the name at home if it is available, so that
	// SERVICE.NAMESPACE.svc.cluster.local is the same in both clusters; the tenant can then take names that you may
	// want later. Names that Kubernetes or Spillway reserve are never used, and existing namespaces are not renamed.
	// Defaults to Suffixed.
	// +optional
	// +kubebuilder:default=Suffixed
	// +kubebuilder:validation:Enum=Suffixed;SameIfFree
	NamespaceNames NamespaceNames `json:"namespaceNames,omitempty"`

	// ingressClassName is the IngressClass that serves the tenant's Ingresses. The Ingresses of its offloaded
	// namespaces are copied with their TLS Secrets, and can use no other class. The class must serve any host that the
	// tenant uses. Label the ingress controller's namespace with spillway.dev/ingress-controller=CLASS, so that it can
	// reach the tenant's pods in both clusters. If empty (the default), no Ingresses are copied.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="size(self) == 0 || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')",message="ingressClassName must be a valid IngressClass name: a-z, 0-9, - and ., starting and ending with a letter or digit"
	IngressClassName string `json:"ingressClassName,omitempty"`

	// ingressHosts lists the hosts that the tenant's Ingresses may use, as HOST or *.DOMAIN. If set, every rule must
	// have a host. Defaults to any host.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=253
	// +kubebuilder:validation:XValidation:rule="self.all(h, h.matches('^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'))",message="ingressHosts must be host names such as shop.example.com or *.example.com"
	IngressHosts []string `json:"ingressHosts,omitempty"`

	// ingressAnnotations lists the annotations that the tenant's Ingresses may have, as NAME or PREFIX*, for example
	// nginx.ingress.kubernetes.io/*. Many controllers act on such annotations, including DNS and certificate
	// controllers. Defaults to any annotation.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=317
	// +kubebuilder:validation:XValidation:rule="self.all(a, a.matches('^[a-zA-Z0-9][-a-zA-Z0-9_./]*[*]?$'))",message="ingressAnnotations must be keys or prefixes such as example.com/name or example.com/*"
	IngressAnnotations []string `json:"ingressAnnotations,omitempty"`

	// ingressExternalNames specifies whether the tenant's Ingresses may use ExternalName Services as backends. Your
	// ingress controller may resolve such a name to one of your own Services. Refused: rules with such a backend are not
	// copied; the tenant's pods can still use these Services. Allowed: they are copied. Defaults to Refused, or to
	// Allowed for a tenant from the first build of chart 0.2.
	// +optional
	// +kubebuilder:validation:Enum=Refused;Allowed
	IngressExternalNames ExternalNames `json:"ingressExternalNames,omitempty"`

	// ingressEndpoints restricts the addresses in the tenant's EndpointSlices if ingressClassName is set, because your
	// ingress controller connects to them from inside this cluster. Restricted: only the tenant's cluster through the
	// tunnel, endpointCIDRs and public addresses, and no DNS names. Any: also DNS names and, if there is neither a tunnel
	// nor endpointCIDRs, any address. Defaults to Restricted, or to Any for a tenant from chart 0.2.
	// +optional
	// +kubebuilder:validation:Enum=Restricted;Any
	IngressEndpoints IngressEndpoints `json:"ingressEndpoints,omitempty"`

	// endpointCIDRs lists the private CIDRs that the tenant's EndpointSlices may point to, in addition to those of the
	// tunnel. If set, other private addresses are rejected. With tunnel mode External, list the consumer's pod CIDRs.
	// Defaults to none.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=49
	// +kubebuilder:validation:XValidation:rule="self.all(c, isCIDR(c))",message="endpointCIDRs must be CIDRs such as 10.101.0.0/16"
	EndpointCIDRs []string `json:"endpointCIDRs,omitempty"`

	// tokenRenewal specifies what can request the tenant's one-hour tokens. Credential: only its long-lived credential,
	// so that a stolen token expires. Any: also such a token, so a stolen one can be renewed until you discard the
	// credential; a rotation does not end it. Consumers with chart 0.2 try the token first; with Credential they keep
	// working, but are slower for 12 minutes of each hour. Defaults to Credential. For a tenant from chart 0.2, defaults
	// to Any until its consumer is upgraded.
	// +optional
	// +kubebuilder:validation:Enum=Credential;Any
	TokenRenewal TokenRenewal `json:"tokenRenewal,omitempty"`

	// volumes specifies which volume types the tenant's pods may mount. Portable: those that Kubernetes provides, such as
	// ConfigMaps, Secrets, PVCs and emptyDir, and inline CSI volumes. Any: also those that the node mounts from a server
	// named in the pod, such as NFS and iSCSI, using the node's access to your network. Defaults to Portable, or to Any
	// for a tenant from the first build of chart 0.2.
	// +optional
	// +kubebuilder:validation:Enum=Portable;Any
	Volumes TenantVolumes `json:"volumes,omitempty"`

	// maxNamespaces is the maximum number of namespaces that the tenant may have. Lowering it keeps existing namespaces.
	// At least 1; values above 4000 count as 4000. Defaults to 1000, or to 4000 for a tenant from chart 0.2.
	// +optional
	// +kubebuilder:validation:Minimum=1
	MaxNamespaces *int32 `json:"maxNamespaces,omitempty"`

	// priorityClassName is the PriorityClass of the tenant's pods. With a negative value, this cluster's pods, whose
	// default priority is 0, are scheduled first and can preempt them. A cluster autoscaler adds nodes for the tenant's
	// pods only if the value is at least -10. With pools, such a class applies only to those that grow, and a lower one
	// only to the others. A class with the value 0 and preemptionPolicy Never, such as spillway-tenant-trusted, applies to
	// all pools. Other classes are refused. Defaults to spillway-tenant (-1000000), and for pools that grow to
	// spillway-tenant-scale-up (-10). All three are installed with Spillway.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="size(self) == 0 || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')",message="priorityClassName must be a valid PriorityClass name: a-z, 0-9, - and ., starting and ending with a letter or digit"
	PriorityClassName string `json:"priorityClassName,omitempty"`

	// maxGracePeriodSeconds is the maximum termination grace period of the tenant's pods, in seconds, so that node drains
	// finish. At least 1. Defaults to no limit, except that the pods get at most an hour when the tenant is removed.
	// +optional
	// +kubebuilder:validation:Minimum=1
	MaxGracePeriodSeconds *int64 `json:"maxGracePeriodSeconds,omitempty"`

	// disruptionProtection specifies where the tenant's pods are protected from autoscalers and drains like this cluster's
	// own: by PodDisruptionBudgets, by the annotations do-not-disrupt and safe-to-evict, and by the cluster autoscaler's
	// rules for bare pods and local storage. This can delay consolidation and drift without a limit; holdDrainsSeconds
	// limits how long it delays a drain. GrowingPools: in pools that grow. All: on all nodes. JobsOnly: only the
	// annotations of Jobs' pods in pools that grow. None: nowhere. Defaults to GrowingPools, or to JobsOnly for a tenant
	// from chart 0.3 or older.
	// +optional
	// +kubebuilder:validation:Enum=None;JobsOnly;GrowingPools;All
	DisruptionProtection DisruptionProtection `json:"disruptionProtection,omitempty"`

	// holdDrainsSeconds is how long the tenant's pods may hold a node, in seconds since it was cordoned, or tainted by
	// Karpenter or the cluster autoscaler. After that, PodDisruptionBudgets and annotations no longer protect the pods on
	// that node, and their grace periods are capped at this value or 30 s, whichever is longer. If it is set, the tenant's
	// budgets apply on all nodes, regardless of disruptionProtection. Where they apply nowhere, Spillway deletes every
	// budget in the tenant's namespaces, including your own. At least 1. Defaults to 3600, or to no limit for a tenant
	// from chart 0.3 or older while disruptionProtection is unset.
	// +optional
	// +kubebuilder:validation:Minimum=1
	HoldDrainsSeconds *int64 `json:"holdDrainsSeconds,omitempty"`

	// tolerableTaints lists the node taints that the tenant's pods may tolerate, as KEY (any value) or KEY=VALUE. Pods
	// get such tolerations from the patch of an OffloadPolicy, or from this cluster's admission. Nodes with these
	// taints do not count towards the offer. Defaults to none. The not-ready, unreachable and memory-pressure taints
	// may always be tolerated, and so may kubernetes.io/arch=amd64.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=381
	// +kubebuilder:validation:XValidation:rule="self.all(t, t.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?(=([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?)?$'))",message="tolerableTaints must have the form KEY or KEY=VALUE, without an effect, for example dedicated=tenants"
	TolerableTaints []string `json:"tolerableTaints,omitempty"`

	// cniAnnotations specifies whether the tenant may set the pod annotations of network plugins, such as Calico's IP pools
	// or Multus' networks. Set Allowed if this cluster's admission adds them to new pods, or if a consumer with chart 0.4
	// or older copies its own. Defaults to Refused, or to Allowed for a tenant from chart 0.4 or older.
	// +optional
	// +kubebuilder:validation:Enum=Refused;Allowed
	CNIAnnotations CNIAnnotations `json:"cniAnnotations,omitempty"`

	// enforceTerms specifies whether this cluster rejects tenant pods that violate priorityClassName, nodeSelector,
	// maxGracePeriodSeconds, tolerableTaints, cniAnnotations or volumes. Consumers with the first build of chart 0.2
	// ignore these fields, so all their new pods would be rejected. Defaults to true. For a tenant from that build,
	// defaults to false until its pods comply.
	// +optional
	EnforceTerms *bool `json:"enforceTerms,omitempty"`

	// revoked ends the tenant's access to the API server, withdraws its invitation and closes the tunnel, even if this
	// cluster also borrows from the peer. Its pods keep running, and its namespaces and volumes are kept. Unsetting it
	// restores access with the same credential. Defaults to false.
	// +optional
	Revoked bool `json:"revoked,omitempty"`
}

// NamespaceNames is a provider's strategy for naming the namespaces of a tenant.
type NamespaceNames string

// Values of Share.NamespaceNames.
const (
	NamespaceNamesSuffixed   NamespaceNames = "Suffixed"
	NamespaceNamesSameIfFree NamespaceNames = "SameIfFree"
)

// DisruptionProtection specifies where a tenant's pods are protected from autoscalers and drains.
type DisruptionProtection string

// Values of Share.DisruptionProtection.
const (
	DisruptionProtectionNone         DisruptionProtection = "None"
	DisruptionProtectionJobsOnly     DisruptionProtection = "JobsOnly"
	DisruptionProtectionGrowingPools DisruptionProtection = "GrowingPools"
	DisruptionProtectionAll          DisruptionProtection = "All"
)

// DefaultHoldDrainsSeconds is the default of Share.HoldDrainsSeconds.
const DefaultHoldDrainsSeconds = 3600

// TenantPriority is how the priority of a tenant's pods compares with that of the provider's own.
type TenantPriority string

// Values of PodTerms.Priority.
const (
	TenantPriorityEqual      TenantPriority = "Equal"
	TenantPriorityExpendable TenantPriority = "Expendable"
)

// PodRestrictions are the terms of a provider that a pod can violate. An empty field refuses no pod, or is unknown.
type PodRestrictions struct {
	// podSecurity is the Pod Security Standard that the pods must meet.
	// +optional
	PodSecurity PodSecurityLevel `json:"podSecurity,omitempty"`

	// volumes is the provider's share.volumes.
	// +optional
	Volumes TenantVolumes `json:"volumes,omitempty"`
}

// PodSecurityLevel is a level of the Pod Security Standards.
type PodSecurityLevel string

// Values of PodSecurityLevel.
const (
	PodSecurityPrivileged PodSecurityLevel = "privileged"
	PodSecurityBaseline   PodSecurityLevel = "baseline"
	PodSecurityRestricted PodSecurityLevel = "restricted"
)

// TenantVolumes specifies which volume types a tenant's pods may mount.
type TenantVolumes string

// Values of Share.Volumes.
const (
	TenantVolumesPortable TenantVolumes = "Portable"
	TenantVolumesAny      TenantVolumes = "Any"
)

// ExternalNames specifies whether a tenant's Ingresses may use ExternalName Services as backends.
type ExternalNames string

// Values of Share.IngressExternalNames.
const (
	ExternalNamesRefused ExternalNames = "Refused"
	ExternalNamesAllowed ExternalNames = "Allowed"
)

// IngressEndpoints specifies which addresses the EndpointSlices of a tenant with an IngressClass may contain.
type IngressEndpoints string

// Values of Share.IngressEndpoints.
const (
	IngressEndpointsRestricted IngressEndpoints = "Restricted"
	IngressEndpointsAny        IngressEndpoints = "Any"
)

// CNIAnnotations specifies whether a tenant may set the pod annotations of network plugins.
type CNIAnnotations string

// Values of Share.CNIAnnotations.
const (
	CNIAnnotationsRefused CNIAnnotations = "Refused"
	CNIAnnotationsAllowed CNIAnnotations = "Allowed"
)

// TokenRenewal specifies what can request a tenant's short-lived tokens.
type TokenRenewal string

// Values of Share.TokenRenewal.
const (
	TokenRenewalCredential TokenRenewal = "Credential"
	TokenRenewalAny        TokenRenewal = "Any"
)

// PodTerms are a provider's requirements for a tenant's pods. The consumer applies them to its twins.
type PodTerms struct {
	// priorityClassName is the PriorityClass that the pods must have. If empty, they have none.
	// +optional
	PriorityClassName string `json:"priorityClassName,omitempty"`

	// nodeSelector holds the labels of the offered nodes. If empty, all nodes are offered.
	// +optional
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`

	// maxGracePeriodSeconds is the maximum termination grace period, in seconds. If unset, there is no limit.
	// +optional
	MaxGracePeriodSeconds *int64 `json:"maxGracePeriodSeconds,omitempty"`

	// tolerableTaints lists the node taints that a pod may tolerate, as KEY or KEY=VALUE.
	// +optional
	// +listType=set
	TolerableTaints []string `json:"tolerableTaints,omitempty"`

	// keepsBudgets is true if the consumer's PodDisruptionBudgets can delay node drains in the provider.
	// +optional
	KeepsBudgets bool `json:"keepsBudgets,omitempty"`

	// budgetPools lists the pools to which keepsBudgets applies. If empty, it applies to all nodes.
	// +optional
	// +listType=set
	BudgetPools []string `json:"budgetPools,omitempty"`

	// disruptionProtection is the effective value of share.disruptionProtection. Empty means JobsOnly.
	// +optional
	DisruptionProtection DisruptionProtection `json:"disruptionProtection,omitempty"`

	// priority describes the priority of the pods outside pools that grow. Equal: that of the provider's own pods.
	// Expendable: so low that the provider's cluster autoscaler deletes nodes that run nothing else. Empty: below that of
	// the provider's own pods.
	// +optional
	Priority TenantPriority `json:"priority,omitempty"`

	// podSecurity is the Pod Security Standard that the pods must meet. If empty, it is unknown.
	// +optional
	PodSecurity PodSecurityLevel `json:"podSecurity,omitempty"`

	// volumes is the effective value of share.volumes. Empty means Any.
	// +optional
	Volumes TenantVolumes `json:"volumes,omitempty"`

	// ingressExternalNames is the effective value of share.ingressExternalNames. Empty means Allowed.
	// +optional
	IngressExternalNames ExternalNames `json:"ingressExternalNames,omitempty"`

	// cniAnnotations is the effective value of share.cniAnnotations. Empty means Allowed.
	// +optional
	CNIAnnotations CNIAnnotations `json:"cniAnnotations,omitempty"`

	// homeReadiness is true if the provider supports the readiness gate spillway.dev/ReadyAtHome. It sets that
	// condition from a pod's spillway.dev/ready-at-home annotation.
	// +optional
	HomeReadiness bool `json:"homeReadiness,omitempty"`

	// enforced is true if the provider rejects pods that violate these terms.
	// +optional
	Enforced bool `json:"enforced,omitempty"`
}
