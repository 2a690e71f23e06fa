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

// Config says in which cluster the virtual nodes are shown.
type Config struct {
	// Client reaches this cluster's API server. It must have no rate limit.
	Client kubernetes.Interface
	// ClusterID of this cluster; it becomes the origin label of every twin.
	ClusterID string
	// Rules says what may leave the cluster.
	Rules Rules
	// VolumeNamespace is where the claims are made behind volumes whose first pod stays at home, and the pods that keep others off virtual
	// nodes. Empty: there are neither.
	VolumeNamespace string
	// PodName is the pod in VolumeNamespace that runs this process, if any. Guards copy its image and security context.
	PodName string
	// Kubelet serves the kubelet APIs of the nodes, whose address is then its; nil: they have none, and no address.
	Kubelet *kubelet.Server
	// Changed is called with the name of a peer whose State may have changed. It must not block.
	Changed func(peer string)
	Events  record.EventRecorder
	Log     *zap.Logger
}

// Peer is the wanted state of one virtual node: plain values and a client that works.
type Peer struct {
	// Peer is the name of the peering, NodeName that of the virtual node (it cannot change).
	Peer, NodeName string
	// Labels to put on the node. Those that say where the peer is (host name, zone, region) are put on it only if they are among OwnLabels,
	// which the user chose.
	Labels, OwnLabels map[string]string
	// Remote reaches the peer. A new client replaces the old one, with fresh watches.
	Remote kubernetes.Interface
	// RemoteConfig is that of Remote, for streams, which a client does not carry. It changes with Remote only. Shared: do not change it.
	RemoteConfig *rest.Config
	// Version of Kubernetes at the peer.
	Version string
	// Offer is what all pods on the node may request together.
	Offer corev1.ResourceList
	// Namespaces maps local namespaces to tenant namespaces at the peer.
	Namespaces map[string]string
	// Addresses says as what the peer's pods are seen here. Nil: as they are. Addresses it does not map are not shown.
	Addresses *address.Table
	// OwnAddresses says as what the peer sees addresses of this cluster. Nil: as they are. It does not see others.
	OwnAddresses *address.Table
	// OwnPods are the ranges, sorted, in which nobody but pods of this cluster has addresses; empty while not known.
	OwnPods []netip.Prefix
	// HomeAPI is where the peer's pods reach this cluster's API server; not valid when they do not.
	HomeAPI netip.AddrPort
	// Nameservers of the peer answer its pods under the names of here, best first; none: nobody does. ClusterDomain is that of
	// the peer's Services.
	Nameservers   []netip.Addr
	ClusterDomain string
	// IngressClass is the class by which the peer serves Ingresses of this cluster; empty: it serves none.
	IngressClass string
	// NoIngressToNames says that it serves none which lead to Services of type ExternalName.
	NoIngressToNames bool
	// NamespaceUIDs are those of the tenant namespaces, by their names at the peer; one that is not there is not known.
	NamespaceUIDs map[string]types.UID
	// TwinClass is the PriorityClass that the peer asks of twins; empty: none. TwinNodes are the labels of the nodes on which it
	// lets them run; empty: all. TwinGrace is how many seconds it lets them take to end; 0: as many as they want.
	TwinClass string
	TwinNodes map[string]string
	TwinGrace int64
	// TwinTaints are the taints of nodes that the peer lets twins tolerate, as KEY or KEY=VALUE.
	TwinTaints []string
	// TwinBudgets says whether the peer lets this cluster's PodDisruptionBudgets hold up its drains.
	TwinBudgets bool
	// TwinReadiness says whether the peer has twins ready only while this cluster says so, where their pods have readiness gates.
	TwinReadiness bool
	// TwinSecurity is the Pod Security Standard that the peer enforces; empty: not known.
	TwinSecurity string
	// Features become the node's status.declaredFeatures. Sorted.
	Features []string
	// Lost: the peer has not answered for longer than the hysteresis, and last at Since; Reason and Message say more.
	Lost            bool
	Since           time.Time
	Reason, Message string
}

// What may leave the cluster, as package reflector has it.
type (
	Rules          = reflector.Rules
	NamespaceRules = reflector.NamespaceRules
	PodRules       = reflector.PodRules
)

// Outside are the machines outside of this cluster to which Services lead that pods in peers may use, sorted; false while they are not known.
func (n *Nodes) Outside() ([]netip.Addr, bool) { return n.home.Outside() }

// State is what is really there of a virtual node.
type State struct {
	// Registered: the Node object exists and is kept up to date.
	Registered bool
	// Err is why it is not, in the API server's words; nil while starting.
	Err error
	// GuardErr is why the node's guards are missing or outdated. The node takes pods regardless.
	GuardErr error
	// Wanted are the local namespaces that need a tenant namespace; nil while not known.
	Wanted []string
	// Reachable has the namespaces whose endpoints the peer may reach; with the value false, only if it already does. Nil while not known.
	Reachable map[string]bool
	// Inventory counts what is in the peer; nil while not known. Shared: do not change it.
	Inventory *residency.Inventory
}

// Nodes keeps the virtual nodes of all peers. Safe for concurrent use.
type Nodes struct {
	cfg    Config
	home   *reflector.Home
	guards *guards

	mu    sync.Mutex
	ctx   context.Context         // guarded by mu; that of Run
	peers map[string]*virtualNode // guarded by mu; by name of the peering
	apis  map[string]*nodeAPI     // guarded by mu; by name of the peering; without cfg.Kubelet none
	wg    sync.WaitGroup

	cilium       bool          // guarded by mu; this cluster's pods have Cilium's network
	networkKnown chan struct{} // closed once cilium is right

	keeping sync.Mutex
	kept    bool // guarded by keeping; cfg.Kubelet knows which ports nodes have had
}

// virtualNode is one running node and its pods.
type virtualNode struct {
	node   *node
	pair   *reflector.Pair
	remote kubernetes.Interface
	peer   Peer   // guarded by Nodes.mu; as Ensure got it last
	stop   func() // ends both and waits; may be called twice
}

// NewNodes returns Nodes without any node. Nothing happens before Run.
func NewNodes(cfg Config) *Nodes {
	n := &Nodes{cfg: cfg, guards: newGuards(&cfg), peers: map[string]*virtualNode{}, apis: map[string]*nodeAPI{}, networkKnown: make(chan struct{})}
	n.home = reflector.NewHome(reflector.HomeConfig{
		Client: cfg.Client, Origin: cfg.ClusterID, Rules: cfg.Rules, Events: cfg.Events, Log: cfg.Log,
		VolumeNamespace: cfg.VolumeNamespace, OpenChanged: n.guards.openChanged,
	})
	if n.guards != nil {
		n.guards.home = n.home
	}
	return n
}

// Run works until ctx ends and waits for its goroutines. The nodes stay registered. Ensure may be called once ready is
// closed.
func (n *Nodes) Run(ctx context.Context, ready chan<- struct{}) {
	n.mu.Lock()
	n.ctx = ctx
	n.mu.Unlock()
	defer scraped.Add(n.tell)()
	close(ready)
	n.wg.Go(func() { n.guards.run(ctx) })
	n.wg.Go(func() { n.watchNetwork(ctx) })
	n.home.Run(ctx)
	n.wg.Wait()
}

// RulesChanged looks again at everything in a namespace, whose Rules may have changed. It does not block.
func (n *Nodes) RulesChanged(namespace string) { n.home.RulesChanged(namespace) }

// Namespace gives a namespace of this cluster; false while it is not known. Shared: do not change it.
func (n *Nodes) Namespace(name string) (*corev1.Namespace, bool) { return n.home.Namespace(name) }

// Busy says whether pods run in a peer, or are to.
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

// Pods lists the pods bound to virtual nodes, shared: do not change them. The second result is false while some are not
// known.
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

// Ensure makes the virtual node of a peer be as wanted. Idempotent; an equal state costs no write. The maps of peer
// are kept: do not change them afterwards.
func (n *Nodes) Ensure(peer Peer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	v := n.peers[peer.Peer]
	if v != nil && v.remote != peer.Remote {
		v.stop()
		v = nil
	}
	if v == nil {
		v = n.start(peer)
		n.peers[peer.Peer] = v
	}
	v.peer = peer
	n.ensureAPI(peer, v.pair)
	v.node.set(wantedState(peer))
	v.pair.Set(n.stateOf(peer))
}

// wantedState is what the Node object of a peer should say.
func wantedState(peer Peer) nodeState {
	labels := maps.Clone(peer.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
	for _, key := range append(placeLabels(), karpenterTopologyKeys()...) {
		if _, own := peer.OwnLabels[key]; !own {
			delete(labels, key)
		}
	}
	labels[v1alpha1.LabelPeer], labels[v1alpha1.LabelPeerPrefix+peer.Peer] = peer.Peer, ""
	s := nodeState{
		labels: labels, allocatable: peer.Offer, version: peer.Version, security: peer.TwinSecurity, features: peer.Features,
		ready: true, reason: "PeerReady", message: "peer " + peer.Peer + " answers and takes pods",
	}
	if peer.Lost {
		s.ready, s.reason, s.message = false, peer.Reason, peer.Message
	}
	return s
}

// stateOf is what the pair of a peer has to know of it. mu is held.
func (n *Nodes) stateOf(peer Peer) reflector.State {
	return reflector.State{
		Namespaces: peer.Namespaces, NodeIPs: n.hostIPs(), Addresses: peer.Addresses, OwnAddresses: peer.OwnAddresses, OwnPods: peer.OwnPods, HomeAPI: peer.HomeAPI,
		Nameservers: peer.Nameservers, ClusterDomain: peer.ClusterDomain, IngressClass: peer.IngressClass,
		NoIngressToNames: peer.NoIngressToNames, Lost: peer.Lost, Since: peer.Since,
		Terms: reflector.Terms{
			PriorityClass: peer.TwinClass, Nodes: peer.TwinNodes, Grace: peer.TwinGrace, Taints: peer.TwinTaints, Budgets: peer.TwinBudgets,
			Readiness: peer.TwinReadiness, Namespaces: peer.NamespaceUIDs,
		},
	}
}

// start runs a node and its pair. mu is held.
func (n *Nodes) start(peer Peer) *virtualNode {
	ctx, cancel := context.WithCancel(n.ctx)
	note := func() { n.cfg.Changed(peer.Peer) }
	v := &virtualNode{
		node: newNode(peer.NodeName, n.cfg.Client, wantedState(peer), note),
		pair: n.home.Attach(reflector.PairConfig{
			Node: peer.NodeName, Peer: peer.Peer, Remote: peer.Remote, WantedChanged: note,
		}),
		remote: peer.Remote,
	}
	api := n.apiOf(peer)
	if v.node.setEndpoint(n.endpoint(api)); n.cfg.Kubelet != nil {
		v.node.usageAt = n.cfg.Kubelet.ResourcePath(peer.NodeName)
	}
	v.pair.Set(n.stateOf(peer)) // before the first status is written
	v.node.guard = n.guards.add(peer.Peer, v.node)
	var wg sync.WaitGroup
	runNode := func(ctx context.Context) {
		if api != nil {
			api.await(ctx)
		}
		v.node.run(ctx)
	}
	runPair := func(ctx context.Context) {
		n.awaitNetwork(ctx)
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

// State says what is really there of the virtual node of a peer. The second result is false when there is none.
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

// Remove takes the virtual node of a peer away: no new pods, the pods on it are asked to end (with force at once,
// without waiting for the peer), then the node goes. It does one round and returns whether all is gone; call it again
// until then. The node stays while the peer has Volumes, also with force. Idempotent; a node without pair (after a restart) is dealt with too.
func (n *Nodes) Remove(ctx context.Context, name, nodeName string, force bool) (gone bool, left int, err error) {
	if err := n.cordon(ctx, nodeName); err != nil {
		return false, 0, err
	}
	n.mu.Lock()
	v := n.peers[name]
	n.mu.Unlock()
	if v == nil {
		left, err = n.endPods(ctx, nodeName, busyPod) // its peer was never reached: nobody waits for it
	} else {
		left, err = v.pair.Drain(ctx, force)
		left = max(left, v.twinsUnlessLost(force))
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
	n.guards.drop(name)
	if _, err := n.endPods(ctx, nodeName, everyPod); err != nil { // that ran nowhere: nothing else takes them away soon
		return false, 0, err
	}
	n.closeAPI(name)
	reflector.PeerGone(name)
	return true, 0, nil // its Lease goes with it: the node owns it
}

// twinsUnlessLost counts what is left at the peer; with force nobody waits for that.
func (v *virtualNode) twinsUnlessLost(force bool) int {
	if force {
		return 0
	}
	return v.pair.Twins()
}

// cordon keeps new pods off the node.
func (n *Nodes) cordon(ctx context.Context, nodeName string) error {
	_, err := n.cfg.Client.CoreV1().Nodes().Patch(ctx, nodeName, types.MergePatchType,
		[]byte(`{"spec":{"unschedulable":true}}`), metav1.PatchOptions{FieldManager: "spillway"})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("cordon node %s: %w", nodeName, err)
	}
	return nil
}
