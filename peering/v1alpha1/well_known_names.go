package v1alpha1

// Namespaces and cluster-scoped objects of an installation.
const (
	// SystemNamespace holds the controller, and its Secrets and Leases.
	SystemNamespace = "spillway-system"

	// AgentNamespace holds the node agents.
	AgentNamespace = "spillway-node"

	// TenantPriorityClass is the default PriorityClass of tenant pods.
	TenantPriorityClass = "spillway-tenant"

	// ScaleUpPriorityClass is the PriorityClass of tenant pods in growing pools. Its value, -10, is the lowest for which
	// the cluster autoscaler adds and keeps nodes.
	ScaleUpPriorityClass = "spillway-tenant-scale-up"

	// TrustedPriorityClass gives the pods of a trusted tenant the default priority, 0, without preemption.
	TrustedPriorityClass = "spillway-tenant-trusted"

	// WebhookName is the name of the MutatingWebhookConfiguration that applies OffloadPolicies, of the
	// ValidatingWebhookConfiguration that enforces shares, and of their Service and certificate Secret in
	// SystemNamespace.
	WebhookName = "spillway-webhook"

	// VolumeProvisioner is the provisioner of the StorageClasses whose PVCs Spillway provisions.
	VolumeProvisioner = "spillway.dev/volumes"

	// VolumeClass is the StorageClass with VolumeProvisioner that the chart installs.
	VolumeClass = "spillway"
)

// Objects in SystemNamespace.
const (
	// ControllerLease is the Lease of the leading controller.
	ControllerLease = "spillwayd"

	// RoutesLease carries AnnotationRoutes. It has no holder: it is a Lease because agents may write Leases, and all
	// components can read them.
	RoutesLease = "spillway-routes"

	// GatewayPrefix followed by a slot number is the name of the slot's Lease and of the Service that exposes it.
	GatewayPrefix = "spillway-gateway-"

	// PodsConfigMap maps each node name to its space-separated pod CIDRs. Gateways read it if the Nodes do not have
	// that information.
	PodsConfigMap = "spillway-pods"

	// InventoryPrefix followed by the name of a Peering is the name of the ConfigMap that counts this cluster's objects
	// in the peer.
	InventoryPrefix = "spillway-inventory-"

	// TunnelSecret holds the 32-byte key of the agents' gossip protocol.
	TunnelSecret = "spillway-tunnel"

	// GatewaySecret holds the WireGuard private keys of the gateway slots, base64-encoded, as slot-0 to slot-7.
	// Installations that predate it keep using the keys in TunnelSecret.
	GatewaySecret = "spillway-gateway-keys"

	// UsageService is the Service at which a provider serves the resource usage of its tenants' pods.
	UsageService = "spillway-usage"

	// UsagePort is the name of the port of UsageService.
	UsagePort = "usage"
)

// Objects in AgentNamespace.
const (
	// GatewayAccount is the ServiceAccount that can read GatewaySecret. Only agents on gateways get tokens for it.
	GatewayAccount = "spillway-gateway"
)

// Objects that a provider keeps for a tenant. Both clusters of a Peering rely on these names, so they must not change.
const (
	// TenantAccount is the ServiceAccount that the consumer acts as. Its namespace is status.tenant.namespace.
	TenantAccount = "consumer"

	// RenewalSecret in the same namespace holds the consumer's first long-lived credential, which can only request
	// tokens for TenantAccount, and its own successor. status.tenant.renewalSecretName names the current one.
	RenewalSecret = "renewal-token"

	// RequestsConfigMap in the same namespace has a key for each namespace that the tenant requests. The values are
	// those of NamespaceRequest.
	RequestsConfigMap = "namespaces"

	// NetworkConfigMap in the same namespace holds the tenant's ClusterNetwork.
	NetworkConfigMap = "network"

	// NetworkKey is the key of that JSON document in NetworkConfigMap.
	NetworkKey = "network.json"

	// TokenSecretPrefix followed by the UID of a pod at home is the name of the Secret, next to its twin, that holds
	// its ServiceAccount tokens.
	TokenSecretPrefix = "spillway-token-"
)

// Finalizers and scheduling gates.
const (
	// FinalizerConsumer keeps a Peering until its virtual node and the pods on it are removed.
	FinalizerConsumer = "spillway.dev/consumer"

	// FinalizerProvider keeps a Peering until the tenant's namespaces and RBAC are removed.
	FinalizerProvider = "spillway.dev/provider"

	// FinalizerVolume keeps a PersistentVolume until its backing storage is deleted, unless that is retained.
	FinalizerVolume = "spillway.dev/volume"

	// GatePlacement is the scheduling gate (KEP-3521) of pods that Spillway places before the scheduler sees them: pods
	// of a workload that a Migration is splitting, pods of a policy with a burst threshold or with clusterAutoscaler:
	// Last, pods that wait for a PVC, and pods that require each other by affinity.
	GatePlacement = "spillway.dev/placement"
)

// Field managers.
const (
	// FieldManager is the default field manager of Spillway's controllers.
	FieldManager = "spillway"

	// FieldManagerBurst applies the Bursting and ComingHome conditions of OffloadPolicies, separately from Fits.
	FieldManagerBurst = "spillway-burst"

	// FieldManagerAddress owns the entries that the controller allocates in spec.tunnel.aliases.
	FieldManagerAddress = "spillway-address"

	// FieldManagerNetwork owns spec.tunnel.remote, for both the CLI and the controllers. They replace the field with a
	// merge patch, because server-side apply would merge its lists and keep stale entries.
	FieldManagerNetwork = "spillway-network"
)

// Addresses and limits.
const (
	// TunnelPort is the UDP port, and the TCP port for TLS, of gateway slot 0. Slot k uses TunnelPort+k.
	TunnelPort = 51820

	// SetNameserver4 is the IPv4 address at which each node's agent resolves exported Services for the cluster's DNS
	// servers.
	SetNameserver4 = "169.254.83.53:5383"

	// SetNameserver6 is the IPv6 counterpart of SetNameserver4.
	SetNameserver6 = "[fd53:7069:6c6c::53]:5383"

	// MaxSlots is the number of gateway slots that have keys, and that a peer may announce.
	MaxSlots = 8
	// MaxActiveGateways is the number of slots that can carry traffic. Further gateways stand by.
	MaxActiveGateways = 7

	// MaxViolations is the maximum length of a Peering's status.violations.
	MaxViolations = 20

	// HeldSeconds is the tolerationSeconds with which pods on virtual nodes tolerate an unreachable node: 100 years.
	HeldSeconds = 100 * 365 * 24 * 3600
)
