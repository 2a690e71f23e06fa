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

func everyPod(*corev1.Pod) bool { return true }

// busyPod leaves out those that run nowhere: as long as there is the node they are made again.
func busyPod(pod *corev1.Pod) bool { return !reflector.Idle(pod) }

// endPods ends the pods of a node that which means, at once, and says how many there were.
func (n *Nodes) endPods(ctx context.Context, nodeName string, which func(*corev1.Pod) bool) (ended int, err error) {
	var pods []metav1.ObjectMeta
	if err := informer.Each(ctx, n.cfg.Client.CoreV1().Pods(metav1.NamespaceAll).List, metav1.ListOptions{FieldSelector: "spec.nodeName=" + nodeName}, func(pod *corev1.Pod) bool {
		if which(pod) {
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
		ended++
	}
	return ended, nil
}

// Volumes names the volumes whose data is in a peer, sorted: each by its PVC's namespace/name, or by its own name if it has no PVC.
func (n *Nodes) Volumes(peer string) []string {
	names, _ := n.home.Volumes(peer)
	return names
}

// AbandonVolumes does one round of deleting the PersistentVolumes of a peer, without contacting it. Call it again while there are Volumes.
func (n *Nodes) AbandonVolumes(ctx context.Context, peer string) error {
	_, err := n.home.DropVolumes(ctx, peer)
	return err
}
