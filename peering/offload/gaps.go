package offload

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// gapRefusal returns why a pod on a virtual node gets no twin because of a network policy, or "". It catches the pods
// that the webhook has missed. A pod that has started keeps its place and its objects.
func gapRefusal(set policy.Set, pod *corev1.Pod, peer string) string {
	if pod.Status.Phase != corev1.PodPending || pod.Status.StartTime != nil {
		return ""
	}
	return set.GapRefusal(pod, peer)
}

// setGapCondition updates the NetworkPoliciesKept condition of a policy.
func setGapCondition(status *v1alpha1.OffloadPolicyStatus, gap cnipolicy.Gap) {
	if len(gap.Policies) == 0 {
		meta.RemoveStatusCondition(&status.Conditions, v1alpha1.ConditionNetworkPoliciesKept)
		return
	}

	c := metav1.Condition{Type: v1alpha1.ConditionNetworkPoliciesKept, Status: metav1.ConditionFalse,
		Reason: v1alpha1.ReasonGapAccepted, Message: gap.Describe("a pod"), ObservedGeneration: status.ObservedGeneration}
	if gap.Blocks() {
		c.Reason = v1alpha1.ReasonGapNotAccepted
		c.Message = gap.Describe("a new pod stays out of the peer if it")
	}
	meta.SetStatusCondition(&status.Conditions, c)
}
