package evacuation

import (
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/kubernetes"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/provider/placement"
)

// ReadDeparture returns the Departure of pods, with their workloads and the other pods of their namespaces, as far as
// those may be read. The caller checks live.Err.
func ReadDeparture(live *state.Live, client kubernetes.Interface, pods []*corev1.Pod, now time.Time) placement.Departure {
	leaving := sets.New[types.UID]()
	namespaces := sets.New[string]()
	for _, pod := range pods {
		leaving.Insert(pod.UID)
		if _, _, replaced := placement.ControllerOf(pod); replaced && pod.DeletionTimestamp == nil {
			namespaces.Insert(pod.Namespace)
		}
	}

	d := placement.Departure{Pods: slices.Clone(pods), Workloads: map[types.UID]placement.Workload{}, Now: now}
	for namespace := range namespaces {
		all, known := live.Pods(namespace)
		if !known {
			continue
		}

		// Both groups come from one list, or a pod and its replacement could both count as available.
		d.Pods = slices.DeleteFunc(d.Pods, func(pod *corev1.Pod) bool { return pod.Namespace == namespace })
		for _, pod := range all {
			if leaving.Has(pod.UID) {
				d.Pods = append(d.Pods, pod)
			} else {
				d.Others = append(d.Others, pod)
			}
		}
		readWorkloads(live, client, namespace, d.Workloads)
	}

	return d
}

func readWorkloads(live *state.Live, client kubernetes.Interface, namespace string, into map[types.UID]placement.Workload) {
	apps := client.AppsV1()
	all := metav1.ListOptions{}
	statefulSets, _ := state.List[appsv1.StatefulSet](live, "StatefulSets", namespace, apps.StatefulSets(namespace).List, all)
	deployments, _ := state.List[appsv1.Deployment](live, "Deployments", namespace, apps.Deployments(namespace).List, all)
	replicaSets, _ := state.List[appsv1.ReplicaSet](live, "ReplicaSets", namespace, apps.ReplicaSets(namespace).List, all)
	quotas, _ := state.List[corev1.ResourceQuota](live, "ResourceQuotas", namespace, client.CoreV1().ResourceQuotas(namespace).List, all)

	for _, set := range statefulSets {
		into[set.UID] = placement.Workload{Kind: "StatefulSet", Replicas: ptr.Deref(set.Spec.Replicas, 1),
			MinReady: time.Duration(set.Spec.MinReadySeconds) * time.Second}
	}

	for _, set := range replicaSets {
		var strategy appsv1.DeploymentStrategy
		if i := slices.IndexFunc(deployments, func(d *appsv1.Deployment) bool { return metav1.IsControlledBy(set, d) }); i >= 0 {
			strategy = deployments[i].Spec.Strategy
		}
		into[set.UID] = workloadOf(set, strategy, state.Values(quotas))
	}
}

// workloadOf treats each ReplicaSet of a Deployment as a workload, so that a paused rollout holds no departure.
// strategy is zero without a Deployment.
func workloadOf(set *appsv1.ReplicaSet, strategy appsv1.DeploymentStrategy, quotas []corev1.ResourceQuota) placement.Workload {
	w := placement.Workload{
		Kind: "Deployment", Replicas: ptr.Deref(set.Spec.Replicas, 1), NoSurge: strategy.RollingUpdate == nil,
		MinReady: time.Duration(set.Spec.MinReadySeconds) * time.Second,
	}
	if strategy == (appsv1.DeploymentStrategy{}) {
		w.Kind = "ReplicaSet"
	}

	for _, c := range set.Status.Conditions {
		if c.Type == appsv1.ReplicaSetReplicaFailure && c.Status == corev1.ConditionTrue {
			w.Refused = c.Message
		}
	}

	shortfall := placement.QuotaShortfall(quotas, &set.Spec.Template.Spec)
	if w.NoSurge || shortfall == "" {
		return w
	}

	// As in a rollout, maxUnavailable lets a pod free the quota for its replacement. The API server has validated it.
	if spare, _ := intstr.GetScaledValueFromIntOrPercent(strategy.RollingUpdate.MaxUnavailable, int(w.Replicas), false); spare > 0 {
		w.NoSurge = true
	} else {
		w.Refused = shortfall
	}
	return w
}
