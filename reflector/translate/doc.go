// Package translate converts local objects into their twins in a peer, and the status of twins back into local status.
//
// It covers pods, ConfigMaps, Secrets, PVCs, PodDisruptionBudgets, Services, EndpointSlices, NetworkPolicies, Ingresses
// and Events. It uses no client, clock, logger or global state: every function is deterministic and safe for concurrent
// use. fields.md lists what happens to each field of a pod and why; a test fails if a field is missing from it.
//
//	twin := translate.Twin(local, env)                   // the pod to create
//	patch, sub, err := translate.Drift(local, twin, env) // apply and repeat until patch is nil
//	want := translate.PodStatus(local, twin, env)        // the desired local status
//	patch, err := translate.StatusPatch(local, want)     // apply to pods/status unless nil
package translate

import (
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podcidr"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// ReasonDeletionByProvider on the DisruptionTarget condition means that the provider, not home, deleted the twin.
const ReasonDeletionByProvider = "DeletionByProvider"

// TwinPatch holds settings that are added to a pod's twin and override the pod's own. Its maps and slices are shared
// and never modified.
type TwinPatch struct {
	NodeSelector     map[string]string   // selects the peer's nodes
	Tolerations      []corev1.Toleration // for taints of the peer's nodes
	RuntimeClassName *string             // nil keeps the pod's runtime class
	Env              map[string]string   // environment variables for all containers
}

// Terms are the provider's requirements for twins. They apply only when a twin is created.
type Terms struct {
	PriorityClass string            // required PriorityClass; empty for none
	Nodes         map[string]string // required node selector; shared, never modified
	Grace         int64             // maximum termination grace period in seconds; 0 for no limit
	Taints        []string          // taints that twins may tolerate, as KEY or KEY=VALUE; shared, never modified
	Readiness     bool              // whether the provider supports v1alpha1.ConditionReadyAtHome
	Namespace     types.UID         // UID of the tenant namespace; empty if unknown

	// Protection is where twins are protected from autoscalers; empty if unknown. It also applies to existing twins.
	Protection v1alpha1.DisruptionProtection
	// BudgetPools are the pools in which PodDisruptionBudgets apply; empty for all. It is shared and never modified.
	BudgetPools []string
}

// Pool is the provider's pool that a twin runs in. It applies only when a twin is created.
type Pool struct {
	Name   string   // empty if the provider has no pools
	Taints []string // taints that twins must tolerate, as KEY or KEY=VALUE; shared, never modified
	Grows  bool     // whether twins may make an autoscaler add nodes
}

// Env holds the inputs for translating the objects of one virtual node. It is safe to copy.
type Env struct {
	// Origin is the consumer's cluster id.
	Origin string

	// NodeName is the name of the virtual node. Twins of ConfigMaps and Secrets do not depend on it.
	NodeName string

	// RemoteNamespace is the tenant namespace for the local object's namespace.
	RemoteNamespace string

	// NodeIPs are the virtual node's addresses, in order of preference. Local pods report them as hostIP and hostIPs,
	// because the twin's host addresses are meaningless at home. If empty, local pods report none.
	NodeIPs []netip.Addr

	// MapIP returns the address at which home reaches a pod in the peer. An invalid result hides the address. If nil,
	// addresses are unchanged. It must be pure.
	MapIP func(netip.Addr) netip.Addr

	// HasAliases is true if MapIP is expected to map the address of every twin, possibly after a delay.
	HasAliases bool

	// HasNeighbors reports whether a CIDR of the peer also contains machines outside its cluster. If nil, none does.
	HasNeighbors func(netip.Prefix) bool

	// MapOwn returns the address at which the peer reaches an address of home, or an invalid address if it is
	// unreachable. If nil, addresses are unchanged. It must be pure.
	MapOwn func(netip.Addr) netip.Addr

	// HomeAPI is the address at which twins reach home's API server. If it is invalid, twins get no tokens.
	HomeAPI netip.AddrPort

	// HasKey reports whether a ConfigMap or Secret in the local object's namespace has a key. If nil, none does.
	HasKey func(secret bool, name, key string) bool

	// FallbackName returns the name in the peer of a ConfigMap or Secret in the local object's namespace: its fallback
	// name if its own is taken. If nil, names are unchanged. It must be pure.
	OtherName func(secret bool, name string) string

	// Patch holds the overrides for twins in this peer. It applies only when a twin is created.
	Patch TwinPatch

	// Image returns the image that a twin uses for an image of its pod. If nil, images are unchanged.
	Image func(local string) string

	// NamespaceClosed is true if the local object's namespace is no longer open to the peer.
	NamespaceClosed bool

	// HostnameOverride is true if the peer supports spec.hostnameOverride.
	HostnameOverride bool

	// SandboxFailure is the last result of SandboxFailure for the pod's twin, if any.
	SandboxFailure string

	// ScaleUp begins the message about an unschedulable twin with what the peer's autoscaler has said about it, if anything.
	ScaleUp string

	// NodeLabels are the known labels of the virtual node.
	NodeLabels map[string]string

	// PoolHasLabel reports whether nodes of the pool have a label with one of the values, or with any if there are none. It
	// may be nil.
	PoolHasLabel func(key string, values []string) bool

	// Terms are the provider's requirements for twins.
	Terms Terms

	// Pool is the pool behind NodeName. Its PriorityClass and node selector are in Terms.
	Pool Pool

	// IngressClass is the class with which the peer serves reflected Ingresses. If empty, it serves none.
	IngressClass string

	// OnlyName reports whether a Service in the Ingress's namespace has type ExternalName and the peer forbids such
	// backends. If nil, they are allowed.
	OnlyName func(service string) bool

	// EphemeralClass returns the peer's StorageClass for an ephemeral volume, given the name of its PVC at home. An
	// empty class means the peer's default. If known is false or the function is nil, the class is unchanged. It must
	// be pure.
	EphemeralClass func(claim string) (class string, known bool)

	// ClaimName returns the name of the twin that holds the data of a PVC in the local object's namespace. If nil,
	// twins have the name of their PVC. It must be pure.
	ClaimName func(name string) string

	// DNS resolves home's names for twins whose namespace has a different name in the peer.
	DNS DNS

	// Now is the current time on home's clock. PodStatus needs it for the Offloaded condition; if it is zero, the twin's
	// timestamp is used.
	Now time.Time

	// Skip lists subresources that Drift ignores because the peer recently rejected a patch to them, so that one
	// rejection does not block other updates.
	Skip []string

	// InPeer reports whether a node at home is one of this peer's virtual nodes. If nil, only NodeName is.
	InPeer func(node string) bool

	// Virtual reports whether a node at home is a virtual node. If nil, only NodeName is.
	Virtual func(node string) bool

	// Isolated reports whether an ingress NetworkPolicy in the local object's namespace selects a pod with these
	// labels. If nil, none does.
	Isolated func(podLabels map[string]string) bool

	// Views returns the CIDRs that home and the peer see under different addresses. They must not overlap on either
	// side. If nil, both clusters see the same addresses.
	Views func() []View

	// Networks are the networks that twins reach through home, and the aliases to which their nodes rewrite them.
	Networks []View

	// HomePods returns the addresses, as home sees them, of the matching pods in a namespace that run on real nodes at
	// home. It omits host-network and terminated pods. If nil, there are none.
	HomePods func(namespace string, pods labels.Selector) []netip.Addr

	// HomeRanges returns CIDRs, as home sees them, that contain only addresses that HomePods could return. A policy
	// that selects all pods uses these CIDRs, so that it does not change with every pod. It is nil if they are unknown.
	HomeRanges func() []netip.Prefix

	// HomePorts returns the named ports of the pods that HomePods matches. If nil, there are none.
	HomePorts func(namespace string, pods labels.Selector) []PodPort

	// PodCIDRs decide whether an ipBlock means twins. With the zero value, it matches them by their IPs at home.
	PodCIDRs podcidr.Set

	// NodeTunnels returns the tunnel addresses of the real nodes at home. If nil, they have none.
	NodeTunnels func() []NodeTunnel

	// APIServer returns home's API server, or the zero value if twins cannot reach it. It may be nil.
	APIServer func() APIServer

	// Namespaces returns the names of the matching namespaces at home. If nil, there are none.
	Namespaces func(labels.Selector) []string

	// TenantNamespace returns the tenant namespace for a local namespace, or false if it has none. If nil, none has.
	TenantNamespace func(local string) (remote string, ok bool)
}

// View is a pod CIDR of either cluster as home and the peer see it. Both prefixes have the same size and IP family, and
// an address keeps its host bits.
type View struct{ Home, Peer netip.Prefix }
