package v1alpha1

import "strings"

// Prefixes of keys.
const (
	// KeyPrefix is the prefix of Spillway's labels and annotations. They are never copied to a twin, because the
	// original may itself be the twin of another consumer's object.
	KeyPrefix = "spillway.dev/"

	// LabelPeerPrefix followed by the name of a Peering is the key of a label on its virtual node. The value is empty.
	LabelPeerPrefix = "peer.spillway.dev/"

	// LabelMaxPodPrefix followed by the name of a resource, with "_" for "/", is the key of a label on a virtual node. Its
	// value is the largest request that one pod can have there: millicores for CPU, otherwise whole units.
	LabelMaxPodPrefix = "max-pod.spillway.dev/"
)

// Labels that users set.
const (
	// LabelOffload on a namespace of the consumer controls whether its pods may run in peers. Without the label, an
	// OffloadPolicy enables offloading.
	LabelOffload = "spillway.dev/offload"

	// OffloadEnabled is the value of LabelOffload that enables offloading.
	OffloadEnabled = "enabled"

	// OffloadDisabled is the value of LabelOffload that disables offloading, regardless of OffloadPolicies. On a Secret
	// or ConfigMap, it keeps that object at home.
	OffloadDisabled = "disabled"

	// OffloadServices is the value of LabelOffload that keeps a namespace's pods at home, but lets pods in peers use
	// its Services.
	OffloadServices = "services"

	// LabelGateway makes a Node a gateway of the tunnel. Spillway removes it only if its value is GatewayManaged.
	LabelGateway = "spillway.dev/gateway"

	// GatewayManaged is the value of LabelGateway on the nodes that `spillway install` or the controller has chosen.
	GatewayManaged = "installed"

	// LabelIngressController marks the namespace of an ingress controller in a provider. Its value is the IngressClass.
	// The pods in that namespace can reach the tenants that have this class as share.ingressClassName.
	LabelIngressController = "spillway.dev/ingress-controller"

	// LabelPrice is the hourly price of a virtual node, as a decimal number in any currency. Set it through
	// spec.borrow.labels. With burst.choose: Cheapest, pods overflow to the cheapest peer first, and return from the
	// most expensive one first.
	LabelPrice = "spillway.dev/price"
)

// Labels by which the admission policies of data residency select what they evaluate. The controller sets them.
const (
	// LabelHasPeerSelector marks a namespace that has AnnotationPeerSelector.
	LabelHasPeerSelector = "spillway.dev/has-peer-selector"

	// LabelNodesListed marks a Peering whose virtual nodes are in AnnotationVirtualNodes.
	LabelNodesListed = "spillway.dev/nodes-listed"
)

// Labels and taints of virtual nodes.
const (
	// LabelPeer is the name of the Peering that a virtual node represents.
	LabelPeer = "spillway.dev/peer"

	// LabelPool is the name of the provider's pool that a virtual node represents. On a twin, it is the pool that the twin
	// counts towards; a twin without it counts towards the first.
	LabelPool = "spillway.dev/pool"

	// LabelHoldExpired marks a twin whose node has been cordoned for longer than share.holdDrainsSeconds. The provider sets
	// and removes it. The copies of PodDisruptionBudgets do not select such twins, and no annotation protects them.
	LabelHoldExpired = "spillway.dev/hold-expired"

	// LabelZone is the zone of the provider's offered nodes, if they share one. It replaces
	// topology.kubernetes.io/zone, so that the consumer does not treat a peer as one of its own zones.
	LabelZone = "spillway.dev/zone"

	// LabelRegion is the region of the provider's offered nodes, if they share one. It replaces
	// topology.kubernetes.io/region, like LabelZone.
	LabelRegion = "spillway.dev/region"

	// LabelNoNode is a label that no node has. Requiring it makes a node selector match nothing.
	LabelNoNode = "spillway.dev/no-node"

	// TaintVirtualNode is the NoSchedule taint of every virtual node. Its value is the name of the Peering, so that a
	// pod can tolerate a single peer.
	TaintVirtualNode = "spillway.dev/virtual-node"

	// TaintPool is the NoSchedule taint of the virtual nodes of a peer with several pools. Its value is the name of the
	// pool, so that a pending pod, which can only gain tolerations, can be sent to a single one.
	TaintPool = "spillway.dev/pool"
	// TaintExhausted is the PreferNoSchedule taint of the virtual node of an exhausted pool.
	TaintExhausted = "spillway.dev/exhausted"
)

// Labels of pods in the consumer.
const (
	// LabelGuard marks guard pods. They run no containers, and use anti-affinity to keep other pods off virtual nodes.
	LabelGuard = "spillway.dev/guard"

	// LabelKeptAtHome marks a pod that would be offloaded, but has a network policy that cannot follow it, or
	// needs a Secret or ConfigMap with OffloadDisabled, or a
	// PVC that cannot be used in a peer. AnnotationPlacement names the object.
	LabelKeptAtHome = "spillway.dev/kept-at-home"

	// LabelMoving marks a pod that has been detached from its controller, so that the controller creates a replacement
	// elsewhere before the pod is deleted. Its value is the UID of the controller.
	LabelMoving = "spillway.dev/moving"

	// LabelBench marks the namespace and the pods that `spillway bench network` creates.
	LabelBench = "spillway.dev/bench"
)

// Labels of twins.
const (
	// LabelOrigin is on every object that Spillway creates in another cluster. Its value is the consumer's cluster ID.
	// Objects without it are never modified or deleted.
	LabelOrigin = "spillway.dev/origin"

	// LabelNode is the name of the virtual node that the original pod is bound to. The virtual node of a pool has
	// it too, with its own name.
	LabelNode = "spillway.dev/virtual-node"

	// LabelTokenOwner on a Secret with TokenSecretPrefix is the UID of the original pod. The consumer selects by it to
	// delete many such Secrets with one request.
	LabelTokenOwner = "spillway.dev/token-owner"

	// LabelIsolated marks a twin pod that an ingress NetworkPolicy of the consumer selects. The provider's default
	// policy allows no traffic to such a pod, so only the copied policies do.
	LabelIsolated = "spillway.dev/isolated"

	// IsolatedIngress is the value of LabelIsolated.
	IsolatedIngress = "ingress"

	// LabelNamespaceClosed marks a twin pod that still runs although its namespace is no longer open to the peer. It gets no
	// access to borrow.networks and borrow.dnsZones.
	LabelNamespaceClosed = "spillway.dev/namespace-closed"

	// LabelByAddress marks a twin Service whose ClusterIP differs from the original's, because the clusters have
	// different Service CIDRs. The provider's nodes redirect AnnotationOriginAddress to it.
	LabelByAddress = "spillway.dev/by-address"

	// LabelCustomEndpoints marks the twin of an EndpointSlice that was not generated from a Service's selector. Its
	// endpoints can be pods in the provider itself, under addresses that are routed through the consumer.
	LabelCustomEndpoints = "spillway.dev/custom-endpoints"

	// ManagedBySpillway is the value of endpointslice.kubernetes.io/managed-by on twin EndpointSlices.
	ManagedBySpillway = "spillway.dev"
)

// Labels of a tenant's objects in the provider.
const (
	// LabelTenant is on every object that a provider creates for a tenant. Its value is the consumer's cluster ID.
	LabelTenant = "spillway.dev/tenant"

	// LabelIngressClass on a tenant namespace is share.ingressClassName, the only class that its Ingresses may use.
	LabelIngressClass = "spillway.dev/ingress-class"

	// LabelSole marks a tenant's only namespace. Its ResourceQuota then enforces the whole share, so the API server
	// skips the quota webhook for its pods.
	LabelSole = "spillway.dev/sole"

	// LabelTerms on a tenant namespace or a twin pod reports how the provider's PodTerms apply.
	LabelTerms = "spillway.dev/terms"

	// TermsEnforced is the value of LabelTerms on a namespace whose admission policy rejects pods that violate the
	// terms.
	TermsEnforced = "enforced"

	// TermsKept is the value of LabelTerms on a twin to which the consumer has applied the terms.
	TermsKept = "kept"
)

// Labels of multi-cluster Services.
const (
	// LabelExchange is on the objects that Spillway creates to exchange Services. Its value is the object's role.
	LabelExchange = "spillway.dev/exchange"

	// ExchangeImport marks a ServiceImport, its derived Service and its EndpointSlices.
	ExchangeImport = "import"

	// ExchangeProvider marks the ConfigMaps in which a provider publishes its exports.
	ExchangeProvider = "provider"

	// ExchangeConsumer marks the ConfigMaps in which a consumer publishes its exports.
	ExchangeConsumer = "consumer"

	// ExchangeJoined marks the EndpointSlices that add other clusters' endpoints to a Service with AnnotationJoin.
	ExchangeJoined = "joined"

	// ExchangeImplied marks a ServiceExport that Spillway derives from the annotations of a Service.
	ExchangeImplied = "implied"

	// ExchangePublic marks the DNSEndpoint of a ServiceExport with AnnotationDNSName.
	ExchangePublic = "public"

	// LabelHostnamesOf marks the EndpointSlices of a headless import that hold the pods' real hostnames. Its value is
	// the source cluster. Unlike labels with KeyPrefix and those of the Multi-Cluster Services API, it is copied to
	// peers, whose agents need these slices to map hashed hostnames back.
	LabelHostnamesOf = "exchange.spillway.dev/hostnames-of"

	// ManagedByExchange is the value of endpointslice.kubernetes.io/managed-by on the EndpointSlices of a
	// ServiceImport.
	ManagedByExchange = "exchange.spillway.dev"
)

// IsSpillwayKey reports whether a label's key is in Spillway's domain or one of its subdomains.
func IsSpillwayKey(key string) bool { return strings.Contains("."+key, "."+KeyPrefix) }
