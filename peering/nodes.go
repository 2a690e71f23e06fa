package peering

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	nodeutil "k8s.io/component-helpers/node/util"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// VirtualNodes shows peers as nodes of this cluster. Package provider does it; this package only says what is wanted.
type VirtualNodes interface {
	// Ensure hands over the whole wanted state of one peer's node. Idempotent, does not block on the peer.
	Ensure(Node)
	// Pods lists the pods on all virtual nodes; false while some are not known. Shared: do not change them.
	Pods() ([]*corev1.Pod, bool)
	// Namespace gives a namespace of this cluster; false while it is not known. Shared: do not change it.
	Namespace(name string) (*corev1.Namespace, bool)
	// Outside are the machines outside of this cluster to which Services lead that pods in peers may use, sorted; false while they are not known.
	Outside() ([]netip.Addr, bool)
	// Busy says whether pods run in a peer, or are to.
	Busy(peer string) bool
	// State says what is really there; false when the node was never ensured in this process.
	State(peer string) (NodeState, bool)
	// Remove does one round of taking a node away and says whether it is gone; force does not wait for the peer.
	Remove(ctx context.Context, peer, nodeName string, force bool) (gone bool, left int, err error)
}

// Node is the wanted state of one virtual node. Plain values and a client that works; maps belong to the receiver.
type Node struct {
	Peer, NodeName    string
	Labels, OwnLabels map[string]string // all that are true of the peer, and those of them that the user chose
	Remote            kubernetes.Interface
	RemoteConfig      *rest.Config // of Remote, for what a client is no use for; shared: do not change it
	Version           string
	Offer             corev1.ResourceList
	Namespaces        map[string]string    // local namespace to tenant namespace
	Addresses         *address.Table       // as what the peer's pods are seen here; nil: as they are
	OwnAddresses      *address.Table       // as what the peer sees addresses of here; nil: as they are
	OwnPods           []netip.Prefix       // in which nobody but pods of here has addresses, sorted; empty while not known
	HomeAPI           netip.AddrPort       // where the peer's pods reach the API server of here; not valid when they do not
	Nameservers       []netip.Addr         // of the peer: answer its pods under the names of here, best first; none: nobody does
	ClusterDomain     string               // of the peer's Services
	IngressClass      string               // by which the peer serves Ingresses of here; empty: it serves none
	NoIngressToNames  bool                 // and none that lead to Services of type ExternalName
	NamespaceUIDs     map[string]types.UID // of the tenant namespaces, by their names at the peer; one that is not there is not known
	TwinClass         string               // PriorityClass that the peer asks of twins; empty: none
	TwinNodes         map[string]string    // labels of the nodes on which the peer lets twins run; empty: all
	TwinGrace         int64                // how many seconds the peer lets twins take to end; 0: as many as they want
	TwinTaints        []string             // of nodes that the peer lets twins tolerate, as KEY or KEY=VALUE
	TwinBudgets       bool                 // the peer lets PodDisruptionBudgets of here hold up its drains
	TwinReadiness     bool                 // the peer has twins ready only while home says so
	TwinSecurity      string               // Pod Security Standard that the peer enforces; empty: not known
	Features          []string             // that the virtual node declares, sorted
	Lost              bool
	Since             time.Time // when lost: when the peer answered last
	Reason, Message   string    // when lost
}

// NodeState is what is really there of a virtual node.
type NodeState struct {
	Registered bool
	Err        error
	GuardErr   error    // why its guards are missing or outdated
	Wanted     []string // local namespaces that need a tenant namespace; nil while not known
	// Reachable has the namespaces whose endpoints the peer may reach; with the value false, only if it already does. Nil while not known.
	Reachable map[string]bool
	// Inventory counts what is in the peer; nil while not known. Shared: do not change it.
	Inventory *residency.Inventory
}

// lastKnown is the virtual node as an earlier process left it, for a peer that has not answered this one: the node is
// kept, with its pods, and says that the peer is lost.
func lastKnown(p *v1alpha1.Peering, l *link.Link, node *corev1.Node, s link.State) Node {
	return Node{
		Peer: p.Name, NodeName: node.Name, Labels: node.Labels, OwnLabels: ptr.Deref(p.Spec.Borrow, v1alpha1.Borrow{}).Labels,
		Remote: l.Client, RemoteConfig: l.Access, Namespaces: map[string]string{},
		// Capacity is what was offered; what can be allocated counts a place that the peer does not give. Earlier versions showed the peer's version
		// as that of the kubelet.
		Version: cmp.Or(node.Annotations[v1alpha1.AnnotationPeerVersion], node.Status.NodeInfo.KubeletVersion), Offer: node.Status.Capacity,
		TwinSecurity: node.Annotations[v1alpha1.AnnotationPodSecurity], Features: node.Status.DeclaredFeatures,
		Lost: true, Since: silentSince(node, s), Reason: "PeerUnreachable", Message: lostMessage(l.Server(), s.Err),
	}
}

// silentSince is since when a peer has not answered, as its node tells from an earlier process: that it was not ready then.
func silentSince(node *corev1.Node, s link.State) time.Time {
	_, ready := nodeutil.GetNodeCondition(&node.Status, corev1.NodeReady)
	if ready != nil && ready.Status == corev1.ConditionFalse && ready.LastTransitionTime.Time.Before(s.Last) {
		return ready.LastTransitionTime.Time
	}
	return s.Last
}

// atHome says whether this cluster has a namespace, and that it has while nobody knows.
func (c *Controller) atHome(namespace string) bool {
	_, has := c.cfg.Nodes.Namespace(namespace)
	_, known := c.cfg.Nodes.Namespace(metav1.NamespaceDefault) // which every cluster has
	return has || !known
}

// wantedNode is the virtual node that a Peering and what its peer says call for.
func wantedNode(p *v1alpha1.Peering, l *link.Link, s link.State, atHome func(namespace string) bool) Node {
	said := believe(&s.Remote.Status, atHome)
	labels := maps.Clone(said.NodeLabels)
	for own, told := range map[string]string{v1alpha1.LabelZone: corev1.LabelTopologyZone, v1alpha1.LabelRegion: corev1.LabelTopologyRegion} {
		if place := labels[told]; place != "" {
			labels[own] = place
		}
	}
	for k, v := range p.Spec.Borrow.Labels {
		labels[k] = v
	}
	n := Node{
		Peer: p.Name, NodeName: v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow),
		Labels: labels, OwnLabels: p.Spec.Borrow.Labels, Remote: l.Client, RemoteConfig: l.Access, Version: s.Version, Offer: said.Offer,
		Namespaces: map[string]string{}, NamespaceUIDs: map[string]types.UID{}, Features: said.NodeFeatures, Lost: s.Lost, Since: s.Last,
	}
	if tenant := said.Tenant; tenant != nil {
		n.IngressClass = tenant.IngressClassName
		for _, ns := range tenant.Namespaces {
			n.Namespaces[ns.Name] = ns.RemoteName
			n.NamespaceUIDs[ns.RemoteName] = ns.UID
		}
		if terms := tenant.Terms; terms != nil {
			n.TwinClass, n.TwinNodes, n.TwinGrace = terms.PriorityClassName, terms.NodeSelector, ptr.Deref(terms.MaxGracePeriodSeconds, 0)
			n.TwinTaints, n.TwinBudgets = terms.TolerableTaints, terms.KeepsBudgets
			n.TwinReadiness, n.TwinSecurity = terms.HomeReadiness, string(terms.PodSecurity)
			n.NoIngressToNames = terms.IngressExternalNames == v1alpha1.ExternalNamesRefused
		}
		n.Nameservers, n.ClusterDomain = network.AnnouncedDNS(tenant.DNS)
	}
	if s.Lost {
		n.Reason, n.Message = "PeerUnreachable", lostMessage(l.Server(), s.Err)
	}
	return n
}
