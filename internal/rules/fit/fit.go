// Package fit decides whether a pod can run on a node, and says why not. It is pure, and ignores what other pods use.
// policy.Set.Check adds the rules of the pod's namespace. The webhook, the placer, the Migration check and the CLI all
// use these two.
//
// What is not known about a peer is no obstacle.
package fit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/nodestatus"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Cause is the kind of an Obstacle.
type Cause int

// Values of Cause. For the causes up to and including Refused, Obstacle.Message continues a sentence that begins with
// the name of the node or place, as in "is cordoned". For the later ones, it is a complete clause.
const (
	None        Cause = iota
	Unavailable       // the node takes no pods now
	Selector          // Subject is the label of the node selector that the node lacks, or empty for an affinity
	Taint             // Subject is the taint
	Conflict          // the pod needs a feature, a device, a volume or a topology that the node lacks
	Refused           // the pod violates the terms of the provider
	Size              // the pod requests more than any one node has
	Policy            // an OffloadPolicy, a label or a data residency rule forbids the place
	Migration         // a Migration sends the pod elsewhere
	Volume            // a PVC of the pod is elsewhere
	Unknown           // a rule or a volume could not be read
)

// Obstacle is why a pod cannot run on a node. The zero value means that nothing is known to prevent it.
type Obstacle struct {
	Cause            Cause
	Message, Subject string
}

// Describe returns the obstacle as a clause. place names the node, or what it represents.
func (o Obstacle) Describe(place string) string {
	if o.Cause == None || o.Cause > Refused {
		return o.Message
	}
	return place + " " + o.Message
}

// Check returns the first obstacle to a pod on a node that is available. v is the verdict on the pod's PVCs.
func Check(pod *corev1.Pod, v volumes.Verdict, node *corev1.Node) Obstacle {
	o := cmp.Or(RequirementsOf(pod).Check(node), CheckSize(pod, node))
	if o.Cause != None || !isVirtual(node) {
		return o
	}
	return CheckVirtual(pod, v, node)
}

func isVirtual(node *corev1.Node) bool { return node.Labels[v1alpha1.LabelPeer] != "" }

// CheckAvailable returns why a node takes no pods now.
func CheckAvailable(node *corev1.Node) Obstacle {
	_, tunnelDown := node.Annotations[v1alpha1.AnnotationTunnelDown]
	switch {
	case node.Spec.Unschedulable:
		return Obstacle{Cause: Unavailable, Message: "is cordoned"}
	case !nodestatus.IsReady(node) || node.DeletionTimestamp != nil:
		return Obstacle{Cause: Unavailable, Message: "is not Ready"}
	case tunnelDown:
		return Obstacle{Cause: Unavailable, Message: "has a tunnel that is down"}
	}
	return Obstacle{}
}

// CheckVirtual returns why a virtual node that meets a pod's Requirements still cannot run it.
func CheckVirtual(pod *corev1.Pod, v volumes.Verdict, node *corev1.Node) Obstacle {
	conflict := func(message string) Obstacle { return Obstacle{Cause: Conflict, Message: message} }
	switch {
	case len(pod.Spec.ResourceClaims) > 0:
		return conflict("has no devices for the pod's resource claims")
	case v.Peer != "" && v.Peer != node.Labels[v1alpha1.LabelPeer]:
		return conflict("does not have the pod's volume")
	case !v.AllowsNode(node.Labels):
		return conflict("is not in the allowedTopologies of the StorageClass of the pod's PVC")
	}

	for _, spread := range pod.Spec.TopologySpreadConstraints {
		if _, found := node.Labels[spread.TopologyKey]; !found && spread.WhenUnsatisfiable == corev1.DoNotSchedule {
			return conflict(fmt.Sprintf("lacks the label %s of the pod's topology spread constraint", spread.TopologyKey))
		}
	}
	return CheckRestrictions(pod, RestrictionsOf(node))
}

// CheckSize compares a pod's requests with a node or, for a virtual node, with the largest real node behind it.
func CheckSize(pod *corev1.Pod, node *corev1.Node) Obstacle {
	requests := resource.PodRequests(pod, resource.PodResourcesOptions{})
	info := nodepool.InfoOf(node)
	for _, name := range slices.Sorted(maps.Keys(requests)) {
		need := requests[name]
		has := node.Status.Allocatable[name]
		whole := "node " + node.Name
		largest := "node " + node.Name
		if info != nil {
			whole = "the pool"
			largest = "the pool's largest node"
			if size, listed := info.LargestNode[name]; listed {
				has = size
			}
		}

		switch {
		case need.Cmp(has) <= 0:
		case has.IsZero():
			return Obstacle{Cause: Size, Message: fmt.Sprintf("the pod needs %s %s, and %s has none", name, &need, whole)}
		default:
			return Obstacle{Cause: Size, Message: fmt.Sprintf("the pod needs %s %s, and %s has %s", name, &need, largest, &has)}
		}
	}

	return Obstacle{}
}
