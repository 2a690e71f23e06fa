package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Tenant describes what a provider has created for one consumer.
type Tenant struct {
	// namespace is the namespace that holds the tenant's ServiceAccount and its namespace requests.
	// +required
	Namespace string `json:"namespace"`

	// renewalSecretName is the name of the Secret in that namespace that holds the consumer's long-lived credential.
	// It changes with each rotation.
	// +optional
	RenewalSecretName string `json:"renewalSecretName,omitempty"`

	// credentialIssueTime is when that credential was issued or, if chart 0.2 issued it, when the provider was upgraded.
	// A provider that does not set it cannot rotate credentials.
	// +optional
	CredentialIssueTime *metav1.Time `json:"credentialIssueTime,omitempty"`

	// joinTime is when the consumer got access: when it last redeemed an invitation, or else when the tenant
	// was created. It is unset while an invited consumer has not joined.
	// +optional
	JoinTime *metav1.Time `json:"joinTime,omitempty"`

	// ingressClassName is the IngressClass that serves the tenant's Ingresses. If empty, they are not served.
	// +optional
	IngressClassName string `json:"ingressClassName,omitempty"`

	// namespaces lists the namespaces that the tenant has requested and may use.
	// +optional
	// +listType=atomic
	Namespaces []TenantNamespace `json:"namespaces,omitempty"`

	// dns specifies the name servers that resolve the consumer's DNS names for the tenant's pods, even where its
	// namespaces have other names in this cluster. If unset, the pods use this cluster's DNS.
	// +optional
	DNS *TenantDNS `json:"dns,omitempty"`

	// terms are the requirements that the tenant's pods must meet. If unset, there are none.
	// +optional
	Terms *PodTerms `json:"terms,omitempty"`

	// exchange is true if the consumer may publish its exported Services in the namespace of its ServiceAccount.
	// +optional
	Exchange bool `json:"exchange,omitempty"`

	// maxNamespaces is the effective value of share.maxNamespaces.
	// +optional
	MaxNamespaces int32 `json:"maxNamespaces,omitempty"`

	// tokenRenewal is the effective value of share.tokenRenewal.
	// +optional
	TokenRenewal TokenRenewal `json:"tokenRenewal,omitempty"`

	// ingressEndpoints is the effective value of share.ingressEndpoints.
	// +optional
	IngressEndpoints IngressEndpoints `json:"ingressEndpoints,omitempty"`

	// warnings lists problems that do not make the TenantReady condition False.
	// +optional
	// +listType=map
	// +listMapKey=reason
	Warnings []TenantWarning `json:"warnings,omitempty"`
}

// TenantWarning describes a problem of a tenant that is otherwise ready.
type TenantWarning struct {
	// reason identifies the problem. NamespacesRetained: namespaces that the tenant has released are kept because they
	// contain PVCs. NamespaceLimitExceeded: the tenant requests more namespaces than share.maxNamespaces allows.
	// InvalidPool: a pool in share.pools is invalid and offers nothing. NoScaleUpPriorityClass: the PriorityClass for
	// pools that grow is missing or has a wrong value. CredentialDenied: admission control denies the next credential.
	// CredentialInvalid: the API server rejects the current one. ConsumerUnpeered: the consumer has removed its Peering.
	// ConsumerSilent: the consumer has pods here, and has sent no heartbeat for five minutes.
	// +required
	Reason string `json:"reason"`

	// message is a human-readable description of the problem.
	// +required
	Message string `json:"message"`
}

// Reasons of a TenantWarning.
const (
	ReasonNamespacesRetained     = "NamespacesRetained"
	ReasonNamespaceLimitExceeded = "NamespaceLimitExceeded"
	ReasonInvalidPool            = "InvalidPool"
	ReasonNoScaleUpPriorityClass = "NoScaleUpPriorityClass"
)

// TenantDNS specifies where the provider's nodes serve DNS to tenant pods.
type TenantDNS struct {
	// nameservers lists IP addresses, in order of preference.
	// +required
	// +listType=atomic
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=3
	// +kubebuilder:validation:items:MaxLength=45
	Nameservers []string `json:"nameservers"`

	// clusterDomain is the provider's cluster domain, for example cluster.local.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	ClusterDomain string `json:"clusterDomain"`

	// upstream lists the provider's cluster DNS servers as ADDRESS:PORT, in order of preference. Node agents forward
	// queries to them. If unset, they use the kube-system/kube-dns Service.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=53
	Upstream []string `json:"upstream,omitempty"`
}

// TenantNamespace maps a namespace of the consumer to its twin in the provider.
type TenantNamespace struct {
	// name is the name of the namespace in the consumer.
	// +required
	Name string `json:"name"`

	// remoteName is the name of the namespace in the provider.
	// +required
	RemoteName string `json:"remoteName"`

	// uid is the UID of the namespace in the provider. Twin pods use it in their controller owner reference.
	// +optional
	UID types.UID `json:"uid,omitempty"`
}
