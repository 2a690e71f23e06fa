package v1alpha1

// UnenforcedPolicies specifies what happens to a new pod with a network policy that a peer does not enforce.
type UnenforcedPolicies string

// Values of UnenforcedPolicies.
const (
	UnenforcedKeepAtHome UnenforcedPolicies = "KeepAtHome"
	UnenforcedWarn       UnenforcedPolicies = "Warn"
)

// AllPolicies in spec.borrow.acceptUnenforcedPolicies matches every policy.
const AllPolicies = "*"

// UnenforcedPoliciesOf returns the value for status.unenforcedPolicies. A Peering that borrowed before that field
// existed only warns.
func UnenforcedPoliciesOf(p *Peering) UnenforcedPolicies {
	switch {
	case p.Status.UnenforcedPolicies != "":
		return p.Status.UnenforcedPolicies
	case len(p.Status.Nodes) > 0 || p.Status.OpenServices != "":
		return UnenforcedWarn
	}
	return UnenforcedKeepAtHome
}

// AcceptedPoliciesOf returns the effective value of spec.borrow.acceptUnenforcedPolicies.
func AcceptedPoliciesOf(p *Peering) []string {
	if p.Spec.Borrow != nil && p.Spec.Borrow.AcceptUnenforcedPolicies != nil {
		return p.Spec.Borrow.AcceptUnenforcedPolicies
	}
	if UnenforcedPoliciesOf(p) == UnenforcedWarn {
		return []string{AllPolicies}
	}
	return nil
}
