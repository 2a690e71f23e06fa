package handover

import (
	"slices"

	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	podresource "k8s.io/component-helpers/resource"
	scheduling "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func (c *checker) checkConflicts() {
	if up := meta.FindStatusCondition(c.Home.Peering.Status.Conditions, v1alpha1.ConditionTunnelUp); up != nil && up.Status != metav1.ConditionTrue {
		c.refuse(CausePeering, "", "Run spillway status.", "the tunnel is not up: %s", up.Message)
	}
	const remedy = "Delete it there. Apply the manifests to the cloud only after spillway handover finish."
	switch ns := Get[corev1.Namespace](c.Cloud.Objects, "", c.Namespace); {
	case ns == nil:
		return
	case ns.Labels[v1alpha1.LabelTenant] != "" || ns.DeletionTimestamp != nil:
		c.refuse(CauseConflict, "", "Wait until it is gone.", "namespace %s of the cloud is terminating, or belongs to a tenant", c.Namespace)
		return
	}
	for _, o := range c.Cloud.list(c.Namespace, append(workloadKinds(), &corev1.PersistentVolumeClaim{})...) {
		c.refuse(CauseConflict, NameOf(o), remedy, "the cloud's namespace %s already has %s", c.Namespace, NameOf(o))
	}
	// The copies of NetworkPolicies, quotas and Services would apply to any other pod of the namespace.
	for _, pod := range List[corev1.Pod](c.Cloud.Objects, c.Namespace) {
		if !podstatus.IsTerminal(pod) && pod.DeletionTimestamp == nil {
			c.refuse(CauseConflict, "", "Move them to another namespace.", "pods run in the cloud's namespace %s", c.Namespace)
		}
	}
	for _, s := range c.services() {
		if have := c.Cloud.Find(s); have != nil && have.GetLabels()[v1alpha1.LabelHandoverLink] != c.Cloud.Peering.Name {
			c.refuse(CauseConflict, NameOf(s), remedy, "the cloud's namespace %s already has %s", c.Namespace, NameOf(s))
		}
	}
	for _, o := range c.originals(&corev1.Secret{}, &corev1.ConfigMap{}) {
		if have := c.Cloud.Find(o); have != nil && c.hasOtherData(have) {
			c.warn("%s exists in the cloud with other data, and stays unchanged", NameOf(o))
		}
	}
}

// checkCapacity refuses a Deployment whose native pods would preempt twins, such as its own, to run beside them.
func (c *checker) checkCapacity() {
	used, preemptible := map[string][]corev1.ResourceList{}, false
	for _, pod := range List[corev1.Pod](c.Cloud.Objects, metav1.NamespaceAll) {
		if !podstatus.IsTerminal(pod) {
			used[pod.Spec.NodeName] = append(used[pod.Spec.NodeName], podresource.PodRequests(pod, podresource.PodResourcesOptions{}))
			preemptible = preemptible || pod.Labels[v1alpha1.LabelOrigin] != "" && ptr.Deref(pod.Spec.Priority, 0) < 0
		}
	}
	for _, w := range c.record.Workloads {
		d, ok := c.workload(Home, w).(*appsv1.Deployment)
		if !ok || w.StopsFirst != "" {
			continue
		}
		pod, fit := &corev1.Pod{Spec: TemplateOf(c.copyOf(d)).Spec}, int64(0)
		for _, node := range List[corev1.Node](c.Cloud.Objects, "") {
			fit += replicasThatFit(pod, node, used[node.Name])
		}
		switch {
		case fit >= int64(w.Replicas):
		case preemptible:
			c.refuse(CauseCapacity, w.String(), "Add nodes to the cloud.",
				"the cloud has capacity for %d of the %d pods of %s, so native pods would preempt twins", fit, w.Replicas, w)
		default:
			c.warn("the cloud has capacity for %d of the %d pods of %s: it stays at home until nodes are added", fit, w.Replicas, w)
		}
	}
}

// replicasThatFit returns how many replicas of a pod fit on a node, beside pods with some requests.
func replicasThatFit(pod *corev1.Pod, node *corev1.Node, used []corev1.ResourceList) int64 {
	_, tainted := scheduling.FindMatchingUntoleratedTaint(logr.Discard(), node.Spec.Taints, pod.Spec.Tolerations,
		func(t *corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule }, false)
	if tainted || node.Spec.Unschedulable || node.Labels[v1alpha1.LabelPeer] != "" {
		return 0
	}
	counts := []int64{node.Status.Allocatable.Pods().Value() - int64(len(used))}
	for name, request := range podresource.PodRequests(pod, podresource.PodResourcesOptions{}) {
		free := node.Status.Allocatable[name].DeepCopy()
		for _, other := range used {
			free.Sub(other[name])
		}
		if !request.IsZero() {
			counts = append(counts, free.MilliValue()/request.MilliValue())
		}
	}
	return max(0, slices.Min(counts))
}
