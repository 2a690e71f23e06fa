package cluster

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// IgnoreForbidden wraps the result of a get or list, and returns nil, nil if the request was forbidden.
func IgnoreForbidden[T any](object *T, err error) (*T, error) {
	if apierrors.IsForbidden(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return object, nil
}

// ListPods lists the matching pods of all namespaces. It returns none if the request is forbidden.
func ListPods(ctx context.Context, c *Cluster, selector metav1.ListOptions) ([]corev1.Pod, error) {
	list, err := c.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, selector)
	if apierrors.IsForbidden(err) {
		return nil, nil
	}
	if err != nil {
		return nil, WrapError(c, "list pods", err)
	}
	return list.Items, nil
}

// VirtualNodes lists the virtual nodes of the named Peering.
func VirtualNodes(ctx context.Context, c *Cluster, peering string) ([]corev1.Node, error) {
	list, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + peering})
	if err != nil {
		return nil, WrapError(c, "list the virtual nodes", err)
	}
	return list.Items, nil
}

// IsDaemonSetPod reports whether a DaemonSet controls pod. Such a pod has no twin, so commands do not wait for it to
// leave a virtual node.
func IsDaemonSetPod(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOfNoCopy(pod)
	return owner != nil && owner.Kind == "DaemonSet"
}
