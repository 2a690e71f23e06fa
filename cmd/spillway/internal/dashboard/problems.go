package dashboard

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/status"
)

const maxProblems = 100

// accessProblems reports what keeps the dashboard from showing the whole cluster.
func accessProblems(s *snapshot, inv inventory) (all []status.Problem) {
	warn := func(action, format string, args ...any) {
		all = append(all, status.Problem{Severity: status.SeverityWarning, Subject: "Permissions", Message: fmt.Sprintf(format, args...), Action: action})
	}
	const nameNamespaces = "Name your namespaces with --namespace."
	if s.availability[resourcePeerings] == notServed {
		all = append(all, status.Problem{Severity: status.SeverityError, Subject: "Spillway in " + s.context,
			Message: "Spillway is not installed in this cluster.", Action: "Install it: " + s.flags.WithContext(s.context).Spillway("install")})
	}
	if len(s.forbiddenNamespaces) > 0 {
		warn("Ask an administrator for this permission, or name other namespaces with --namespace.",
			"You may not list and watch pods in namespace %s.", console.JoinNames(s.forbiddenNamespaces, 10))
	}

	if s.scope.truncated {
		warn(nameNamespaces, "Some of your namespaces may be missing: the dashboard checks the first %d, and shows at most %d.",
			maxReviewedNamespaces, maxNamespaces)
	}
	if count := inv.countUnclassified(); count > 0 && !s.has(resourceNodes) {
		warn("To be certain, ask an administrator for permission to list and watch nodes.",
			"The count at home includes %s that may run in a peer whose virtual node has a custom name.", console.Plural(count, "pod"))
	}
	return all
}

// sortProblems puts errors first, and applies maxProblems.
func sortProblems(all []status.Problem, ref cluster.KubeconfigRef) []status.Problem {
	slices.SortStableFunc(all, func(a, b status.Problem) int { return cmp.Compare(a.Severity, b.Severity) })
	if more := len(all) - maxProblems; more > 0 {
		all = append(all[:maxProblems], status.Problem{Severity: all[maxProblems].Severity, Subject: "Dashboard",
			Message: "Not shown: " + console.Plural(more, "more problem") + ".", Action: "For details: " + ref.Spillway("status")})
	}
	return all
}
