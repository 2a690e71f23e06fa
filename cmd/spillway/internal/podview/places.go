package podview

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// Cluster is what the user may read about nodes and peers.
type Cluster struct {
	Nodes    []*corev1.Node // at least the virtual ones, if NodesKnown
	Peerings []*v1alpha1.Peering

	NodesKnown, PeeringsKnown bool
}

// ReadCluster reads the virtual nodes and the Peerings. The caller checks live.Err.
func ReadCluster(live *state.Live) (c Cluster) {
	c.Nodes, c.NodesKnown = live.VirtualNodes()
	c.Peerings, c.PeeringsKnown = live.Peerings()
	return c
}

// PeersByNode returns the peer of each virtual node, and "" for each node of the pods that is known to be real. A node that
// is not in Nodes is classified by the node names in the Peerings. If neither can be read, a node is real if one of its pods
// does not tolerate virtual nodes, and otherwise virtual if it has a default name. Other nodes are omitted.
func (c Cluster) PeersByNode(pods []*corev1.Pod) map[string]string {
	peerOf := map[string]string{}
	peerByName := map[string]string{}
	for _, node := range c.Nodes {
		peerOf[node.Name] = node.Labels[v1alpha1.LabelPeer]
	}

	for _, p := range c.Peerings {
		if p.Spec.Borrow != nil {
			peerByName[v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow)] = p.Name
		}
	}

	mayBeVirtual := map[string]bool{}
	for _, pod := range pods {
		if _, known := peerOf[pod.Spec.NodeName]; !known && pod.Spec.NodeName != "" {
			may, seen := mayBeVirtual[pod.Spec.NodeName]
			mayBeVirtual[pod.Spec.NodeName] = (may || !seen) && slices.ContainsFunc(pod.Spec.Tolerations, MayTolerateVirtualNode)
		}
	}

	for name, may := range mayBeVirtual {
		withoutPool := name
		if i := strings.LastIndex(name, "."); i >= 0 {
			withoutPool = name[:i]
		}

		switch peer, hasDefaultName := strings.CutPrefix(withoutPool, v1alpha1.VirtualNodeOf("", nil)); {
		case c.PeeringsKnown:
			peerOf[name] = cmp.Or(peerByName[name], peerByName[withoutPool])
		case !may || c.NodesKnown:
			peerOf[name] = ""
		case hasDefaultName:
			peerOf[name] = peer
		}
	}

	return peerOf
}

// VirtualNodes returns a stub of each virtual node in the result of PeersByNode.
func VirtualNodes(peersByNode map[string]string) (nodes []*corev1.Node) {
	for name, peer := range peersByNode {
		if peer != "" {
			nodes = append(nodes, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{v1alpha1.LabelPeer: peer}}})
		}
	}
	return nodes
}

// MayTolerateVirtualNode reports whether a toleration can let a pod onto a virtual node.
func MayTolerateVirtualNode(t corev1.Toleration) bool {
	return t.Key == v1alpha1.TaintVirtualNode || (t.Key == "" && t.Effect != corev1.TaintEffectNoExecute)
}

// IsUnreachable reports whether the controller cannot see the pods in a peer, so that their status at home is stale.
func IsUnreachable(p *v1alpha1.Peering) bool {
	node := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionNodeReady)
	nodeUnreachable := node != nil && node.Status != metav1.ConditionTrue && node.Reason == v1alpha1.ReasonUnreachable
	return p.Spec.Borrow != nil && (meta.IsStatusConditionFalse(p.Status.Conditions, v1alpha1.ConditionAuthenticated) || nodeUnreachable)
}

// The locations of pods.
const (
	Home        = "home"
	InPeer      = "peer"
	Unscheduled = "unscheduled"
	// Unknown is a node that may be real, or a virtual one with a custom name.
	Unknown = "unknown"
)

// Place counts the pods in one location.
type Place struct {
	Location string `json:"location"`
	Peer     string `json:"peer,omitempty"`
	Count    int    `json:"pods"`
	// Ready is nil while the peer is unreachable.
	Ready *int          `json:"ready"`
	Pods  []*corev1.Pod `json:"-"`
}

// Places groups pods by location, with home first. It omits terminal pods, and those that run nowhere.
func (c Cluster) Places(pods []*corev1.Pod) []Place {
	type key struct{ location, peer string }
	peerOf := c.PeersByNode(pods)
	byKey := map[key][]*corev1.Pod{}
	for _, pod := range pods {
		peer, known := peerOf[pod.Spec.NodeName]
		k := key{InPeer, peer}
		switch {
		case podstatus.IsTerminal(pod), metav1.HasLabel(pod.ObjectMeta, v1alpha1.LabelGuard), peer != "" && cluster.IsDaemonSetPod(pod):
			continue
		case pod.Spec.NodeName == "":
			k.location = Unscheduled
		case !known:
			k.location = Unknown
		case peer == "":
			k.location = Home
		}
		byKey[k] = append(byKey[k], pod)
	}

	places := []Place{}
	for _, k := range slices.SortedFunc(maps.Keys(byKey), func(a, b key) int { return cmp.Or(cmp.Compare(a.location, b.location), cmp.Compare(a.peer, b.peer)) }) {
		place := Place{Location: k.location, Peer: k.peer, Count: len(byKey[k]), Pods: byKey[k]}
		if !slices.ContainsFunc(c.Peerings, func(p *v1alpha1.Peering) bool { return p.Name == k.peer && IsUnreachable(p) }) {
			place.Ready = new(len(slices.DeleteFunc(slices.Clone(place.Pods), func(pod *corev1.Pod) bool { return !placement.Ready(pod) })))
		}
		places = append(places, place)
	}
	return places
}

// PrintPlaces writes a table.
func PrintPlaces(w io.Writer, places []Place) error {
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "WHERE\tPODS\tREADY")
	for _, p := range places {
		ready := Unknown
		if p.Ready != nil {
			ready = strconv.Itoa(*p.Ready)
		}
		fmt.Fprintf(table, "%s\t%d\t%s\n", strings.TrimSpace(p.Location+" "+p.Peer), p.Count, ready)
	}
	return table.Flush()
}

// ViewAction is the suggested action for a user who may not read Peerings.
const ViewAction = "An administrator can bind the ClusterRole spillway-view to you with a ClusterRoleBinding."
