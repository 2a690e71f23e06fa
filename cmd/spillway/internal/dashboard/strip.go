package dashboard

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	podresource "k8s.io/component-helpers/resource"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// strip returns the form in which the cache keeps object. It may modify object.
func strip(object runtime.Object) runtime.Object {
	switch o := object.(type) {
	case *corev1.Pod:
		return stripPod(o)
	case *corev1.Node:
		return stripNode(o)
	case *corev1.PersistentVolume:
		o.Spec.NodeAffinity = nil
	}
	object.(metav1.Object).SetManagedFields(nil)
	return object
}

// stripPod returns a pod with only the fields that are read. Its controller is the workload, its only container has the
// requests of the whole pod, and status.reason is the status that the page shows.
func stripPod(pod *corev1.Pod) *corev1.Pod {
	out := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name,
		Labels: onlyKeys(pod.Labels, v1alpha1.LabelGuard, v1alpha1.LabelOrigin, v1alpha1.LabelPool)}}
	if kind, name := podview.Controller(pod); kind != "" {
		out.OwnerReferences = []metav1.OwnerReference{{Kind: kind, Name: name, Controller: ptr.To(true)}}
	}

	out.Spec.NodeName = pod.Spec.NodeName
	out.Spec.Containers = []corev1.Container{{
		Resources: corev1.ResourceRequirements{Requests: podresource.PodRequests(pod, podresource.PodResourcesOptions{})}}}
	if i := slices.IndexFunc(pod.Spec.Tolerations, podview.MayTolerateVirtualNode); i >= 0 {
		out.Spec.Tolerations = []corev1.Toleration{pod.Spec.Tolerations[i]}
	}

	out.Status.Phase = pod.Status.Phase
	out.Status.Reason = podview.Status(pod)
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady || c.Type == v1alpha1.PodConditionOffloaded {
			out.Status.Conditions = append(out.Status.Conditions, corev1.PodCondition{Type: c.Type, Status: c.Status})
		}
	}

	if origin := pod.Annotations[v1alpha1.AnnotationOriginNamespace]; origin != "" {
		out.Annotations = map[string]string{v1alpha1.AnnotationOriginNamespace: origin}
	}

	if !podstatus.IsReady(pod) { // what the status reports about a migrated pod that is down
		out.Spec.Volumes = slices.DeleteFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.PersistentVolumeClaim == nil })
		if len(out.Spec.Volumes) > 0 {
			out.CreationTimestamp = pod.CreationTimestamp
			out.DeletionTimestamp = pod.DeletionTimestamp
			out.Status.Conditions = pod.Status.Conditions
		} else {
			out.Spec.Volumes = nil
		}
	}

	return out
}

func stripNode(node *corev1.Node) *corev1.Node {
	out := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node.Name, Labels: onlyKeys(node.Labels, v1alpha1.LabelPeer, v1alpha1.LabelPool)}}
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			out.Status.Conditions = []corev1.NodeCondition{{Type: c.Type, Status: c.Status}}
		}
	}

	if node.Labels[v1alpha1.LabelPeer] != "" {
		out.Annotations = onlyKeys(node.Annotations, v1alpha1.AnnotationCapacity)
		out.Spec.Unschedulable = node.Spec.Unschedulable
		out.Status.Capacity = node.Status.Capacity
		out.Status.Allocatable = node.Status.Allocatable
	}
	return out
}

func onlyKeys(all map[string]string, keys ...string) (kept map[string]string) {
	for _, key := range keys {
		if value, found := all[key]; found {
			if kept == nil {
				kept = map[string]string{}
			}
			kept[key] = value
		}
	}
	return kept
}
