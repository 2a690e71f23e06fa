package placement

import (
	"cmp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/internal/rules/podaffinity"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Decide returns which pods overflow, which are taken back or come home, and why others wait.
//
// It handles pods by descending priority, then oldest first. Each decision reserves capacity and counts against limits
// for the pods that follow, so all decisions of one call can be applied together.
func Decide(in Input) Outcome {
	p := newPass(in)
	p.collectGroups()
	p.recordFailingPlaces()
	p.loadTakeBacks()
	p.loadPreemptions()

	for _, c := range p.pods {
		p.place(c)
	}

	p.takeBack(p.reserveForPending())
	p.relocate()
	p.preempt()
	p.comeHome()
	p.out.History.Failing = p.failing
	p.out.History.TakenBack = p.takeBackHistory()
	p.out.History.Preempted = p.preempted

	for _, r := range p.policies {
		p.out.Policies = append(p.out.Policies, r.finalState())
	}
	return p.out
}

// pass is the state of one call of Decide.
type pass struct {
	in        Input
	snapshot  *nodeSnapshot
	capacity  *freeCapacity
	projected *freeCapacity // cache of projectedCapacity
	expected  *freeCapacity // cache of expectsCapacity
	policies  []*policyState
	pods      []*candidatePod // all non-terminal pods, sorted by compareCandidates
	failing   map[string]time.Time
	out       Outcome

	takenBack, takenNow map[string]Return // History.TakenBack, and what this pass adds to it
	takeBackPaused      bool              // pods that are due wait for takeBackInterval
	overdue             map[string]bool   // by takeBackKey: a twin has been pending for too long

	preempted map[types.UID]Return // History.Preempted

	matches    map[string][]*candidatePod // cache of affinityMatches
	namespaces map[string]labels.Set      // cache of namespaceLabels
}

func newPass(in Input) *pass {
	p := &pass{in: in, snapshot: newNodeSnapshot(in), matches: map[string][]*candidatePod{}, namespaces: map[string]labels.Set{}}
	p.policies = newPolicyStates(p)
	p.accountPods()
	return p
}

// location is the scheduling state of a pod.
type location int

const (
	atHome        location = iota // bound to a local node
	atPeer                        // bound to a virtual node
	sentToPeer                    // sent to a peer, not bound yet
	unscheduled                   // neither bound nor sent to a peer
	gated                         // has Spillway's scheduling gate
	onUnknownNode                 // bound to an unknown node
)

// candidatePod is a pod with its location and requirements.
type candidatePod struct {
	Pod
	policy      *policyState // nil without a burst policy
	location    location
	peer        string // set for atPeer and sentToPeer
	attempts    []BurstAttempt
	shape       *podShape
	group       *podGroup // nil for a single pod
	constrained bool      // conflict can return a reason for the pod. This can differ between pods of one shape

	node         *node             // the node that the pod is bound to, or that this pass binds it to
	reserved     *node             // the node on which a pod that was sent to a peer has capacity reserved
	leaving      bool              // this pass takes it back, relocates it or preempts it
	antiAffinity podaffinity.Terms // cache of the required anti-affinity terms
}

// accountPods locates all pods and charges their requests to their nodes and policies.
func (p *pass) accountPods() {
	for i := range p.in.Pods {
		pod := &p.in.Pods[i]
		if pod.Pod != nil && !podstatus.IsTerminal(pod.Pod) {
			p.pods = append(p.pods, p.newCandidate(*pod))
		}
	}

	slices.SortFunc(p.pods, compareCandidates)
	p.capacity = newFreeCapacity(p.snapshot)
	for _, c := range p.pods {
		if i, known := p.snapshot.byName[c.Spec.NodeName]; known {
			p.capacity.reserve(i, c.shape.requests)
		}
		if c.location == atPeer {
			c.node.pods = append(c.node.pods, c)
			c.node.scalingUp = c.node.scalingUp || c.scaleUp() == autoscaler.ScaleUpTriggered
		}
	}

	p.reserveUnreported()
	for _, c := range p.pods {
		if c.location == sentToPeer {
			p.reserveSent(c)
		}
		if c.policy != nil {
			c.policy.account(c)
		}
	}
}

// reserveSent reserves capacity for a pod that was sent to a peer.
func (p *pass) reserveSent(c *candidatePod) {
	for _, n := range p.snapshot.peers[c.peer] {
		if c.isSentTo(n) && p.snapshot.ineligibleReason(c.shape.podClass, n) == "" &&
			p.capacity.free[n.index].firstInsufficient(c.shape.requests) < 0 && n.largest.firstInsufficient(c.shape.requests) < 0 {
			p.reserve(n, c.shape)
			c.reserved = n
			return
		}
	}
}

// reserveForPending reserves capacity at home for the pods that are not bound, and returns those that do not fit.
func (p *pass) reserveForPending() (homeless []*candidatePod) {
	for _, c := range p.pods {
		if (c.location == unscheduled || c.location == sentToPeer) && !c.isTerminating() && !p.capacity.reserveAtHome(c.shape) {
			homeless = append(homeless, c)
		}
	}
	return homeless
}

func (p *pass) newCandidate(pod Pod) *candidatePod {
	c := &candidatePod{Pod: pod, attempts: ParseBurst(pod.Annotations[v1alpha1.AnnotationBurst])}
	if pod.Policy >= 0 && pod.Policy < len(p.policies) {
		c.policy = p.policies[pod.Policy]
	}

	c.shape = p.snapshot.shape(pod.Pod, p.snapshot.requests(pod), false)
	c.constrained = c.hasConstraints() || p.isRefusedSomewhere(c)
	if c.KeptAtHome == "" && !c.PeersOnly && c.Volumes.HomeOnly() {
		c.KeptAtHome = c.Volumes.String()
	}

	i, known := p.snapshot.byName[pod.Spec.NodeName]
	if known {
		c.node = &p.snapshot.nodes[i]
	}

	switch {
	case known && p.snapshot.nodes[i].peer != Home:
		c.location = atPeer
		c.peer = p.snapshot.nodes[i].peer
	case known:
		c.location = atHome
	case pod.Spec.NodeName != "":
		c.location = onUnknownNode
	case Gated(pod.Pod):
		c.location = gated
	default:
		if c.policy == nil || c.Migrating {
			c.peer = pod.Spec.NodeSelector[v1alpha1.LabelPeer]
		}
		if len(c.attempts) > 0 {
			c.peer = c.attempts[len(c.attempts)-1].Peer
		}
		c.location = sentToPeer
		if c.peer == "" {
			c.location = unscheduled
		}
	}

	return c
}

// compareCandidates orders pods by descending priority, then oldest first.
func compareCandidates(a, b *candidatePod) int {
	return cmp.Or(
		cmp.Compare(priority(b.Pod.Pod), priority(a.Pod.Pod)),
		a.CreationTimestamp.Compare(b.CreationTimestamp.Time),
		strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name), cmp.Compare(a.UID, b.UID))
}

func priority(pod *corev1.Pod) int32 {
	if pod.Spec.Priority == nil {
		return 0
	}
	return *pod.Spec.Priority
}

func (c *candidatePod) isTerminating() bool { return c.DeletionTimestamp != nil }

// isReleased reports whether the pod was released from its ReplicaSet.
func (c *candidatePod) isReleased() bool { return c.Labels[v1alpha1.LabelMoving] != "" }

func (c *candidatePod) owner() types.UID { return controllerUID(c.Pod.Pod) }

// unschedulableCondition returns the PodScheduled condition if the scheduler found no node for the pod, or nil.
func (c *candidatePod) unschedulableCondition() *corev1.PodCondition {
	cond := podstatus.Condition(c.Pod.Pod, corev1.PodScheduled)
	if cond != nil && cond.Status == corev1.ConditionFalse && cond.Reason == corev1.PodReasonUnschedulable {
		return cond
	}
	return nil
}

// requeueAt asks for another call of Decide at a future time. The earliest time wins.
func (p *pass) requeueAt(at time.Time) {
	if at.After(p.in.Now) && (p.out.Next.IsZero() || at.Before(p.out.Next)) {
		p.out.Next = at
	}
}

// decide adds a decision. n is the virtual node that it is about, if any.
func (p *pass) decide(c *candidatePod, action Action, n *node, reason, message string) *Decision {
	d := Decision{Pod: c.Pod.Pod, Action: action, Reason: reason, Message: message}
	if n != nil {
		d.Peer = n.peer
		d.Pool = n.pool
	}
	p.out.Decisions = append(p.out.Decisions, d)
	return &p.out.Decisions[len(p.out.Decisions)-1]
}
