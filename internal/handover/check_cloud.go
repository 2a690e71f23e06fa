package handover

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	podresource "k8s.io/component-helpers/resource"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func (c *checker) checkConflicts() {
	if up := meta.FindStatusCondition(c.Home.Peering.Status.Conditions, v1alpha1.ConditionTunnelUp); up != nil && up.Status != metav1.ConditionTrue {
		c.refuse(CausePeering, "", "Run spillway status.", "the tunnel is not up: %s", up.Message)
	}

	const remedy = "A handover needs that namespace for itself: find out who owns the object, and agree on moving it to another one."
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
			c.refuse(CauseConflict, "", "Agree with their owner on moving them to another namespace.", "pods run in the cloud's namespace %s", c.Namespace)
		}
	}

	for _, s := range c.services() {
		if have := c.Cloud.Find(s); have != nil && (!isMirror(have) || have.GetLabels()[v1alpha1.LabelHandoverLink] != c.Cloud.Peering.Name) {
			c.refuse(CauseConflict, NameOf(s), remedy, "the cloud's namespace %s already has %s", c.Namespace, NameOf(s))
		}
	}

	for _, o := range c.originals(&corev1.Secret{}, &corev1.ConfigMap{}) {
		if have := c.Cloud.Find(o); have != nil && c.hasOtherData(have) {
			c.warn("%s exists in the cloud with other data, and stays unchanged", NameOf(o))
		}
	}
}

// checkNativePods refuses a workload whose native pods would lack a disk, a node or capacity.
func (c *checker) checkNativePods() {
	for _, w := range c.record.Workloads {
		refused := slices.ContainsFunc(c.verdict.Refusals, func(r Refusal) bool {
			return r.Subject == w.String() && (r.Cause == CauseTemplate || r.Cause == CauseConflict)
		})
		if refused {
			continue
		}

		c.refuseWith(CauseTemplate, w, c.checkMounts(w, c.nativeOf(w), c.workload(Home, w)))
		switch s := c.checkStart(w); {
		case s != nil:
			c.refuseWith(CauseTemplate, w, s)
		case w.Kind == v1alpha1.WorkloadStatefulSet || w.StopsFirst != "":
			c.checkCapacityInsteadOfTwins(w)
		case w.Kind == v1alpha1.WorkloadDeployment:
			c.checkCapacityBesideTwins(w)
		}
	}
}

// refuseWith records a Stop as a refusal. s may be nil.
func (c *checker) refuseWith(cause Cause, w Workload, s *Step) {
	if s != nil {
		c.refuse(cause, w.String(), s.Remedy, "%s", s.Message)
	}
}

// checkCapacityInsteadOfTwins refuses a workload that stops first, if the cloud is too full for it and cannot grow.
func (c *checker) checkCapacityInsteadOfTwins(w Workload) {
	requirements := fit.RequirementsOf(c.newPod(Cloud, w))
	if slices.ContainsFunc(c.poolNodes(), func(node *corev1.Node) bool { return requirements.Check(node).Cause == fit.None }) {
		return
	}

	if capacity := c.capacityFor(w, c.twins(w)); capacity < int64(w.Replicas) {
		s := stop("Add nodes to the cloud.", "the cloud has capacity for %d of the %d pods of %s, which stop first", capacity, w.Replicas, w)
		c.refuseWith(CauseCapacity, w, c.unlessSkipped(Scheduling, s))
	}
}

// checkCapacityBesideTwins refuses a Deployment whose native pods would preempt twins, such as its own, to run beside them.
func (c *checker) checkCapacityBesideTwins(w Workload) {
	capacity := c.capacityFor(w, nil)
	if capacity >= int64(w.Replicas) {
		return
	}

	preemptible := slices.ContainsFunc(List[corev1.Pod](c.Cloud.Objects, metav1.NamespaceAll), func(pod *corev1.Pod) bool {
		return !podstatus.IsTerminal(pod) && pod.Labels[v1alpha1.LabelOrigin] != "" && ptr.Deref(pod.Spec.Priority, 0) < 0
	})
	if !preemptible {
		c.warn("the cloud has capacity for %d of the %d pods of %s: it stays at home until nodes are added", capacity, w.Replicas, w)
		return
	}

	s := stop("Add nodes to the cloud.", "the cloud has capacity for %d of the %d pods of %s, so native pods would preempt twins", capacity, w.Replicas, w)
	c.refuseWith(CauseCapacity, w, c.unlessSkipped(Scheduling, s))
}

// capacityFor returns how many native pods of a workload fit on the nodes of the cloud, once the pods in gone have
// freed their requests.
func (c *checker) capacityFor(w Workload, gone []*corev1.Pod) int64 {
	used := map[string][]corev1.ResourceList{}
	for _, pod := range List[corev1.Pod](c.Cloud.Objects, metav1.NamespaceAll) {
		if !podstatus.IsTerminal(pod) && !slices.Contains(gone, pod) {
			used[pod.Spec.NodeName] = append(used[pod.Spec.NodeName], podresource.PodRequests(pod, podresource.PodResourcesOptions{}))
		}
	}

	pod := c.newPod(Cloud, w)
	var capacity int64
	for _, node := range List[corev1.Node](c.Cloud.Objects, "") {
		capacity += replicasThatFit(pod, node, used[node.Name])
	}
	return capacity
}

// replicasThatFit returns how many replicas of a pod fit on a node. used has the requests of the pods that are already
// there.
func replicasThatFit(pod *corev1.Pod, node *corev1.Node, used []corev1.ResourceList) int64 {
	if fit.RequirementsOf(pod).Check(node).Cause != fit.None || node.Spec.Unschedulable || node.Labels[v1alpha1.LabelPeer] != "" {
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
