package core

import (
	"net/netip"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/podcidr"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// HomeConfig configures the consumer's side.
type HomeConfig struct {
	// Client is a client for the consumer's API server.
	Client kubernetes.Interface
	// Origin is the consumer's cluster id. It is the value of the origin label on every object that is created in a
	// peer.
	Origin string
	// Rules decides what may leave the cluster.
	Rules Rules
	// VolumeNamespace is the namespace of the backing PVCs of volumes that are provisioned at home. If it is empty, no
	// such volumes are provisioned.
	VolumeNamespace string
	// OpenChanged is called when Open may have changed. It must not block. May be nil.
	OpenChanged func()
	// WatchPods is called for each new watch of the pods on a virtual node. It returns a handler for the changes, and
	// one that is called when the first list is complete. None of the three may block. May be nil.
	WatchPods func(peer, node string) (changed func(before, after *corev1.Pod), synced func())
	// Events records Events for the user.
	Events record.EventRecorder
	Log    *zap.Logger
}

// PairConfig configures the pair of a peer and its virtual nodes.
type PairConfig struct {
	// Node is the name of the peer's first virtual node, and identifies the pair. State.Pools may add other nodes.
	Node string
	// Peer is the name of the peer, and the value of v1alpha1.LabelPeer on the virtual node. Volumes belong to a peer,
	// not to one of its virtual nodes.
	Peer string
	// Remote is a client for the peer's API server, with permissions in the tenant namespaces only. It must have no
	// rate limit.
	Remote kubernetes.Interface
	// WantedChanged is called when Wanted may have changed. It must not block. May be nil.
	WantedChanged func()
}

// Rules decides what may leave the cluster, and how. Its methods are called often and concurrently, and must not block.
type Rules interface {
	// Synced reports whether the rules are known. Nothing is reconciled before that.
	Synced() bool
	// Namespace returns the rules of a namespace.
	Namespace(*corev1.Namespace) NamespaceRules
	// Pod returns the rules of a pod on a virtual node.
	Pod(namespace *corev1.Namespace, pod *corev1.Pod, node string) PodRules
	// StorageClass returns the peer's StorageClass for the volumes that a namespace gets on a virtual node, or "" if no
	// policy sets one.
	StorageClass(namespace, node string) string
}

// NamespaceRules describes which objects of a namespace may leave the cluster.
type NamespaceRules struct {
	// Refusal is why no pod may be offloaded; empty if pods may.
	Refusal string
	// Serves is true if pods in peers may use the namespace's Services, although its own pods stay at home.
	Serves bool
	// All has the lower-case kinds of which every object is copied: configmap, secret. None has those of which no
	// object is copied: service, endpointslice, ingress, networkpolicy, and token for ServiceAccount tokens. The maps
	// must not be modified.
	All, None map[string]bool
}

// PodRules describes whether and how a pod may run on a virtual node. Its maps, slices and pointers must not be
// modified.
type PodRules struct {
	// Refusal is why the pod may not run there; empty if it may.
	Refusal string
	// NodeSelector, Tolerations, RuntimeClassName and Env are added to the twin, and take precedence over the pod's
	// own.
	NodeSelector     map[string]string
	Tolerations      []corev1.Toleration
	RuntimeClassName *string
	Env              map[string]string
	// PolicyMirrors and PeeringMirrors rewrite the twin's images, in this order of precedence.
	PolicyMirrors, PeeringMirrors []v1alpha1.ImageMirror
	// RecreateAfter is how long the peer must be unreachable before the pod is removed, so that its controller creates
	// a replacement elsewhere. Zero means never.
	RecreateAfter time.Duration
	// Exempt is true if the pod may run there although its namespace's label is mistyped, because its volume is there.
	Exempt bool
}

// State is a snapshot of what a pair needs to know about its peer. Its maps and slices must not be modified. The zero
// value is a reachable peer without tenant namespaces and without address translation.
type State struct {
	// Namespaces maps local namespaces to tenant namespaces.
	Namespaces map[string]string
	// NodeIPs are the addresses of the virtual node, preferred first. Its pods report them as hostIP and hostIPs.
	NodeIPs []netip.Addr
	// Addresses maps the peer's addresses to their aliases at home, and OwnAddresses maps home's addresses to their
	// aliases at the peer. Unmapped addresses are not shown. A nil table means no translation.
	Addresses, OwnAddresses *address.Table
	// OwnPods are the CIDRs of home that contain only pod IPs, sorted. They stand for all pods in NetworkPolicies.
	OwnPods []netip.Prefix
	// PodCIDRs decide what an ipBlock of a NetworkPolicy means for twins.
	PodCIDRs podcidr.Set
	// Networks are the networks that twins reach through home, with the peer's aliases for them. HomeZones is true if home
	// also resolves DNS zones for them.
	Networks  []address.Alias
	HomeZones bool
	// HostnameOverride is true if the peer supports spec.hostnameOverride.
	HostnameOverride bool
	// HomeAPI is the address at which twins reach home's API server, or the zero value if they cannot.
	HomeAPI netip.AddrPort
	// Nameservers are the servers in the peer that resolve home's names for twins. Without them, twins use the peer's
	// own DNS. ClusterDomain is the domain of the peer's Services. Changes of these fields and of HomeAPI do not affect
	// existing twins, because the pod fields are immutable.
	Nameservers   []netip.Addr
	ClusterDomain string
	// IngressClass is the class with which the peer serves home's Ingresses. If it is empty, no Ingress is copied.
	IngressClass string
	// NoIngressToNames is true if the peer serves no Ingress with a backend of type ExternalName.
	NoIngressToNames bool
	Terms            Terms
	// Pools has the peer's virtual nodes, by name. The pair reconciles the pods on these and on PairConfig.Node, which needs
	// no entry if the peer has no pools. A node that is dropped while it has pods counts as Removed until it is empty.
	Pools map[string]Pool
	// Offers has the offer of each virtual node, by name. When one grows, pods that exceeded the quota are retried.
	Offers map[string]corev1.ResourceList
	// TunnelLost is true if the tunnel has been down for so long that no pod in the peer is Ready.
	TunnelLost bool
	// IsolatedNodes has the peer's nodes that reach no gateway, with the blocked port. Their pods are not Ready.
	IsolatedNodes map[string]string
	// Lost is true if the peer has been unreachable for longer than the virtual node's hysteresis. Since is when it
	// last responded.
	Lost  bool
	Since time.Time
}

// Pool describes the provider's pool behind one virtual node.
type Pool struct {
	// Name is the name of the pool. If it is empty, the peer has no pools, and State.Terms apply.
	Name string
	// Terms replace the PriorityClass and node selector of State.Terms.
	Terms nodepool.Terms
	// NodeLabels are the labels that Spillway sets on the virtual node, without those for sizes.
	NodeLabels map[string]string
	// StartsWithin is how long a twin may wait for a new node. It is zero if the pool does not grow.
	StartsWithin time.Duration
	// Removed is true if the pool is no longer offered or borrowed. Its twins keep running, and none is created.
	Removed bool
}

// Terms are a peer's requirements for new twins. Existing twins are not changed.
type Terms struct {
	PriorityClass string                        // priorityClassName of twins; may be empty
	Nodes         map[string]string             // labels of the nodes that twins may run on; empty for all
	Grace         int64                         // maximum termination grace period in seconds; 0 for no limit
	Taints        []string                      // taints that twins may tolerate, as KEY or KEY=VALUE
	Budgets       bool                          // home's PodDisruptionBudgets delay the peer's drains
	BudgetPools   []string                      // the pools to which Budgets applies; empty for all
	Protection    v1alpha1.DisruptionProtection // also applies to existing twins; empty if unknown
	Readiness     bool                          // home's readiness gates apply at the peer too
	Namespaces    map[string]types.UID          // UIDs of the tenant namespaces, by their names at the peer
}
