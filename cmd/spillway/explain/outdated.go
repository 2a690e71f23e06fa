package explain

import (
	"fmt"

	"github.com/spillway-dev/spillway/internal/rules/removal"
)

// outdatedPlacement returns a sentence if a new pod would be placed differently from this unbound one, or "".
func (f podFacts) outdatedPlacement() string {
	if f.policies.LostMigration(f.pod) {
		return "The Migration that placed it no longer exists, and the placement of a pod cannot be changed."
	}

	allowed, known := f.namespaceAllowsOffload()
	if (allowed || !known) && f.policies.MissedPolicy(f.pod) {
		return fmt.Sprintf("OffloadPolicy %s was not applied when it was created, so it cannot go to a peer.", f.policies.For(f.pod.Labels).Name)
	}
	return ""
}

func (f podFacts) replaceAdvice() string {
	if why := removal.WhyNotReplaceable(f.pod); why != "" {
		return "Spillway does not replace it, because " + why + ". Create the pod, or its owner, again."
	}
	return "To have its controller create a replacement: " + f.kubectl("delete pod", f.pod.Name)
}
