package provider

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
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
	// Changed is called with the name of a peer whose State may have changed. It must not block.
	Changed func(peer string)
	Events  record.EventRecorder
	Log     *zap.Logger
}

// Peer is the desired state of one virtual node, with a working client for the peer.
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
	// TwinReadiness is true if, for pods with readiness gates, the peer keeps a twin unready until this cluster reports
	// it ready.
	TwinReadiness bool
	// TwinSecurity is the Pod Security Standard that the peer enforces, or empty if unknown.
	TwinSecurity string
	// Features become the node's status.declaredFeatures. Sorted.
	Features []string
	// Lost is true if the peer has been unreachable for longer than the hysteresis. Since is the time of its last
	// response. Reason and Message go into the node's Ready condition.
	Lost            bool
	Since           time.Time
	Reason, Message string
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

// State is the observed state of a virtual node.
type State struct {
	// Registered is true if the Node exists and is kept up to date.
	Registered bool
	// Err is the error that prevents registering the node or syncing its pods. It is nil during startup.
	Err error
	// GuardErr is why the node's guards are missing or outdated. The node accepts pods regardless.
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
	peers map[string]*virtualNode // guarded by mu; by Peering name
	apis  map[string]*nodeAPI     // guarded by mu; by Peering name; empty without cfg.Kubelet
	wg    sync.WaitGroup

	cilium      bool          // guarded by mu; whether this cluster's CNI is Cilium
	ciliumKnown chan struct{} // closed once cilium is valid

	portsMu       sync.Mutex
	portsReserved bool // guarded by portsMu
}

// virtualNode is one running node and its pods.
type virtualNode struct {
	node   *nodeController
	pair   *reflector.Pair
	remote kubernetes.Interface
	peer   Peer   // guarded by Nodes.mu; the last argument of Ensure
	stop   func() // stops node and pair and waits for them; idempotent
}

// NewNodes returns an empty Nodes. Call Run to start it.
func NewNodes(cfg Config) *Nodes {
	n := &Nodes{cfg: cfg, guards: newGuardManager(&cfg), peers: map[string]*virtualNode{}, apis: map[string]*nodeAPI{},
		ciliumKnown: make(chan struct{})}
	n.home = reflector.NewHome(reflector.HomeConfig{
		Client: cfg.Client, Origin: cfg.ClusterID, Rules: cfg.Rules, Events: cfg.Events, Log: cfg.Log,
		VolumeNamespace: cfg.VolumeNamespace, OpenChanged: n.guards.openNamespacesChanged,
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

// Busy reports whether any pods are bound to the virtual node of a peer.
func (n *Nodes) Busy(peer string) bool {
	n.mu.Lock()
	v := n.peers[peer]
	n.mu.Unlock()
	if v == nil {
		return false
	}
	pods, _ := v.pair.Pods()
	return len(pods) > 0
}

// Pods returns the cached pods that are bound to virtual nodes; they must not be modified. complete is false until all
// caches have synced.
func (n *Nodes) Pods() (pods []*corev1.Pod, complete bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	complete = true
	for _, v := range n.peers {
		list, synced := v.pair.Pods()
		pods, complete = append(pods, list...), complete && synced
	}
	return pods, complete
}

// Ensure creates or updates the virtual node of a peer. It is idempotent: an equal state causes no write. It retains
// the maps in peer, so the caller must not modify them afterwards.
func (n *Nodes) Ensure(peer Peer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	v := n.peers[peer.Peer]
	if v != nil && v.remote != peer.Remote {
		v.stop()
		v = nil
	}
	if v == nil {
		v = n.startLocked(peer)
		n.peers[peer.Peer] = v
	}
	v.peer = peer
	n.ensureAPILocked(peer, v.pair)
	v.node.setState(desiredNodeState(peer))
	v.pair.Set(n.reflectorStateLocked(peer))
}

// desiredNodeState returns the desired state of a peer's Node.
func desiredNodeState(peer Peer) nodeState {
	labels := maps.Clone(peer.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
	for _, key := range append(topologyLabels(), karpenterTopologyKeys()...) {
		if _, own := peer.OwnLabels[key]; !own {
			delete(labels, key)
		}
	}
	labels[v1alpha1.LabelPeer], labels[v1alpha1.LabelPeerPrefix+peer.Peer] = peer.Peer, ""
	s := nodeState{
		labels: labels, allocatable: peer.Offer, version: peer.Version, podSecurity: peer.TwinSecurity, features: peer.Features,
		ready: true, reason: "PeerReady", message: "peer " + peer.Peer + " is reachable and accepts pods",
	}
	if peer.Lost {
		s.ready, s.reason, s.message = false, peer.Reason, peer.Message
	}
	return s
}

// reflectorStateLocked returns the state for a peer's reflector.Pair.
func (n *Nodes) reflectorStateLocked(peer Peer) reflector.State {
	return reflector.State{
		Namespaces: peer.Namespaces, NodeIPs: n.hostIPsLocked(), Addresses: peer.Addresses,
		OwnAddresses: peer.OwnAddresses, OwnPods: peer.OwnPods, HomeAPI: peer.HomeAPI,
		Nameservers: peer.Nameservers, ClusterDomain: peer.ClusterDomain, IngressClass: peer.IngressClass,
		NoIngressToNames: peer.NoIngressToNames, Lost: peer.Lost, Since: peer.Since,
		Terms: reflector.Terms{
			PriorityClass: peer.TwinClass, Nodes: peer.TwinNodes, Grace: peer.TwinGrace, Taints: peer.TwinTaints, Budgets: peer.TwinBudgets,
			Readiness: peer.TwinReadiness, Namespaces: peer.NamespaceUIDs,
		},
	}
}

// startLocked starts a peer's node controller, guard reconciler and reflector.Pair.
func (n *Nodes) startLocked(peer Peer) *virtualNode {
	ctx, cancel := context.WithCancel(n.ctx)
	notify := func() { n.cfg.Changed(peer.Peer) }
	v := &virtualNode{
		node: newNodeController(peer.NodeName, n.cfg.Client, desiredNodeState(peer), notify),
		pair: n.home.Attach(reflector.PairConfig{
			Node: peer.NodeName, Peer: peer.Peer, Remote: peer.Remote, WantedChanged: notify,
		}),
		remote: peer.Remote,
	}
	api := n.apiForLocked(peer)
	if v.node.setEndpoint(n.endpoint(api)); n.cfg.Kubelet != nil {
		v.node.resourcePath = n.cfg.Kubelet.ResourcePath(peer.NodeName)
	}
	v.pair.Set(n.reflectorStateLocked(peer)) // before the first status is written
	v.node.guard = n.guards.add(peer.Peer, v.node)
	var wg sync.WaitGroup
	runNode := func(ctx context.Context) {
		if api != nil {
			api.waitForFirstAttempt(ctx)
		}
		v.node.run(ctx)
	}
	runPair := func(ctx context.Context) {
		n.waitForCiliumDiscovery(ctx)
		v.pair.Run(ctx)
	}
	for _, run := range []func(context.Context){runNode, v.node.guard.run, runPair} {
		n.wg.Add(1)
		wg.Go(func() { defer n.wg.Done(); run(ctx) })
	}
	v.stop = func() {
		cancel()
		wg.Wait()
		n.home.Detach(peer.NodeName)
	}
	return v
}

// State returns the observed state of a peer's virtual node. The second result is false if the peer has none.
func (n *Nodes) State(name string) (State, bool) {
	n.mu.Lock()
	v := n.peers[name]
	n.mu.Unlock()
	if v == nil {
		return State{}, false
	}
	var s State
	s.Registered, s.Err = v.node.status()
	s.Err, s.GuardErr = cmp.Or(s.Err, v.pair.Err()), v.node.guardError()
	access, _ := v.pair.Access()
	s.Wanted, s.Reachable, s.Inventory = access.Tenant, access.Reachable, v.pair.Inventory()
	return s, true
}

// Remove cordons a peer's virtual node, deletes its pods, and then deletes the node. With force, it deletes the pods
// immediately, without waiting for the peer. Each call makes one pass and returns the number of pods left; call it
// again until gone is true. The node stays while the peer has Volumes, even with force. Remove is idempotent, and also
// handles a node for which Ensure has not been called since a restart.
func (n *Nodes) Remove(ctx context.Context, name, nodeName string, force bool) (gone bool, left int, err error) {
	if err := n.cordon(ctx, nodeName); err != nil {
		return false, 0, err
	}
	n.mu.Lock()
	v := n.peers[name]
	n.mu.Unlock()
	if v == nil {
		left, err = n.forceDeletePods(ctx, nodeName, isWorkloadPod) // the peer was never reached, so do not wait for it
	} else {
		left, err = v.pair.Drain(ctx, force)
		left = max(left, v.remainingTwins(force))
	}
	if err != nil || left > 0 {
		return false, left, err
	}
	if volumes, known := n.home.Volumes(name); !known || len(volumes) > 0 {
		return false, 0, nil
	}
	if v != nil {
		v.stop()
	}
	n.mu.Lock()
	delete(n.peers, name)
	n.mu.Unlock()
	err = n.cfg.Client.CoreV1().Nodes().Delete(ctx, nodeName, metav1.DeleteOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return false, 0, fmt.Errorf("delete node %s: %w", nodeName, err)
	}
	n.guards.remove(name)
	// pods that never ran; pod garbage collection would take too long
	if _, err := n.forceDeletePods(ctx, nodeName, anyPod); err != nil {
		return false, 0, err
	}
	n.closeAPI(name)
	reflector.DeletePeerMetrics(name)
	return true, 0, nil // the Lease is garbage collected with the Node that owns it
}

// remainingTwins returns the number of twins to wait for, which is 0 with force.
func (v *virtualNode) remainingTwins(force bool) int {
	if force {
		return 0
	}
	return v.pair.Twins()
}

func (n *Nodes) cordon(ctx context.Context, nodeName string) error {
	_, err := n.cfg.Client.CoreV1().Nodes().Patch(ctx, nodeName, types.MergePatchType,
		[]byte(`{"spec":{"unschedulable":true}}`), metav1.PatchOptions{FieldManager: "spillway"})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("cordon node %s: %w", nodeName, err)
	}
	return nil
}
