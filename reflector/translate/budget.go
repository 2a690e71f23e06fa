package translate

import (
	"slices"

	policyv1 "k8s.io/api/policy/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Budget returns the twin of a PodDisruptionBudget, which keeps minAvailable of the selected twins running in the peer.
// The budget is an absolute number because twins have no controller whose scale Kubernetes could read. Unready pods
// never block an eviction, nor do those outside Terms.BudgetPools or with v1alpha1.LabelHoldExpired. It returns nil if
// minAvailable is not positive, or if the selector is nil or uses labels that are not reflected.
func Budget(local *policyv1.PodDisruptionBudget, minAvailable int32, env Env) *policyv1.PodDisruptionBudget {
	if minAvailable <= 0 || local.Spec.Selector == nil || !isReflectedSelector(local.Spec.Selector) {
		return nil
	}

	selector := local.Spec.Selector.DeepCopy()
	selector.MatchExpressions = append(selector.MatchExpressions,
		metav1.LabelSelectorRequirement{Key: v1alpha1.LabelHoldExpired, Operator: metav1.LabelSelectorOpDoesNotExist})
	if pools := env.Terms.BudgetPools; len(pools) > 0 {
		selector.MatchExpressions = append(selector.MatchExpressions,
			metav1.LabelSelectorRequirement{Key: v1alpha1.LabelPool, Operator: metav1.LabelSelectorOpIn, Values: slices.Clone(pools)})
	}

	return &policyv1.PodDisruptionBudget{
		ObjectMeta: twinMeta(&local.ObjectMeta, env),
		Spec: policyv1.PodDisruptionBudgetSpec{
			MinAvailable: new(intstr.FromInt32(minAvailable)), Selector: selector,
			UnhealthyPodEvictionPolicy: new(policyv1.AlwaysAllow),
		},
	}
}

// BudgetEqual reports whether have already matches want, a result of Budget.
func BudgetEqual(want, have *policyv1.PodDisruptionBudget) bool {
	return sameMeta(&want.ObjectMeta, &have.ObjectMeta) && apiequality.Semantic.DeepEqual(want.Spec, have.Spec)
}
