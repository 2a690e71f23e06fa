package placement

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Defaults for the fields of v1alpha1.Burst.
const (
	defaultAfter           = 10 * time.Second
	defaultAutoscalerWait  = 2 * time.Minute
	defaultStabilization   = 5 * time.Minute
	defaultMaxConcurrent   = 5
	defaultHeadroomPercent = 10
	// headroomWindows is after how many stabilization windows the default headroom no longer holds a pod in a peer.
	headroomWindows = 6
)

// policyState is a policy with its defaults applied and the usage of its pods.
type policyState struct {
	Policy
	after, autoscalerWait, stabilization time.Duration
	maxConcurrent                        int
	failedReturns                        int // consecutive attempts to come home in which pods did not fit
	headroom                             int64
	threshold                            vector   // nil without a threshold
	places                               []*place // by peer, then in the order of borrow.pools
	byNode                               map[*node]*place
	missing                              []string // a refusal for each peer without a place
	state                                State
	homeUsage                            vector // requests of the pods that are at home or unscheduled
	// requests by peer; an unbound pod counts in every peer that it was sent to
	peerUsage  map[string]vector
	pods       []*candidatePod
	refused    map[refusalKey]string // shapes that no peer accepts, with the reason
	waitCount  int                   // pods that no peer accepts
	waitReason string                // why the first of those pods waits
}

// place is a virtual node that a policy allows. The places of one peer share limits and usage.
type place struct {
	node          *node
	peer          int // in Policy.Peers
	limits, usage vector
}

func newPolicyStates(p *pass) []*policyState {
	out := make([]*policyState, 0, len(p.in.Policies))
	for _, policy := range p.in.Policies {
		b := policy.Burst
		r := &policyState{
			Policy: policy, after: durationOrDefault(b.After, defaultAfter),
			autoscalerWait: durationOrDefault(b.AutoscalerWait, defaultAutoscalerWait),
			stabilization:  durationOrDefault(b.ComeHome.Stabilization, defaultStabilization), maxConcurrent: defaultMaxConcurrent,
			headroom: defaultHeadroomPercent, state: State{Peers: map[string]int{}},
			homeUsage: p.snapshot.resources.toVector(nil), peerUsage: map[string]vector{},
			byNode: map[*node]*place{}, refused: map[refusalKey]string{},
		}

		if b.ComeHome.MaxConcurrent != nil {
			r.maxConcurrent = int(*b.ComeHome.MaxConcurrent)
		}
		if b.ComeHome.HeadroomPercent != nil {
			r.headroom = int64(*b.ComeHome.HeadroomPercent)
		}
		if b.Threshold != nil {
			r.threshold = p.snapshot.resources.limits(b.Threshold.Pods, b.Threshold.Requests)
		}

		r.Burst.Choose = cmp.Or(b.Choose, v1alpha1.BurstInOrder)
		r.addPlaces(p.snapshot)
		out = append(out, r)
	}

	return out
}

func (r *policyState) addPlaces(b *nodeSnapshot) {
	for i, peer := range r.Peers {
		limits := b.resources.limits(peer.MaxPods, peer.MaxRequests)
		usage := b.resources.toVector(nil)
		before := len(r.places)
		r.peerUsage[peer.Name] = usage

		for _, n := range b.peers[peer.Name] {
			if peer.Nodes == nil || slices.Contains(peer.Nodes, n.Name) {
				r.byNode[n] = &place{node: n, peer: i, limits: limits, usage: usage}
				r.places = append(r.places, r.byNode[n])
			}
		}

		if len(r.places) == before {
			r.missing = append(r.missing, peer.Name+" has no virtual node")
		}
	}
}

func durationOrDefault(d *metav1.Duration, fallback time.Duration) time.Duration {
	if d == nil {
		return fallback
	}
	return d.Duration
}

func (r *policyState) key() string { return r.Namespace + "/" + r.Name }

func (r *policyState) returnsOnRequest() bool {
	return r.Burst.ComeHome.When == v1alpha1.ComeHomeOnRequest
}

// account adds a pod to the policy's counts and usage.
func (r *policyState) account(c *candidatePod) {
	r.pods = append(r.pods, c)
	switch c.location {
	case atHome:
		r.state.Home++
	case atPeer, sentToPeer:
		r.state.Peers[c.peer]++
	case unscheduled, gated:
		r.state.Pending++
	}

	switch {
	case c.location == atPeer:
		r.chargePeer(c.peer, c.shape.requests, 1)
	case c.location == sentToPeer:
		for _, peer := range r.Peers {
			if c.countsIn(peer.Name) {
				r.chargePeer(peer.Name, c.shape.requests, 1)
			}
		}
	case (c.location == atHome || c.location == unscheduled) && !c.isTerminating():
		r.homeUsage.add(c.shape.requests, 1)
	}
}

// recordWait counts a pod that no peer accepts.
func (r *policyState) recordWait(why string) {
	r.waitCount++
	if r.waitCount == 1 {
		r.waitReason = why
	}
}

// finalState returns the state with its Waiting message filled in.
func (r *policyState) finalState() State {
	if r.waitCount == 1 {
		r.state.Waiting = r.waitReason
	} else if r.waitCount > 1 {
		r.state.Waiting = fmt.Sprintf("%d pods wait. %s", r.waitCount, r.waitReason)
	}
	return r.state
}

// chargePeer counts requests against the limits of a peer. Peers that the policy no longer lists have no limits.
func (r *policyState) chargePeer(peer string, requests vector, times int64) {
	if sum, limited := r.peerUsage[peer]; limited {
		sum.add(requests, times)
	}
}
