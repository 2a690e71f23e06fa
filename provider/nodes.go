package provider

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/podcidr"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/provider/kubelet"
	"github.com/spillway-dev/spillway/reflector"
)

// Config describes the cluster in which the virtual nodes are registered.
type Config struct {
	// Client is a client for this cluster. It must not be rate limited.
	Client kubernetes.Interface
	// ClusterID identifies this cluster. It becomes the origin label of every twin.
	ClusterID string
	// Rules decide what may be offloaded.
	Rules Rules
	// VolumeNamespace holds the guard pods, and the PVCs that back volumes whose first pod runs in this cluster. If it
	// is empty, both are disabled.
	VolumeNamespace string
	// PodName is the pod in VolumeNamespace that runs this process, if any. Guards copy its image and security context.
	PodName string
	// Kubelet serves the kubelet APIs of the nodes, and its address becomes theirs. If it is nil, the nodes have no
	// kubelet API and no IP address.
	Kubelet *kubelet.Server
	// InternalIP publishes the address of Kubelet as an InternalIP instead of a Hostname.
	InternalIP bool
	// Changed is called with the name of a peer whose State may have changed. It must not block.
	Changed func(peer string)
	// WatchPods observes the pods on the nodes; see reflector.HomeConfig. May be nil.
	WatchPods func(peer, node string) (changed func(before, after *corev1.Pod), synced func())
	Events    record.EventRecorder
	Log       *zap.Logger
}

// Peer is the desired state of a peer's virtual nodes, with a working client for the peer.
type Peer struct {
	// Peer is the name of the Peering. NodeName is the name of the virtual node, and must not change.
	Peer, NodeName string
	// Labels are set on the node. Topology labels (hostname, zone, region, instance type, capacity type) are set only
	// if they are also in OwnLabels, the labels that the user chose.
	Labels, OwnLabels map[string]string
	// Remote is a client for the peer. Passing a different client restarts the watches.
	Remote kubernetes.Interface
	// RemoteConfig is the configuration of Remote, needed for streaming requests. It may change only together with
	// Remote, and must not be modified.
	RemoteConfig *rest.Config
	// Version is the peer's Kubernetes version.
	Version string
	// Offer is the capacity that the peer offers to the node's pods.
	Offer corev1.ResourceList
	// Namespaces maps local namespaces to tenant namespaces at the peer.
	Namespaces map[string]string
	// Addresses maps the peer's pod IPs to their aliases in this cluster. Unmapped IPs are omitted from pod status. Nil
	// means no translation.
	Addresses *address.Table
	// OwnAddresses maps this cluster's IPs to their aliases at the peer, which cannot reach unmapped ones. Nil means no
	// translation.
	OwnAddresses *address.Table
	// OwnPods are the sorted CIDRs that contain only pods of this cluster. It is empty while they are unknown.
	OwnPods []netip.Prefix
	// PodCIDRs decide what an ipBlock of a NetworkPolicy means for twins.
	PodCIDRs podcidr.Set
	// Networks are the networks that twins reach through this cluster, with the peer's aliases for them. HomeZones is true
	// if this cluster also resolves DNS zones for them.
	Networks  []address.Alias
	HomeZones bool
	// HomeAPI is the address at which the peer's pods reach this cluster's API server, or the zero value if they
	// cannot.
	HomeAPI netip.AddrPort
	// Nameservers are the DNS servers at the peer that resolve this cluster's names for twins, in order of preference;
	// there may be none. ClusterDomain is the peer's cluster domain.
	Nameservers   []netip.Addr
	ClusterDomain string
	// IngressClass is the class with which the peer serves this cluster's Ingresses, or empty if it serves none.
	IngressClass string
	// NoIngressToNames is true if the peer serves no Ingresses whose backends are ExternalName Services.
	NoIngressToNames bool
	// NamespaceUIDs maps the names of tenant namespaces to their UIDs, where known.
	NamespaceUIDs map[string]types.UID
	// TwinClass is the PriorityClass that the peer requires for twins, if any. TwinNodes selects the nodes on which
	// twins may run; empty means all. TwinGrace is their maximum termination grace period in seconds; 0 means no limit.
	TwinClass string
	TwinNodes map[string]string
	TwinGrace int64
	// TwinTaints are the taints that the peer allows twins to tolerate, as KEY or KEY=VALUE.
	TwinTaints []string
	// TwinBudgets is true if the peer allows this cluster's PodDisruptionBudgets to block its drains.
	TwinBudgets bool
	// TwinBudgetPools are the pools to which TwinBudgets applies; empty means all.
	TwinBudgetPools []string
	// TwinProtection is the peer's share.disruptionProtection, or empty if unknown.
	TwinProtection string
	// TwinReadiness is true if, for pods with readiness gates, the peer keeps a twin unready until this cluster reports
	// it ready.
	TwinReadiness bool
	// TwinSecurity is the Pod Security Standard that the peer enforces, or empty if unknown.
	TwinSecurity string
	// TwinVolumes is the share.volumes that the peer enforces, or empty if unknown.
	TwinVolumes string
	// StorageLimit is the quantity of storage that the peer shares, or empty if it has no limit.
	StorageLimit string
	// Features become the node's status.declaredFeatures. Sorted.
	Features []string
	// TunnelDown is true if the peer has a tunnel that carries no traffic.
	TunnelDown bool
	// TunnelLost is true if the tunnel has been down for so long that no pod in the peer is Ready.
	TunnelLost bool
	// IsolatedNodes has the peer's nodes that reach no gateway, with the blocked port. Their pods are not Ready.
	IsolatedNodes map[string]string
	// Lost is true if the peer has been unreachable for longer than the hysteresis. Since is the time of its last
	// response. Reason and Message go into the node's Ready condition.
	Lost            bool
	Since           time.Time
	Reason, Message string
	// Pools has all virtual nodes of the peer, NodeName first, and replaces Labels, OwnLabels and Offer. If it is empty,
	// NodeName is the only node. The first call of Ensure must list every node that exists, including removed ones.
	Pools []nodepool.Node
}

// nodes returns the peer's virtual nodes.
func (p *Peer) nodes() []nodepool.Node {
	if len(p.Pools) > 0 {
		return p.Pools
	}
	return []nodepool.Node{{Name: p.NodeName, Labels: p.Labels, OwnLabels: p.OwnLabels, Offer: p.Offer}}
}

// Aliases of the reflector's offloading rules.
type (
	Rules          = reflector.Rules
	NamespaceRules = reflector.NamespaceRules
	PodRules       = reflector.PodRules
)

// ExternalIPs returns the sorted external IPs behind the Services that offloaded pods may use. The second result is
// false while they are unknown.
func (n *Nodes) ExternalIPs() ([]netip.Addr, bool) { return n.home.ExternalEndpoints() }

// State is the observed state of a peer's virtual nodes.
type State struct {
	// Registered is true if all Nodes exist and are kept up to date.
	Registered bool
	// Err is the error that prevents registering a node or syncing its pods. It is nil during startup.
	Err error
	// GuardErr is why a node's guards are missing or outdated. The node accepts pods regardless.
	GuardErr error
	// Wanted lists the local namespaces that need a tenant namespace. It is nil while unknown.
	Wanted []string
	// Reachable holds the namespaces whose endpoints the peer may reach. The value false keeps existing access but
	// grants no new one. It is nil while unknown.
	Reachable map[string]bool
	// Inventory counts this cluster's objects in the peer. It is nil while unknown, and must not be modified.
	Inventory *residency.Inventory
}

// Nodes manages the virtual nodes of all peers. It is safe for concurrent use.
type Nodes struct {
	cfg    Config
	home   *reflector.Home
	guards *guardManager

	mu    sync.Mutex
	ctx   context.Context         // guarded by mu; the context of Run
	peers map[string]*runningPeer // guarded by mu; by Peering name
	wg    sync.WaitGroup

	cilium      bool          // guarded by mu; whether this cluster's CNI is Cilium
	ciliumKnown chan struct{} // closed once cilium is valid

	portsMu       sync.Mutex
	portsReserved bool // guarded by portsMu
}

// NewNodes returns an empty Nodes. Call Run to start it.
func NewNodes(cfg Config) *Nodes {
	n := &Nodes{cfg: cfg, guards: newGuardManager(&cfg), peers: map[string]*runningPeer{}, ciliumKnown: make(chan struct{})}
	n.home = reflector.NewHome(reflector.HomeConfig{
		Client: cfg.Client, Origin: cfg.ClusterID, Rules: cfg.Rules, Events: cfg.Events, Log: cfg.Log,
		VolumeNamespace: cfg.VolumeNamespace, OpenChanged: n.guards.openNamespacesChanged, WatchPods: cfg.WatchPods,
	})
	if n.guards != nil {
		n.guards.home = n.home
	}
	return n
}

// Run blocks until ctx is done and its goroutines have exited. The nodes stay registered. Ensure may be called once
// ready is closed.
func (n *Nodes) Run(ctx context.Context, ready chan<- struct{}) {
	n.mu.Lock()
	n.ctx = ctx
	n.mu.Unlock()
	defer registeredCollector.Add(n.collectMetrics)()
	close(ready)
	n.wg.Go(func() { n.guards.run(ctx) })
	n.wg.Go(func() { n.pollCilium(ctx) })
	n.home.Run(ctx)
	n.wg.Wait()
}

// RulesChanged requeues everything in a namespace whose Rules may have changed. It does not block.
func (n *Nodes) RulesChanged(namespace string) { n.home.RulesChanged(namespace) }

// Namespace returns a cached namespace of this cluster, which must not be modified. The second result is false if it is
// not in the cache.
func (n *Nodes) Namespace(name string) (*corev1.Namespace, bool) { return n.home.Namespace(name) }

// Tenant returns the client for a peer, and the tenant namespace of a local namespace there. It fails while the peer is
// unreachable.
func (n *Nodes) Tenant(peer, namespace string) (kubernetes.Interface, string, error) {
	v, ok := n.snapshot(peer)
	switch {
	case !ok || v.peer.Lost:
		return nil, "", fmt.Errorf("peer %s is not connected", peer)
	case v.peer.Namespaces[namespace] == "":
		return nil, "", fmt.Errorf("namespace %s has no tenant namespace in peer %s", namespace, peer)
	}
	return v.peer.Remote, v.peer.Namespaces[namespace], nil
}

// Busy reports whether any pods are bound to the virtual nodes of a peer.
func (n *Nodes) Busy(peer string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	v := n.peers[peer]
	return v != nil && v.pair.HasPods()
}

// Pods returns the cached pods that are bound to virtual nodes; they must not be modified. complete is false until all
// caches have synced.
func (n *Nodes) Pods() (pods []*corev1.Pod, complete bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	complete = true
	for _, v := range n.peers {
		list, synced := v.pair.Pods()
		pods = append(pods, list...)
		complete = complete && synced
	}
	return pods, complete
}

// Ensure creates or updates the virtual nodes of a peer. It is idempotent: an equal state causes no write. A node that
// is no longer in peer.Pools keeps its last state until RemovePool or Remove deletes it. Ensure retains the maps in
// peer, so the caller must not modify them afterwards.
func (n *Nodes) Ensure(peer Peer) {
	n.mu.Lock()
	defer n.mu.Unlock()

	v := n.peers[peer.Peer]
	if v == nil {
		v = &runningPeer{}
		n.peers[peer.Peer] = v
	}

	newPair := v.pair == nil || v.peer.Remote != peer.Remote
	v.peer = peer
	if newPair {
		n.attachPair(v)
	}

	var added []*virtualNode
	for _, pool := range peer.nodes() {
		node := v.node(pool.Name)
		if node == nil {
			node = n.newVirtualNode(peer, pool)
			v.nodes = append(v.nodes, node)
			added = append(added, node)
		}
		node.pool = pool
	}

	v.pair.Set(n.reflectorStateLocked(v)) // before the pair runs, and before a new node gets pods
	for _, node := range v.nodes {
		node.controller.setState(desiredNodeState(peer, node.pool))
		node.api.setBackend(peer, v.pair)
	}

	if newPair {
		n.startPairLocked(v)
	}

	for _, node := range added {
		n.startNodeLocked(node)
	}
}

// State returns the observed state of a peer's virtual nodes. The second result is false if the peer has none.
func (n *Nodes) State(name string) (State, bool) {
	v, ok := n.snapshot(name)
	if !ok {
		return State{}, false
	}

	s := State{Registered: true}
	for _, node := range v.nodes {
		registered, err := node.controller.status()
		if err != nil && len(v.nodes) > 1 {
			err = fmt.Errorf("node %s: %w", node.controller.name, err)
		}
		s.Registered = s.Registered && registered
		s.Err = cmp.Or(s.Err, err)
		s.GuardErr = cmp.Or(s.GuardErr, node.controller.guardError())
	}

	s.Err = cmp.Or(s.Err, v.pair.Err())
	access, _ := v.pair.Access()
	s.Wanted = access.Tenant
	s.Reachable = access.Reachable
	s.Inventory = v.pair.Inventory()
	return s, true
}

// snapshot returns a copy of a peer's state, for use without the lock.
func (n *Nodes) snapshot(name string) (runningPeer, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if v := n.peers[name]; v != nil {
		return *v, true
	}
	return runningPeer{}, false
}
