package status

import (
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// policyRow is an OffloadPolicy whose Ready condition is False.
type policyRow struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Reason    string `json:"reason"`
	Message   string `json:"message"`
	Action    string `json:"action"`
}

// addPolicy adds a policy if it is not ready.
func (o *Overview) addPolicy(p *v1alpha1.OffloadPolicy) {
	c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady)
	// addUnreadable reports unreadable policies
	if c == nil || c.Status != metav1.ConditionFalse || v1alpha1.Unreadable(p, "") != "" {
		return
	}
	o.Policies = append(o.Policies, policyRow{p.Namespace, p.Name, c.Reason, c.Message,
		"Correct it: " + o.ref().Kubectl("edit offloadpolicy", p.Name, "-n", p.Namespace)})
}
