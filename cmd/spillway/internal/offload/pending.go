package offload

import (
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxPendingPods is how many pods the text output names.
const maxPendingPods = 10

// PendingPod is a pod that waits for a node without the policy's tolerations, and that Spillway does not replace.
type PendingPod struct {
	Name         string `json:"name"`
	StaysBecause string `json:"staysBecause"`
}

// pendingPods returns the pods that p cannot help. It returns none if the user may not list pods.
func pendingPods(live *state.Live, p *v1alpha1.OffloadPolicy) (pending []PendingPod) {
	pods, _ := live.Pods(p.Namespace)
	set := state.PolicySet(withPolicy{live, p}, p.Namespace)
	for _, pod := range pods {
		if pod.DeletionTimestamp != nil || !set.MissedPolicy(pod) || set.For(pod.Labels).Name != p.Name {
			continue
		}
		if why := removal.WhyNotOffloadedLater(pod); why != "" {
			pending = append(pending, PendingPod{Name: pod.Name, StaysBecause: why})
		}
	}
	return pending
}

func (r *runner) printPendingPods() {
	pods := r.result.PendingPods
	if len(pods) == 0 {
		return
	}

	r.steps.Headline("Spillway does not replace these Pending pods. To apply the policy, create them again:")
	for _, pod := range pods[:min(len(pods), maxPendingPods)] {
		r.steps.Note("pod/%s: %s", pod.Name, pod.StaysBecause)
	}

	if len(pods) > maxPendingPods {
		r.steps.Note("and %d more, which -o json lists", len(pods)-maxPendingPods)
	}
}
