package peering

import (
	"cmp"
	"context"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	nodeutil "k8s.io/component-helpers/node/util"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/podcidr"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// VirtualNodes represents peers as nodes of this cluster. Package provider implements it.
type VirtualNodes interface {
	// Ensure sets the desired state of a peer's node. It is idempotent and does not wait for the peer.
	Ensure(Node)
	// Pods returns the pods on all virtual nodes, or false until they are all known. The caller must not modify them.
	Pods() ([]*corev1.Pod, bool)
	// Namespace returns a local namespace, or false if it is not in the cache. The caller must not modify it.
	Namespace(name string) (*corev1.Namespace, bool)
	// Outside returns the sorted external endpoints of the Services that offloaded pods may use, or false until they
	// are known.
	Outside() ([]netip.Addr, bool)
	// Busy reports whether any pod runs in the peer or is scheduled to it.
	Busy(peer string) bool
	// State returns the observed state of a peer's node, or false if this process has not called Ensure for it.
	State(peer string) (NodeState, bool)
	// Remove performs one step of removing a node and reports whether it is gone. With force it does not wait for the
	// peer.
	Remove(ctx context.Context, peer, nodeName string, force bool) (gone bool, left int, err error)
}

// Node is the desired state of a peer's virtual nodes. Its maps and slices are read-only.
type Node struct {
	Peer, NodeName    string
	Labels, OwnLabels map[string]string // all labels of the node, and the subset that the user set
	Remote            kubernetes.Interface
	RemoteConfig      *rest.Config // the configuration of Remote, for streaming; read-only
	Version           string
	Offer             corev1.ResourceList
	Namespaces        map[string]string // local namespace to tenant namespace
	Addresses         *address.Table    // maps the peer's pod IPs to their local aliases; nil means no translation
	OwnAddresses      *address.Table    // maps local addresses to their aliases in the peer; nil means no translation
	OwnPods           []netip.Prefix    // sorted CIDRs that contain only local pods; empty while unknown
	PodCIDRs          podcidr.Set       // decide what an ipBlock means for twins
	Networks          []address.Alias   // borrow.networks that the peer has accepted, with its aliases
	HomeZones         bool              // the Peering has borrow.dnsZones
	HomeAPI           netip.AddrPort    // where the peer's pods reach the local API server; invalid if they cannot
	// the peer's resolvers for this cluster's DNS names, in order of preference; may be empty
	Nameservers      []netip.Addr
	ClusterDomain    string               // the domain of the peer's Services
	IngressClass     string               // the class with which the peer serves this cluster's Ingresses; empty if it serves none
	NoIngressToNames bool                 // the peer refuses Ingresses to ExternalName Services
	NamespaceUIDs    map[string]types.UID // UIDs of the tenant namespaces, by remote name; absent if unknown
	TwinClass        string               // the PriorityClass that the peer requires of twins; may be empty
	TwinNodes        map[string]string    // the node selector that the peer requires of twins; empty means all nodes
	TwinGrace        int64                // the maximum termination grace period of twins in seconds; 0 means no limit
	TwinTaints       []string             // taints that twins may tolerate, as KEY or KEY=VALUE
	TwinBudgets      bool                 // the peer honors this cluster's PodDisruptionBudgets when it drains nodes
	TwinBudgetPools  []string             // the pools to which TwinBudgets applies; empty means all
	TwinProtection   string               // the peer's share.disruptionProtection; empty if unknown
	TwinReadiness    bool                 // twins are ready in the peer only while this cluster reports them ready
	TwinSecurity     string               // the Pod Security Standard that the peer enforces; empty if unknown
	TwinVolumes      string               // the share.volumes that the peer enforces; empty if unknown
	StorageLimit     string               // the quantity of storage that the peer shares; empty means no limit
	Features         []string             // the sorted node features to declare
	TunnelDown       bool                 // the peer has a tunnel that carries no traffic
	TunnelLost       bool                 // the tunnel has been down for so long that no pod in the peer is Ready
	IsolatedNodes    map[string]string    // the peer's nodes that reach no gateway, with the blocked port
	Lost             bool
	Since            time.Time // if Lost, the time of the peer's last response
	Reason, Message  string    // if Lost, the cause
	// Pools has all nodes of the peer. The first is the one that NodeName, Labels, OwnLabels and Offer describe.
	Pools []nodepool.Node
}

// NodeState is the observed state of a peer's virtual nodes.
type NodeState struct {
	Registered bool
	Err        error
	GuardErr   error    // why its guard pods are missing or outdated
	Wanted     []string // local namespaces that need a tenant namespace; nil while unknown
	// Reachable has the namespaces whose endpoints the peer may reach. The value false only preserves existing access.
	// It is nil while unknown.
	Reachable map[string]bool
	// Inventory counts the objects in the peer. It is nil while unknown, and read-only.
	Inventory *residency.Inventory
}

// lastKnownNode rebuilds the desired state from the Nodes that a previous process left, for a peer that has not
// responded since the restart. The nodes and their pods are kept, and the peer is marked as lost. node is the first of
// pools.
func lastKnownNode(p *v1alpha1.Peering, l *link.Link, node *corev1.Node, pools []nodepool.Node, s link.State) Node {
	return Node{
		Peer: p.Name, NodeName: node.Name, Labels: pools[0].Labels, OwnLabels: pools[0].OwnLabels, Offer: pools[0].Offer, Pools: pools,
		Remote: l.Client, RemoteConfig: l.Access, Namespaces: map[string]string{},
		// The first build of chart 0.2 reported the peer's version as the kubelet version.
		Version:      cmp.Or(node.Annotations[v1alpha1.AnnotationPeerVersion], node.Status.NodeInfo.KubeletVersion),
		TwinSecurity: node.Annotations[v1alpha1.AnnotationPodSecurity], Features: node.Status.DeclaredFeatures,
		StorageLimit: node.Annotations[v1alpha1.AnnotationStorageLimit], TwinVolumes: node.Annotations[v1alpha1.AnnotationVolumes],
		Lost: true, Since: unreachableSince(node, s), Reason: "PeerUnreachable", Message: lostMessage(l.Server(), s.Err),
	}
}

// unreachableSince returns when the peer stopped responding. It uses the node's Ready condition if the outage predates
// this process.
func unreachableSince(node *corev1.Node, s link.State) time.Time {
	_, ready := nodeutil.GetNodeCondition(&node.Status, corev1.NodeReady)
	if ready != nil && ready.Status == corev1.ConditionFalse && ready.LastTransitionTime.Time.Before(s.Last) {
		return ready.LastTransitionTime.Time
	}
	return s.Last
}

// namespaceMayExist reports whether a local namespace exists. It returns true until the namespace cache has synced.
func (c *Controller) namespaceMayExist(namespace string) bool {
	_, has := c.cfg.Nodes.Namespace(namespace)
	_, known := c.cfg.Nodes.Namespace(metav1.NamespaceDefault) // exists in every cluster
	return has || !known
}

// desiredNode returns the virtual nodes for a Peering and the status that its peer reports.
func desiredNode(p *v1alpha1.Peering, l *link.Link, s link.State, namespaceExists func(namespace string) bool) Node {
	remote := sanitizeRemoteStatus(&s.Remote.Status, namespaceExists)
	pools := poolNodes(p, remote)
	own := pools[0]
	n := Node{
		Peer: p.Name, NodeName: own.Name, Labels: own.Labels, OwnLabels: own.OwnLabels, Offer: own.Offer, Pools: pools,
		Remote: l.Client, RemoteConfig: l.Access, Version: s.Version,
		Namespaces: map[string]string{}, NamespaceUIDs: map[string]types.UID{}, Features: remote.NodeFeatures, Lost: s.Lost, Since: s.Last,
	}

	if share := s.Remote.Spec.Share; share != nil {
		if limit, limited := sanitizeResources(share.Resources, len(share.Resources))[corev1.ResourceStorage]; limited {
			n.StorageLimit = resource.NewQuantity(limit.Value(), resource.BinarySI).String()
		}
	}

	if tenant := remote.Tenant; tenant != nil {
		n.IngressClass = tenant.IngressClassName
		for _, ns := range tenant.Namespaces {
			n.Namespaces[ns.Name] = ns.RemoteName
			n.NamespaceUIDs[ns.RemoteName] = ns.UID
		}
		if terms := tenant.Terms; terms != nil {
			n.setTerms(terms)
		}
		n.Nameservers, n.ClusterDomain = network.AnnouncedDNS(tenant.DNS)
	}

	if s.Lost {
		n.Reason = "PeerUnreachable"
		n.Message = lostMessage(l.Server(), s.Err)
	}
	return n
}

// setTerms copies the provider's terms for twins to the node and its pools.
func (n *Node) setTerms(terms *v1alpha1.PodTerms) {
	n.TwinClass = terms.PriorityClassName
	n.TwinNodes = terms.NodeSelector
	n.TwinGrace = ptr.Deref(terms.MaxGracePeriodSeconds, 0)
	n.TwinTaints = terms.TolerableTaints
	n.TwinBudgets = terms.KeepsBudgets
	n.TwinBudgetPools = terms.BudgetPools
	n.TwinProtection = string(terms.DisruptionProtection)

	for _, pool := range n.Pools {
		if pool.Info != nil && pool.Info.Grows == nil {
			pool.Info.Priority = terms.Priority
		}
	}

	n.TwinReadiness = terms.HomeReadiness
	n.TwinSecurity = string(terms.PodSecurity)
	if terms.Enforced {
		n.TwinVolumes = string(terms.Volumes)
	}
	n.NoIngressToNames = terms.IngressExternalNames == v1alpha1.ExternalNamesRefused
}

// podRestrictions returns the terms of a node's peer that this version knows, or nil if there are none.
func podRestrictions(n Node) *v1alpha1.PodRestrictions {
	var r v1alpha1.PodRestrictions
	if level := v1alpha1.PodSecurityLevel(n.TwinSecurity); level == v1alpha1.PodSecurityBaseline || level == v1alpha1.PodSecurityRestricted {
		r.PodSecurity = level
	}
	if n.TwinVolumes == string(v1alpha1.TenantVolumesPortable) {
		r.Volumes = v1alpha1.TenantVolumesPortable
	}
	if r == (v1alpha1.PodRestrictions{}) {
		return nil
	}

	return &r
}
