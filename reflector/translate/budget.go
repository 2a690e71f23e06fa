package translate

import (
	policyv1 "k8s.io/api/policy/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// Budget returns the twin of a PodDisruptionBudget, which keeps minAvailable of the selected twins running in the peer.
// The budget is an absolute number because twins have no controller whose scale Kubernetes could read. Unready pods
// never block an eviction. It returns nil if minAvailable is not positive, or if the selector is nil or uses labels
// that are not reflected.
func Budget(local *policyv1.PodDisruptionBudget, minAvailable int32, env Env) *policyv1.PodDisruptionBudget {
	if minAvailable <= 0 || local.Spec.Selector == nil || !isReflectedSelector(local.Spec.Selector) {
		return nil
	}
	return &policyv1.PodDisruptionBudget{
		ObjectMeta: twinMeta(&local.ObjectMeta, env),
		Spec: policyv1.PodDisruptionBudgetSpec{
			MinAvailable: new(intstr.FromInt32(minAvailable)), Selector: local.Spec.Selector.DeepCopy(),
			UnhealthyPodEvictionPolicy: new(policyv1.AlwaysAllow),
		},
	}
}

// BudgetEqual reports whether have already matches want, a result of Budget.
func BudgetEqual(want, have *policyv1.PodDisruptionBudget) bool {
	return sameMeta(&want.ObjectMeta, &have.ObjectMeta) && apiequality.Semantic.DeepEqual(want.Spec, have.Spec)
}
