package handover

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	podresource "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// namespaceQuotaObstacle returns a ResourceQuota of the namespace in one cluster that cannot take the pods still to come.
func (p *planner) namespaceQuotaObstacle(side Side) obstacle {
	needed := corev1.ResourceList{}
	for _, w := range p.record.Workloads {
		addUsage(needed, p.newPod(side, w), missingPods(w, p.pods(side, w)))
	}

	if cause := exceededQuota(p.cluster(side).Objects, p.Namespace, needed); cause != "" {
		return obstacle{cause, "Raise the quota " + locative(side) + "."}
	}
	return obstacle{}
}

// tenantQuotaObstacle returns a ResourceQuota of the tenant namespace that cannot take the twins still to come.
func (p *planner) tenantQuotaObstacle() obstacle {
	namespace := TenantNamespace(p.Cloud.Peering, p.Namespace)
	if namespace == "" {
		return obstacle{}
	}

	needed := corev1.ResourceList{}
	for _, w := range p.record.Workloads {
		if p.needsTwins(w) {
			addUsage(needed, p.newPod(Home, w), missingPods(w, p.twins(w)))
		}
	}

	if cause := exceededQuota(p.Cloud.Objects, namespace, needed); cause != "" {
		return obstacle{cause, "Raise spec.share of the Peering " + p.Cloud.Peering.Name + " in the cloud."}
	}
	return obstacle{}
}

// twins returns the twins of a workload's pods.
func (p *planner) twins(w Workload) []*corev1.Pod {
	namespace := TenantNamespace(p.Cloud.Peering, p.Namespace)
	if namespace == "" {
		return nil
	}

	names := map[string]bool{}
	for _, pod := range p.pods(Home, w) {
		names[pod.Name] = true
	}
	return slices.DeleteFunc(List[corev1.Pod](p.Cloud.Objects, namespace), func(twin *corev1.Pod) bool {
		return !names[translate.OriginName(twin)] || podstatus.IsTerminal(twin)
	})
}

// missingPods returns how many pods a workload needs besides those that exist. A CronJob's pods can wait for quota.
func missingPods(w Workload, existing []*corev1.Pod) int64 {
	if w.Kind == v1alpha1.WorkloadCronJob {
		return 0
	}
	return max(0, int64(w.Replicas)-int64(len(existing)))
}

// exceededQuota describes the first quota of a namespace that new pods would exceed, or returns "". It counts the pods
// that exist, because the status of a quota lags behind them. Quotas with scopes are not evaluated.
func exceededQuota(objects *Objects, namespace string, needed corev1.ResourceList) string {
	total := needed.DeepCopy()
	for _, pod := range List[corev1.Pod](objects, namespace) {
		if !podstatus.IsTerminal(pod) {
			addUsage(total, pod, 1)
		}
	}

	for _, quota := range List[corev1.ResourceQuota](objects, namespace) {
		if len(quota.Spec.Scopes) > 0 || quota.Spec.ScopeSelector != nil {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(quota.Spec.Hard)) {
			hard := quota.Spec.Hard[name]
			added := needed[name]
			if sum := total[name]; !added.IsZero() && sum.Cmp(hard) > 0 {
				return fmt.Sprintf("the ResourceQuota %s/%s limits %s to %s, and the pods need %s", namespace, quota.Name, name, &hard, &sum)
			}
		}
	}
	return ""
}

// addUsage adds what a ResourceQuota charges for some replicas of a pod.
func addUsage(usage corev1.ResourceList, pod *corev1.Pod, replicas int64) {
	add := func(amount resource.Quantity, names ...corev1.ResourceName) {
		amount = amount.DeepCopy()
		amount.Mul(replicas)
		for _, name := range names {
			sum := usage[name]
			sum.Add(amount)
			usage[name] = sum
		}
	}

	add(*resource.NewQuantity(1, resource.DecimalSI), corev1.ResourcePods, "count/pods")
	for name, amount := range podresource.PodRequests(pod, podresource.PodResourcesOptions{}) {
		add(amount, name, corev1.DefaultResourceRequestsPrefix+name)
	}
	for name, amount := range podresource.PodLimits(pod, podresource.PodResourcesOptions{}) {
		add(amount, "limits."+name)
	}
}
