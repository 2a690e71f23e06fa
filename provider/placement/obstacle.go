package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	resourcehelpers "k8s.io/component-helpers/resource"
)

// Obstacle explains why a pod's move could not finish and therefore must not start, or returns "". Either the Eviction
// API would always reject it, or, with surge, a quota would reject the replacement. budgets and quotas are those of the
// pod's namespace.
func Obstacle(pod *corev1.Pod, surge bool, budgets []policyv1.PodDisruptionBudget, quotas []corev1.ResourceQuota) string {
	if found := MatchingPDBs(budgets, pod.Labels); len(found) > 1 {
		return fmt.Sprintf("the PodDisruptionBudgets %s all select it, so the Eviction API rejects it: change them so that only one does",
			strings.Join(found, ", "))
	}
	if surge {
		return QuotaShortfall(quotas, &pod.Spec)
	}
	return ""
}

// MatchingPDBs returns the sorted names of the PodDisruptionBudgets that select pods with the given labels.
func MatchingPDBs(budgets []policyv1.PodDisruptionBudget, podLabels map[string]string) []string {
	var names []string
	for i := range budgets {
		selector, err := metav1.LabelSelectorAsSelector(budgets[i].Spec.Selector)
		if err == nil && selector.Matches(labels.Set(podLabels)) {
			names = append(names, budgets[i].Name)
		}
	}
	slices.Sort(names)
	return names
}

// QuotaShortfall explains which quota would reject one more pod with the given spec, or returns "". It ignores quotas
// with scopes, which apply to some pods only.
func QuotaShortfall(quotas []corev1.ResourceQuota, spec *corev1.PodSpec) string {
	usage := quotaUsage(spec)
	quotas = slices.Clone(quotas)
	slices.SortFunc(quotas, func(a, b corev1.ResourceQuota) int { return cmp.Compare(a.Name, b.Name) })
	for i := range quotas {
		q := &quotas[i]
		if len(q.Spec.Scopes) > 0 || q.Spec.ScopeSelector != nil {
			continue
		}

		for _, name := range slices.Sorted(maps.Keys(q.Status.Hard)) {
			need := usage[name]
			if need.IsZero() {
				continue
			}

			used := q.Status.Used[name].DeepCopy()
			hard := q.Status.Hard[name]
			used.Add(need)
			if used.Cmp(hard) > 0 {
				current := q.Status.Used[name]
				return fmt.Sprintf("the ResourceQuota %s does not allow a replacement pod (%s: %s of %s used): raise it by one pod",
					q.Name, name, current.String(), hard.String())
			}
		}
	}

	return ""
}

// quotaUsage returns what a pod is charged, keyed by the resource names of ResourceQuotas.
func quotaUsage(spec *corev1.PodSpec) corev1.ResourceList {
	pod := &corev1.Pod{Spec: *spec}
	one := resource.NewQuantity(1, resource.DecimalSI)
	usage := corev1.ResourceList{corev1.ResourcePods: *one, "count/pods": *one}
	for name, quantity := range resourcehelpers.PodRequests(pod, resourcehelpers.PodResourcesOptions{}) {
		usage[corev1.DefaultResourceRequestsPrefix+name] = quantity
		switch name {
		case corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceEphemeralStorage:
			usage[name] = quantity
		}
	}

	for name, quantity := range resourcehelpers.PodLimits(pod, resourcehelpers.PodResourcesOptions{}) {
		usage["limits."+name] = quantity
	}
	return usage
}
