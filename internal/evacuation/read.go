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

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/state"
)

// ReadDeparture returns the Departure of pods, with their workloads and the other pods of their namespaces, as far as
// those may be read. The caller checks live.Err.
func ReadDeparture(live *state.Live, client kubernetes.Interface, pods []*corev1.Pod, now time.Time) removal.Departure {
	leaving := sets.New[types.UID]()
	namespaces := sets.New[string]()
	for _, pod := range pods {
		leaving.Insert(pod.UID)
		if pod.DeletionTimestamp == nil && metav1.GetControllerOfNoCopy(pod) != nil {
			namespaces.Insert(pod.Namespace)
		}
	}

	d := removal.Departure{Pods: slices.Clone(pods), Workloads: map[types.UID]removal.Workload{}, Now: now}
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

func readWorkloads(live *state.Live, client kubernetes.Interface, namespace string, into map[types.UID]removal.Workload) {
	apps := client.AppsV1()
	all := metav1.ListOptions{}
	statefulSets, _ := state.List[appsv1.StatefulSet](live, "StatefulSets", namespace, apps.StatefulSets(namespace).List, all)
	deployments, _ := state.List[appsv1.Deployment](live, "Deployments", namespace, apps.Deployments(namespace).List, all)
	replicaSets, _ := state.List[appsv1.ReplicaSet](live, "ReplicaSets", namespace, apps.ReplicaSets(namespace).List, all)

	for _, set := range statefulSets {
		into[set.UID] = removal.Workload{Replicas: int(ptr.Deref(set.Spec.Replicas, 1)), StopsFirst: true,
			MinReady: time.Duration(set.Spec.MinReadySeconds) * time.Second}
	}

	for _, set := range replicaSets {
		var strategy appsv1.DeploymentStrategy
		if i := slices.IndexFunc(deployments, func(d *appsv1.Deployment) bool { return metav1.IsControlledBy(set, d) }); i >= 0 {
			strategy = deployments[i].Spec.Strategy
		}
		into[set.UID] = workloadOf(set, strategy)
	}
}

func workloadOf(set *appsv1.ReplicaSet, strategy appsv1.DeploymentStrategy) removal.Workload {
	w := removal.Workload{Replicas: int(ptr.Deref(set.Spec.Replicas, 1)), StopsFirst: strategy.Type == appsv1.RecreateDeploymentStrategyType,
		MinReady: time.Duration(set.Spec.MinReadySeconds) * time.Second}
	if rolling := strategy.RollingUpdate; rolling != nil {
		// The API server has validated the value.
		w.MaxUnavailable, _ = intstr.GetScaledValueFromIntOrPercent(rolling.MaxUnavailable, w.Replicas, false)
	}
	return w
}
