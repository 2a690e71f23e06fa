package doctor

import (
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkAccess fails if there is not meant to be a path: a tenant is revoked, or has not joined. The later checks would
// blame the tunnel for it. A consumer that is joining through the tunnel passes, because that tunnel has to work.
func checkAccess(snap snapshot) finding {
	for _, s := range snap.clusters {
		p := s.peering
		switch {
		case p == nil:
		case p.Spec.IsRevoked():
			return failed("To restore it: "+s.ref().Spillway("revoke", p.Name, "--undo"),
				"%s has revoked the access of %s, so there is no path to check", s.context, p.Name)
		case p.Spec.Borrow == nil && peerings.AwaitsJoin(p) && peerings.RemoteNetwork(p) == nil:
			return failed(peerings.AdviseNotJoined(s.ref(), p), "%s: %s has not joined, so there is no path to check yet", s.context, p.Name)
		}
	}

	for _, s := range snap.clusters {
		if s.peering == nil {
			continue
		}
		c := peerings.Condition(s.peering, v1alpha1.ConditionAuthenticated)
		denied := c != nil && (c.Reason == v1alpha1.ReasonRevoked || c.Reason == v1alpha1.ReasonInvitationRefused)
		joiningWithoutNetwork := c != nil && c.Reason == v1alpha1.ReasonJoining && peerings.RemoteNetwork(s.peering) == nil
		if denied || joiningWithoutNetwork {
			return failed(peerings.Advise(s.ref(), s.peering, *c), "%s has no access to %s: %s", s.context, s.peering.Name, c.Message)
		}
	}

	return finding{outcome: hopOK}
}
