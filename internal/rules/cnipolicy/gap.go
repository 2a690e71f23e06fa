package cnipolicy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxNamed limits the policies in one message.
const maxNamed = 10

// Gap is the policies that a pod would lose in a peer. The zero value is no gap.
type Gap struct {
	Peer     string
	Policies []Policy
	// Accepted are the entries of spec.borrow.acceptUnenforcedPolicies.
	Accepted []string
}

func (g Gap) accepts(p Policy) bool {
	kind, _, _ := strings.Cut(p.ID, "/")
	return slices.ContainsFunc(g.Accepted, func(entry string) bool { return entry == v1alpha1.AllPolicies || entry == kind || entry == p.ID })
}

func (g Gap) isBlockedBy(p Policy) bool { return p.source != unchecked && !g.accepts(p) }

// Blocks reports whether the gap keeps a new pod out of the peer.
func (g Gap) Blocks() bool { return slices.ContainsFunc(g.Policies, g.isBlockedBy) }

// MayBlock is like Blocks, but also counts the kinds that a command could not list.
func (g Gap) MayBlock() bool {
	return slices.ContainsFunc(g.Policies, func(p Policy) bool { return !g.accepts(p) })
}

// Message continues a sentence whose subject is the pod. If the gap blocks, it names only the policies that cause that.
// It is empty if there is no gap.
func (g Gap) Message() string {
	blocks := g.Blocks()
	var names []string
	for _, p := range g.Policies {
		if !blocks || g.isBlockedBy(p) {
			names = append(names, p.describe())
		}
	}
	if len(names) == 0 {
		return ""
	}

	slices.Sort(names)
	names = slices.Compact(names)
	if more := len(names) - maxNamed; more > 0 {
		names = append(names[:maxNamed], fmt.Sprintf("and %d more", more))
	}
	return fmt.Sprintf("may be selected by network policies that peer %s does not enforce: %s", g.Peer, strings.Join(names, ", "))
}

func (p Policy) describe() string {
	switch p.source {
	case unreadable:
		return p.ID + " (the controller cannot list them: check its ClusterRole)"
	case unchecked:
		return p.ID + " (not checked, because you cannot list them)"
	}
	return p.ID
}

// Advice says what to do about the gap, as a sentence without its period.
func (g Gap) Advice() string {
	switch {
	case g.Blocks():
		return `To run it there without them, a cluster administrator adds their names, or "*", to ` +
			"spec.borrow.acceptUnenforcedPolicies of the Peering " + g.Peer
	case g.MayBlock():
		return "To check them, ask a cluster administrator to run this command"
	}
	return "To protect it there, write the rules as a Kubernetes NetworkPolicy"
}

// Describe returns Message and Advice for a subject such as "deployment/web", or "" if there is no gap.
func (g Gap) Describe(subject string) string {
	if len(g.Policies) == 0 {
		return ""
	}
	return fmt.Sprintf("%s %s. %s", subject, g.Message(), g.Advice())
}
