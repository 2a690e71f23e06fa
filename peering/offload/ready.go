package offload

import (
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// providerNames returns the sorted names of the peers that this cluster borrows from, or nil until the cache has
// synced.
func (u *unreadableReporter) providerNames() []string {
	if !u.peerings.HasSynced() {
		return nil
	}

	names := []string{}
	for _, p := range u.peerings.List() {
		if p.Spec.Borrow != nil && p.DeletionTimestamp == nil {
			names = append(names, p.Name)
		}
	}

	slices.Sort(names)
	return names
}

// readyCondition returns the Ready condition of a policy, given its Fits condition. peers are the existing peers, or
// nil if they are not known yet. Violating pods make the policy unready only if it evicts them.
func readyCondition(p *v1alpha1.OffloadPolicy, fits metav1.Condition, peers []string) metav1.Condition {
	c := metav1.Condition{
		Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonPolicyFollowed,
		ObservedGeneration: p.Generation,
		Message:            "this policy is applied to new pods", LastTransitionTime: fits.LastTransitionTime,
	}

	unknown := unknownPeers(p, peers)
	switch {
	case fits.Reason == v1alpha1.ReasonSelectorInvalid, fits.Status != metav1.ConditionTrue && p.Spec.Misfits == v1alpha1.MisfitsEvict:
		c.Status = metav1.ConditionFalse
		c.Reason = fits.Reason
		c.Message = fits.Message
	case len(unknown) > 0:
		known := "this cluster borrows from no peer yet"
		if len(peers) > 0 {
			known = "known peers: " + strings.Join(peers, ", ")
		}

		noun := "peer"
		if len(unknown) > 1 {
			noun = "peers"
		}

		c.Status = metav1.ConditionFalse
		c.Reason = v1alpha1.ReasonPeerUnknown
		c.Message = fmt.Sprintf("unknown %s %s; %s", noun, strings.Join(unknown, ", "), known)
	}

	return c
}

// unknownPeers returns the quoted names of the peers that a policy refers to but that do not exist.
func unknownPeers(p *v1alpha1.OffloadPolicy, peers []string) []string {
	var out []string
	for _, c := range p.Spec.Peers {
		if name := fmt.Sprintf("%q", c.Name); c.Name != "" && peers != nil && !slices.Contains(peers, c.Name) &&
			!slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	return out
}
