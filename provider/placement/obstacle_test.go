package placement

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func newQuota(name string, resourceName corev1.ResourceName, used, hard string) corev1.ResourceQuota {
	return corev1.ResourceQuota{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.ResourceQuotaStatus{
		Hard: corev1.ResourceList{resourceName: resource.MustParse(hard)},
		Used: corev1.ResourceList{resourceName: resource.MustParse(used)},
	}}
}

func TestObstacle(t *testing.T) {
	budget := func(name string) policyv1.PodDisruptionBudget {
		return policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec: policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{}}}
	}
	pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("500m")},
		Limits:   corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("1Gi")}}}}}}
	scoped := newQuota("best", corev1.ResourcePods, "4", "4")
	scoped.Spec.Scopes = []corev1.ResourceQuotaScope{corev1.ResourceQuotaScopeBestEffort}

	for name, row := range map[string]struct {
		noSurge bool
		budgets []policyv1.PodDisruptionBudget
		quotas  []corev1.ResourceQuota
		want    string
	}{
		"nothing":    {},
		"one budget": {budgets: []policyv1.PodDisruptionBudget{budget("a")}},
		"two budgets": {budgets: []policyv1.PodDisruptionBudget{budget("b"), budget("a")}, noSurge: true,
			want: "the PodDisruptionBudgets a, b all select it, so the Eviction API rejects it: change them so that only one does"},
		"quota full": {quotas: []corev1.ResourceQuota{newQuota("small", corev1.ResourcePods, "4", "4")},
			want: "the ResourceQuota small does not allow a replacement pod (pods: 4 of 4 used): raise it by one pod"},
		"quota full, no surge":  {quotas: []corev1.ResourceQuota{newQuota("small", corev1.ResourcePods, "4", "4")}, noSurge: true},
		"quota allows one more": {quotas: []corev1.ResourceQuota{newQuota("small", corev1.ResourcePods, "3", "4")}},
		"by its requests": {quotas: []corev1.ResourceQuota{newQuota("small", corev1.ResourceRequestsCPU, "1600m", "2")},
			want: "the ResourceQuota small does not allow a replacement pod (requests.cpu: 1600m of 2 used): raise it by one pod"},
		"by its limits": {quotas: []corev1.ResourceQuota{newQuota("small", corev1.ResourceLimitsMemory, "3Gi", "3Gi")},
			want: "the ResourceQuota small does not allow a replacement pod (limits.memory: 3Gi of 3Gi used): raise it by one pod"},
		"quota for other resources": {quotas: []corev1.ResourceQuota{newQuota("small", corev1.ResourceServices, "4", "4")}},
		"scoped quota":              {quotas: []corev1.ResourceQuota{scoped}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Obstacle(pod, !row.noSurge, row.budgets, row.quotas); got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}
