// Package placement is the planner for pods that change their place. Decide says which pods overflow to which pool of a
// peer, are taken back or leave it, and Vacate how a peer is emptied. Whatever the cause, Next says which of a
// workload's pods move now, and so keeps it available.
//
// The package is pure: all input, including the time, is passed as arguments, and the order of lists does not matter.
// Packages placer and evacuation collect the input, and eviction.Remove carries out each removal.
//
// History is not persisted. A new process waits for the stabilization window again, so it never moves a pod early. The
// state of a move is on the pod, so a new process resumes it.
package placement

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Home is the place name of this cluster's own nodes. Every other place is the name of a peer.
const Home = ""

// Input is a snapshot of a cluster. Decide neither modifies nor retains it.
type Input struct {
	Now      time.Time
	Nodes    []*corev1.Node // local nodes and virtual nodes (label spillway.dev/peer)
	Pods     []Pod          // all bound and pending pods; terminal pods may be omitted
	Policies []Policy       // the policies with when: Burst
	History  History        // from the previous Outcome; zero after a restart
	// NamespaceLabels returns the labels of a namespace, for the namespaceSelector of affinity terms. May be nil.
	NamespaceLabels func(name string) map[string]string
}

// Pod is a pod with precomputed facts about it.
type Pod struct {
	*corev1.Pod
	// Requests are the pod's requests as the scheduler counts them (k8s.io/component-helpers/resource.PodRequests).
	Requests corev1.ResourceList
	// Policy is the index of the pod's policy in Input.Policies, or -1 if no policy with when: Burst selects it.
	Policy int
	// ScaleUpRefused is true if a cluster autoscaler has reported that it will not add a node for the pod.
	ScaleUpRefused bool
	// Movable is true if a ReplicaSet or StatefulSet would replace the pod with one that can be scheduled anywhere.
	Movable bool
	// Settled is true if all replicas of the pod's controller are Ready, so that a Ready pod may be moved.
	Settled bool
	// Stays explains why the pod cannot be moved. It is empty if the pod can.
	Stays string
	// KeptAtHome is a message that names the Secret or ConfigMap that keeps the pod at home, if any.
	KeptAtHome string
	// Migrating is true if a Migration places the pod. Its requests count, but the only decision made for it is Bind.
	Migrating bool
	// Steered is true if a policy or a Migration may send the pod to a peer, PeersOnly if its policy has when: Always.
	// They are needed for pods that are not bound, and for those whose twin is pending, for which an open namespace
	// is enough.
	Steered, PeersOnly bool
	// Group identifies, within its namespace, the pods that must run in one place; it is empty for a single pod. GroupSize
	// is how many pods make the group complete, or -1 while that is unknown.
	Group     string
	GroupSize int
	// Volumes is where the pod's PVCs allow it to run. It is needed only for steered pods that are not bound.
	Volumes volumes.Verdict
	// Follows is true for a pending pod, bound or not, that Volumes alone places, because a transfer moves or has moved
	// them. Its Policy is -1.
	Follows bool
	// Misfit is why the pod may no longer run in its peer, if its policy has misfits: Evict.
	Misfit string
	// Replacement is set for a pod that cannot stay on its virtual node: a misfit, a pod that GetsNoTwin, or one whose
	// twin is pending in a place that is no longer allowed.
	Replacement *Replacement
}

// Replacement is the pod that a controller would create under the current rules of its namespace.
type Replacement struct {
	Pod *corev1.Pod
	// CanRun reports whether the pod can run on a virtual node that has capacity. A nil node stands for home.
	CanRun func(*corev1.Node) bool
}

// Policy is an OffloadPolicy with when: Burst.
type Policy struct {
	Namespace, Name string
	Burst           v1alpha1.Burst // without defaults, which this package applies
	Peers           []Peer         // the allowed peers in the order of spec.peers, without duplicates
	// Excluded is a message that names the data residency rule that removed peers from Peers, if any.
	Excluded string
	// Repatriate is the time of the last request to bring the pods home immediately, or zero.
	Repatriate time.Time
}

// Peer is a peer with the weight and limits that one policy gives it.
type Peer struct {
	Name        string
	Weight      int32               // at least 1
	MaxPods     *int32              // nil means no limit
	MaxRequests corev1.ResourceList // resources that are not listed have no limit
	// Nodes names the peer's virtual nodes that the policy allows. Nil allows all.
	Nodes []string
}

// Action is the kind of a Decision.
type Action string

// The actions of a Decision.
const (
	// Overflow allows a pod on one virtual node. A gated pod can also be restricted to it.
	Overflow Action = "Overflow"
	// Admit removes the scheduling gate of a pod that stays at home or needs no toleration to leave. If Decision.Peer
	// is set, it restricts the pod to that peer.
	Admit Action = "Admit"
	// Bind binds a pod to a virtual node that the scheduler rejects only for the pod's required affinity.
	Bind Action = "Bind"
	// ComeHome moves a pod out of its peer, usually because home has capacity.
	ComeHome Action = "ComeHome"
	// Leave moves a misfit out of its peer, to any place that its policy allows.
	Leave Action = "Leave"
	// TakeBack deletes a pod whose twin is pending, so that its replacement can run elsewhere.
	TakeBack Action = "TakeBack"
	// Follow allows a pod where its volumes are: in Decision.Peer, or at home. A gated pod is also restricted to that place.
	Follow Action = "Follow"
	// Replace evicts a pending pod that cannot reach its volumes since they have moved.
	Replace Action = "Replace"
	// Preempt evicts a running pod from a peer, in which the twin of a pod with a higher priority gets no node.
	Preempt Action = "Preempt"
	// Wait leaves a pod pending and reports the reason to the user.
	Wait Action = "Wait"
)

// Decision is an action for one pod.
type Decision struct {
	Pod    *corev1.Pod
	Action Action
	Peer   string // the destination (Overflow, Bind, Admit, Follow) or the source (ComeHome, Leave, TakeBack, Preempt)
	// Pool is the pool of that place, if its virtual node has v1alpha1.TaintPool.
	Pool string
	// Restrict is true if an Overflow must also select its destination, which is possible only for a gated pod.
	Restrict bool
	// Node is where Bind binds the pod, and Unbound are the PVCs that need a volume there first.
	Node    string
	Unbound []*corev1.PersistentVolumeClaim
	// Reason is the CamelCase reason for Events. Message includes the numbers that led to the decision.
	Reason, Message string
}

// History is the state that Decide carries between calls. Callers treat it as opaque, and it holds no pointers into the
// input. A zero History restarts the stabilization window.
type History struct {
	// Room records how many pods could have come home, oldest sample first, for each policy (namespace/name) that has
	// pods in peers. A second key has the same without the default headroom.
	Room map[string][]Sample
	// Returned records, by policy, the result of the last attempt to bring pods home.
	Returned map[string]Return
	// Failing records, by policy and place, when a pod was last seen failing to become Ready.
	Failing map[string]time.Time
	// TakenBack records, by controller and virtual node, when pods were last taken back (Last), and how often in a row their
	// replacements have ended up there again (Failed).
	TakenBack map[string]Return
	// Preempted records, by pod UID, when a pod last preempted another or was chosen as a victim (Last), and how many
	// victims it has had (Failed).
	Preempted map[types.UID]Return
}

// Return records when pods of a policy came home, and whether they stayed.
type Return struct {
	// Last is when pods were last brought home. It is reset once home turns out not to fit all of them.
	Last time.Time
	// Failed counts the consecutive attempts in which pods did not fit. Each one doubles the stabilization window.
	Failed int
}

// Sample is how many pods could have come home at every moment since At. In a History, both At and Count increase, and
// the last sample has the current count.
type Sample struct {
	At    time.Time
	Count int
}

// Outcome is the result of Decide.
type Outcome struct {
	Decisions []Decision // in the order in which to apply them
	Policies  []State    // parallel to Input.Policies
	History   History
	// Next is when to call Decide again even if nothing changes. Zero means only on a change.
	Next time.Time
}

// State is the input for a policy's status.
type State struct {
	Home    int            // pods at home
	Peers   map[string]int // pods by peer, including those that are not bound yet
	Pending int            // pods that are neither bound nor sent to a peer
	Waiting string         // why some pods stay pending, if any do
	// Stalled counts the pods that no place accepts, and those whose twins are overdue.
	Stalled int
	// Returning counts the pods that are moving home, Returnable those that could now. Held explains why pods in peers
	// are not moving home, if that is the case.
	Returning, Returnable int
	Held                  string
}
