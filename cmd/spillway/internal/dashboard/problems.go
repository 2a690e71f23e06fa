package dashboard

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/status"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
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

// podProblems returns a warning for each workload that has failing pods in a peer.
func podProblems(s *snapshot, inv inventory) (all []status.Problem) {
	var keys []workloadKey
	failing := map[workloadKey][]*corev1.Pod{}
	for _, pod := range inv.offloaded {
		if !isFailing(pod) {
			continue
		}
		key := workloadOf(pod)
		if failing[key] = append(failing[key], pod); len(failing[key]) == 1 {
			keys = append(keys, key)
		}
	}
	for _, key := range keys {
		pod := failing[key][0]
		message := fmt.Sprintf("Pod %s does not run in %s: %s.", pod.Name, inv.peerOf[pod.Spec.NodeName], pod.Status.Reason)
		if count := len(failing[key]); count > 1 {
			message += fmt.Sprintf(" In total, %d pods of this workload fail in peers.", count)
		}
		all = append(all, status.Problem{Severity: status.SeverityWarning,
			Subject: key.kind + " " + key.namespace + "/" + cmp.Or(key.name, pod.Name), Message: message,
			Action: "For details, select it under Workloads, or run `" + s.flags.Spillway("explain", "pod/"+pod.Name, "-n", pod.Namespace) + "`."})
	}
	return all
}

// isFailing reports whether a stripped pod is refused by its peer, or its containers cannot start. Waiting for a node
// is normal while a pool grows.
func isFailing(pod *corev1.Pod) bool {
	switch pod.Status.Reason {
	case "CrashLoopBackOff", "ImagePullBackOff", "ErrImagePull", "InvalidImageName", "CreateContainerConfigError", "CreateContainerError":
		return true
	case v1alpha1.ReasonTwinUnschedulable, "Terminating":
		return false
	}
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == v1alpha1.PodConditionOffloaded && c.Status == corev1.ConditionFalse
	})
}
