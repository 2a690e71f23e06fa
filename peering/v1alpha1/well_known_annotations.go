package v1alpha1

// Annotations that users set.
const (
	// AnnotationPeerSelector on a namespace is its data residency rule: a label selector for the peers that it may use.
	// It matches the metadata.labels of Peerings, and overrides OffloadPolicies, Migrations and ServiceExports.
	AnnotationPeerSelector = "spillway.dev/peer-selector"

	// KeyEvents on a pod selects which of its twin's Events are copied home. By default, only Warnings are, because
	// Normal Events would cost several writes for each pod.
	KeyEvents = "spillway.dev/events"

	// EventsAll is the value of KeyEvents that also copies Normal Events.
	EventsAll = "All"

	// KeyRemoteClass is the StorageClass of a volume in the peer. It is an annotation on a PVC, or a parameter of a
	// StorageClass with VolumeProvisioner. Defaults to the peer's default class.
	KeyRemoteClass = "spillway.dev/remote-class"

	// KeyLocalClass is a parameter of a StorageClass with VolumeProvisioner: the StorageClass of a volume whose first
	// pod runs at home. Defaults to this cluster's default class.
	KeyLocalClass = "spillway.dev/local-class"

	// AnnotationJoin on a Service adds the endpoints of the other clusters that export it, under its ordinary name. The
	// value is JoinFallback, JoinAlways, or a share of the traffic such as "20%".
	AnnotationJoin = "spillway.dev/join"

	// JoinFallback uses other clusters only while no local endpoint is ready.
	JoinFallback = "Fallback"

	// JoinAlways treats the endpoints of all clusters alike.
	JoinAlways = "Always"

	// AnnotationExportTo on a ServiceExport is a comma-separated list of the peers that receive it. Defaults to all
	// eligible peers.
	AnnotationExportTo = "spillway.dev/export-to"

	// AnnotationDNSName on a ServiceExport is a comma-separated list of public DNS names. Each exporting cluster
	// maintains a DNSEndpoint (externaldns.k8s.io) with its own addresses, and reports ConditionPublished.
	AnnotationDNSName = "spillway.dev/dns-name"

	// AnnotationDNSProperties on a ServiceExport holds comma-separated NAME=VALUE properties for the DNS provider, such
	// as aws/health-check-id=ID.
	AnnotationDNSProperties = "spillway.dev/dns-properties"
)

// Annotations that the spillway command sets.
const (
	// AnnotationRepatriate on an OffloadPolicy is an RFC 3339 time. Pods that overflowed before it return home
	// immediately.
	AnnotationRepatriate = "spillway.dev/repatriate"

	// AnnotationNetworkPending on a Peering stops the controller from writing the first spec.tunnel.remote. `spillway
	// peer` sets it when it enables the tunnel, writes remote together with acceptedRanges, and removes it. Otherwise
	// the controller could learn the peer's pod CIDRs before they are accepted, and give them permanent aliases. Its
	// value is ignored.
	AnnotationNetworkPending = "spillway.dev/network-pending"

	// AnnotationAbandonVolumes with the value "true" allows the removal of a Peering to delete PersistentVolumes whose
	// data is in an unreachable peer. `spillway unpeer --force` sets it. The controller removes it from a Peering that
	// borrows and is not being deleted.
	AnnotationAbandonVolumes = "spillway.dev/abandon-volumes"

	// AnnotationForceRemoval with the value "true" allows the removal of a Peering to delete pods whose replacements
	// cannot start, in spite of their PodDisruptionBudgets, and to replace the pods of StatefulSets in an unreachable
	// peer. `spillway unpeer --force` sets it. The controller removes it from a Peering that borrows and is not being
	// deleted.
	AnnotationForceRemoval = "spillway.dev/force-removal"

	// ForceRemovalImmediate is the value of AnnotationForceRemoval that deletes all pods at once. `spillway unpeer` sets
	// it in the consumer when it runs in the provider, which does not wait for the budgets of a tenant.
	ForceRemovalImmediate = "immediate"
)

// Annotations of virtual nodes.
const (
	// AnnotationPodSecurity is the Pod Security Standard that the provider enforces.
	AnnotationPodSecurity = "spillway.dev/pod-security"

	// AnnotationPeerVersion is the provider's Kubernetes version.
	AnnotationPeerVersion = "spillway.dev/peer-version"

	// AnnotationCapacity describes how the node's capacity is divided among the provider's nodes, as the JSON of a
	// PoolCapacity.
	AnnotationCapacity = "spillway.dev/capacity"

	// AnnotationOwnedTaints lists the taints that Spillway has added for the node's pool, so that it leaves those of others
	// alone. They are comma-separated, as KEY or KEY=VALUE.
	AnnotationOwnedTaints = "spillway.dev/owned-taints"
)

// Annotations of pods in the consumer.
const (
	// AnnotationPolicy is the name of the OffloadPolicy that was applied to the pod.
	AnnotationPolicy = "spillway.dev/offload-policy"

	// AnnotationPlacement is a human-readable explanation of where Spillway placed the pod.
	AnnotationPlacement = "spillway.dev/placement"

	// AnnotationBurst lists the peers that an overflowing pod was sent to, and when. Entries have the form
	// "west=2026-01-02T15:04:05Z" and are comma-separated, oldest first. A pool follows its peer, as in "west/gpu".
	AnnotationBurst = "spillway.dev/burst"

	// AnnotationTakeBack requests that a pod whose twin cannot start is deleted, so that its controller creates a
	// replacement elsewhere. It has no effect once the twin is scheduled. Its value explains why.
	AnnotationTakeBack = "spillway.dev/take-back"

	// AnnotationExcludedPeers is a comma-separated list of the peers that the pod's node affinity excludes because of
	// AnnotationPeerSelector, or because they would refuse the pod.
	AnnotationExcludedPeers = "spillway.dev/excluded-peers"

	// AnnotationMoving holds the previous state of a pod with LabelMoving, as the JSON of placement.Moving.
	AnnotationMoving = "spillway.dev/moving"
)

// Annotations of twins.
const (
	// AnnotationOriginUID is the UID of the original. An object with the same name and another UID is a different
	// object.
	AnnotationOriginUID = "spillway.dev/origin-uid"

	// AnnotationOriginNamespace is the namespace of the original.
	AnnotationOriginNamespace = "spillway.dev/origin-namespace"

	// AnnotationOriginName is the name of the original. It is set only if that name is taken in the peer, so that the
	// twin has another.
	AnnotationOriginName = "spillway.dev/origin-name"

	// AnnotationOriginAddress is the original ClusterIP of a Service with LabelByAddress.
	AnnotationOriginAddress = "spillway.dev/origin-address"

	// AnnotationImages holds a hash of each container's original image. If the provider rewrites images to a mirror,
	// the twin is left alone until an original image changes.
	AnnotationImages = "spillway.dev/origin-images"

	// AnnotationReadyAtHome is "true" or "false". The provider sets the twin's ConditionReadyAtHome from it.
	AnnotationReadyAtHome = "spillway.dev/ready-at-home"

	// AnnotationDeclined records the changes to a twin pod that the provider's admission overrode, so that they are not
	// sent again.
	AnnotationDeclined = "spillway.dev/declined"

	// AnnotationRescheduleCount marks a twin pod that replaces one which the provider removed. Its value is "true".
	AnnotationRescheduleCount = "spillway.dev/again"

	// AnnotationKeepResult is on the twin of a pod that runs to completion, until home has reported its result. If such a
	// twin has finished and is deleted, the provider records its status.
	AnnotationKeepResult = "spillway.dev/keep-result"

	// AnnotationEndpointsSaid is on a twin EndpointSlice while the provider cannot reach its endpoints. It holds the
	// endpoint conditions that the consumer set, as a JSON list in endpoint order.
	AnnotationEndpointsSaid = "spillway.dev/endpoints-said"

	// AnnotationRenewAt on a Secret with TokenSecretPrefix is the RFC 3339 time at which its tokens must be renewed.
	AnnotationRenewAt = "spillway.dev/renew-at"
)

// Annotations of PersistentVolumes whose data is in a peer.
const (
	// AnnotationTwinState is the state of the twin PVC, such as Pending, Created or Ephemeral. A twin is created only
	// in the state Pending.
	AnnotationTwinState = "spillway.dev/twin-state"

	// AnnotationTwinName is the name of the twin PVC. The PersistentVolume also has that PVC's origin annotations.
	AnnotationTwinName = "spillway.dev/twin-name"

	// AnnotationTwinUID is the UID that the twin PVC had when it was recorded. A PVC that the provider has restored has
	// another.
	AnnotationTwinUID = "spillway.dev/twin-uid"
)

// Annotations of tenant namespaces. They are the input of the admission policies, which cannot read the Peering. Lists
// are comma-separated.
const (
	// AnnotationPriorityClass is the PriorityClass that pods must have. If absent, any is allowed.
	AnnotationPriorityClass = "spillway.dev/priority-class"

	// AnnotationNodeSelector lists the KEY=VALUE entries that a pod's node selector must have.
	AnnotationNodeSelector = "spillway.dev/node-selector"

	// AnnotationPools holds the PriorityClass, node selector and taints of each pool. They apply to the pods with that
	// LabelPool.
	AnnotationPools = "spillway.dev/pools"

	// AnnotationTolerableTaints lists the taints that pods may tolerate, as KEY or KEY=VALUE. If absent, there are
	// none.
	AnnotationTolerableTaints = "spillway.dev/tolerable-taints"

	// AnnotationMaxGrace is the maximum termination grace period, in seconds. If absent, there is no limit.
	AnnotationMaxGrace = "spillway.dev/max-grace-period-seconds"

	// AnnotationVolumes is the effective share.volumes. If absent, any volume is allowed. Virtual nodes have it too.
	AnnotationVolumes = "spillway.dev/volumes"

	// AnnotationCNIAnnotations with the value CNIAnnotationsRefused forbids the pod annotations of network plugins.
	AnnotationCNIAnnotations = "spillway.dev/cni-annotations"

	// AnnotationEndpointRanges lists the CIDRs under which the provider sees the tenant's cluster, and
	// share.endpointCIDRs. EndpointSlices may contain only these and public addresses. If it is absent, see
	// AnnotationIngressEndpoints.
	AnnotationEndpointRanges = "spillway.dev/endpoint-ranges"

	// AnnotationIngressEndpoints with the value IngressEndpointsRestricted forbids DNS names in EndpointSlices, and
	// private addresses outside AnnotationEndpointRanges even if that is absent.
	AnnotationIngressEndpoints = "spillway.dev/ingress-endpoints"

	// AnnotationIngressAnnotations lists the annotations that Ingresses may have. If absent, any is allowed.
	AnnotationIngressAnnotations = "spillway.dev/ingress-annotations"

	// AnnotationIngressHosts lists the hosts that Ingresses may use. If absent, any is allowed.
	AnnotationIngressHosts = "spillway.dev/ingress-hosts"

	// AnnotationIngressNames with the value ExternalNamesRefused forbids ExternalName Services as Ingress backends.
	AnnotationIngressNames = "spillway.dev/ingress-external-names"
)

// Annotations of the namespace that holds a tenant's ServiceAccount, and of its RequestsConfigMap.
const (
	// AnnotationAudiences on the namespace is a space-separated list of the API server's audiences. The admission
	// policy rejects token requests for any other. Tenant namespaces have it too: their pods get no token for these.
	AnnotationAudiences = "spillway.dev/api-audiences"

	// AnnotationTokenRenewal has the value TokenRenewalCredential. On the ConfigMap, the consumer reports that it
	// requests tokens only with its long-lived credential. On the namespace, it makes the admission policy reject all
	// other requests.
	AnnotationTokenRenewal = "spillway.dev/token-renewal"

	// AnnotationReleased on the ConfigMap is a space-separated list of the UIDs of the namespaces that the tenant
	// releases. The provider deletes a namespace only if it is listed: a missing request may have been deleted by
	// mistake, or may predate the namespace.
	AnnotationReleased = "spillway.dev/released"
)

// Annotations of multi-cluster Services.
const (
	// AnnotationExchanged on the ConfigMap of an export is the Service's NAMESPACE/NAME. On an EndpointSlice of a
	// ServiceImport, it is the name of the slice in the source cluster.
	AnnotationExchanged = "spillway.dev/exchanged-service"

	// AnnotationExportedTo is on the EndpointSlices of a ServiceImport that hold this cluster's own endpoints. It is a
	// comma-separated list of the Peerings whose clusters may connect to them.
	AnnotationExportedTo = "spillway.dev/exported-to"

	// AnnotationExportedType is on the EndpointSlices of a headless import that hold this cluster's own endpoints, if
	// its own export is not headless. The value is that export's type. The agents then open only the Service's ports.
	AnnotationExportedType = "spillway.dev/exported-type"
)

// AnnotationVirtualNodes on SystemNamespace is a comma-separated list of the virtual nodes, for an admission policy.
const AnnotationVirtualNodes = "spillway.dev/virtual-nodes"

// Annotations of the tunnel's objects.
const (
	// AnnotationGateways on AgentNamespace is a comma-separated list of the gateway nodes, for the admission policy.
	AnnotationGateways = "spillway.dev/gateways"

	// AnnotationKeyReaders on AgentNamespace reports which nodes can read the keys of the gateway slots. If absent,
	// only gateways can.
	AnnotationKeyReaders = "spillway.dev/gateway-key-readers"

	// KeyReadersNodes is the value of AnnotationKeyReaders while the keys are still in TunnelSecret.
	KeyReadersNodes = "all-nodes"

	// AnnotationRoutes on RoutesLease holds NodeRoutes as JSON.
	AnnotationRoutes = "spillway.dev/routes"
)
