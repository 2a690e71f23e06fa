package tenant

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	podresource "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Tenants write most of what the provider watches, and can make any of it large. The caches keep only the fields that
// are read.

const (
	// pageSize is how many of a tenant's objects are listed at a time.
	pageSize = 50
	// maxRequestLength is longer than any valid value in a request for a namespace.
	maxRequestLength = 128
	// maxResourceNames is more than any node has.
	maxResourceNames = 64
)

// trimmedMeta returns the identifying fields of meta, and the named labels.
func trimmedMeta(meta *metav1.ObjectMeta, labels ...string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Name: meta.Name, Namespace: meta.Namespace, UID: meta.UID, ResourceVersion: meta.ResourceVersion,
		Labels: onlyKeys(meta.Labels, labels...),
	}
}

// onlyKeys returns the entries with the given keys, or nil if there are none.
func onlyKeys[K comparable, V any](m map[K]V, keys ...K) (out map[K]V) {
	for _, key := range keys {
		if value, ok := m[key]; ok {
			if out == nil {
				out = map[K]V{}
			}
			out[key] = value
		}
	}
	return out
}

// isRequestsConfigMap reports whether cm is one of the ConfigMaps that a consumer writes in its identity namespace.
func isRequestsConfigMap(cm *corev1.ConfigMap) bool {
	return strings.HasPrefix(cm.Namespace, Tenant{}.Namespace()) &&
		slices.Contains([]string{
			v1alpha1.RequestsConfigMap, v1alpha1.NetworkConfigMap, v1alpha1.InvitationConfigMap, v1alpha1.RotationConfigMap,
		}, cm.Name)
}

// trimRequests keeps the valid data of a tenant's namespace requests and network, and no data of other ConfigMaps.
func trimRequests(cm *corev1.ConfigMap) {
	out := corev1.ConfigMap{ObjectMeta: trimmedMeta(&cm.ObjectMeta, v1alpha1.LabelTenant)}
	switch {
	case !isRequestsConfigMap(cm):
	case cm.Name == v1alpha1.NetworkConfigMap:
		out.Data = onlyKeys(cm.Data, v1alpha1.NetworkKey)
	case cm.Name == v1alpha1.RequestsConfigMap:
		out.Data = cm.Data
		out.Annotations = onlyKeys(cm.Annotations, v1alpha1.AnnotationReleased, v1alpha1.AnnotationTokenRenewal,
			v1alpha1.AnnotationUnpeered, v1alpha1.AnnotationHeartbeat)
		maps.DeleteFunc(out.Data, func(name, request string) bool { return !isValidNamespace(name) || len(request) > maxRequestLength })
	}
	*cm = out
}

// trimQuota keeps the counts and the limit that are read.
func trimQuota(quota *corev1.ResourceQuota) {
	*quota = corev1.ResourceQuota{ObjectMeta: trimmedMeta(&quota.ObjectMeta), Status: corev1.ResourceQuotaStatus{
		Used: onlyKeys(quota.Status.Used, corev1.ResourcePods, requestsStorage, countBudgets),
		Hard: onlyKeys(quota.Status.Hard, countBudgets),
	}}
}

// trimSlice keeps the consumer of a reflected EndpointSlice, and whether this provider has changed its conditions.
func trimSlice(slice *discoveryv1.EndpointSlice) {
	meta := trimmedMeta(&slice.ObjectMeta, v1alpha1.LabelOrigin)
	if _, marked := slice.Annotations[v1alpha1.AnnotationEndpointsSaid]; marked {
		meta.Annotations = map[string]string{v1alpha1.AnnotationEndpointsSaid: ""}
	}
	*slice = discoveryv1.EndpointSlice{ObjectMeta: meta}
}

// trimPod keeps a pod's identity, pool, node, requests, phase and unschedulable condition for the ledger, its readiness
// gate, its IPs and origin for the tunnel, an unreported result, and the labels for shouldEnforce and limitDrains. The cache holds
// every pod of the cluster, so it accounts for most of a provider's memory.
func trimPod(pod *corev1.Pod) {
	ready, conditions := readinessGateState(pod)
	if c, ok := unschedulableCondition(pod); ok {
		conditions = append(conditions, c)
	}

	meta := trimmedMeta(&pod.ObjectMeta, v1alpha1.LabelTerms, v1alpha1.LabelPool, v1alpha1.LabelHoldExpired, v1alpha1.LabelOrigin)
	meta.Annotations = ready
	meta.DeletionTimestamp = pod.DeletionTimestamp
	meta.DeletionGracePeriodSeconds = pod.DeletionGracePeriodSeconds

	if uid, status := unreportedResult(pod); status != "" {
		meta.Annotations = map[string]string{v1alpha1.AnnotationOriginUID: uid, cachedStatus: status}
		maps.Copy(meta.Annotations, ready)
	}

	spec := corev1.PodSpec{NodeName: pod.Spec.NodeName, HostNetwork: pod.Spec.HostNetwork, Overhead: summedRequests(pod)}
	if ready != nil {
		spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: v1alpha1.ConditionReadyAtHome}}
	}

	pod.ObjectMeta = meta
	pod.Spec = spec
	pod.Status = corev1.PodStatus{Phase: pod.Status.Phase, Conditions: conditions, PodIPs: pod.Status.PodIPs}
}

// summedRequests returns the requests that the scheduler counts for a pod. Stored as the overhead of a pod without
// containers, they give the same total. If a pod requests more kinds of resources than any node has, it never runs, and
// only CPU and memory are kept.
func summedRequests(pod *corev1.Pod) corev1.ResourceList {
	all := podresource.PodRequests(pod, podresource.PodResourcesOptions{})
	maps.DeleteFunc(all, func(_ corev1.ResourceName, q resource.Quantity) bool { return q.IsZero() })
	out := corev1.ResourceList{} // a copy, because maps do not shrink
	for name, q := range all {
		if len(all) <= maxResourceNames || name == corev1.ResourceCPU || name == corev1.ResourceMemory {
			out[name] = q
		}
	}
	return out
}
