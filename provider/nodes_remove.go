package provider

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/reflector"
)

func anyPod(*corev1.Pod) bool { return true }

// isWorkloadPod is false for pods that never run at the peer, which would be recreated as long as the node exists.
func isWorkloadPod(pod *corev1.Pod) bool { return !reflector.Idle(pod) }

// forceDeletePods deletes the matching pods of a node without a grace period, and returns their number.
func (n *Nodes) forceDeletePods(ctx context.Context, nodeName string, matches func(*corev1.Pod) bool) (deleted int, err error) {
	var pods []metav1.ObjectMeta
	if err := informer.Each(ctx, n.cfg.Client.CoreV1().Pods(metav1.NamespaceAll).List,
		metav1.ListOptions{FieldSelector: "spec.nodeName=" + nodeName}, func(pod *corev1.Pod) bool {
			if matches(pod) {
				pods = append(pods, metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID})
			}
			return true
		}); err != nil {
		return 0, fmt.Errorf("list pods on node %s: %w", nodeName, err)
	}
	for _, pod := range pods {
		err := n.cfg.Client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{
			GracePeriodSeconds: new(int64), Preconditions: metav1.NewUIDPreconditions(string(pod.UID)),
		})
		if err != nil && !apierrors.IsNotFound(err) {
			return 0, fmt.Errorf("delete pod %s/%s: %w", pod.Namespace, pod.Name, err)
		}
		deleted++
	}
	return deleted, nil
}

// Volumes returns the sorted names of the volumes whose data is in a peer: the PVC's namespace/name, or the
// PersistentVolume's name if it has no PVC.
func (n *Nodes) Volumes(peer string) []string {
	names, _ := n.home.Volumes(peer)
	return names
}

// AbandonVolumes does one round of deleting the PersistentVolumes of a peer, without contacting it. Call it again while
// there are Volumes.
func (n *Nodes) AbandonVolumes(ctx context.Context, peer string) error {
	_, err := n.home.DropVolumes(ctx, peer)
	return err
}
