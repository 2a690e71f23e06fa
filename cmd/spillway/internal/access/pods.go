package access

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// listPods returns the tenant's pods that have not finished. It selects them by namespace, because the tenant chooses
// the labels of its pods.
func (r *revocation) listPods(ctx context.Context) ([]*corev1.Pod, error) {
	id := r.peering.Spec.ClusterID
	if id == "" {
		return nil, nil
	}

	core := r.cluster.Kube.CoreV1()
	namespaces, err := core.Namespaces().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant + "=" + id})
	if err != nil {
		return nil, err
	}

	var pods []*corev1.Pod
	for i := range namespaces.Items {
		list, err := core.Pods(namespaces.Items[i].Name).List(ctx, metav1.ListOptions{})
		if err != nil {
			return nil, err
		}
		pods = append(pods, slices.DeleteFunc(cluster.Pointers(list.Items), podstatus.IsTerminal)...)
	}
	return pods, nil
}

func (r *revocation) countPods(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*cluster.RequestTimeout)
	defer cancel()
	pods, err := r.listPods(ctx)
	return len(pods), err
}

// deletePods deletes the tenant's pods with their grace periods, and waits until they have stopped.
func (r *revocation) deletePods(ctx context.Context) (string, error) {
	err := r.poll(ctx, "delete the tenant's pods", func(ctx context.Context) (*pending, error) {
		pods, err := r.listPods(ctx)
		if err != nil || len(pods) == 0 {
			return nil, err
		}

		names := make([]string, len(pods))
		for i, pod := range pods {
			names[i] = pod.Namespace + "/" + pod.Name
			if err := r.deletePod(ctx, pod); err != nil {
				return nil, err
			}
		}

		return &pending{message: "these pods have not stopped: " + console.JoinNames(names, 5),
			action: "To shorten the grace period of a pod: " + r.cluster.Ref().Kubectl("-n NAMESPACE delete pod NAME --now")}, nil
	})
	return console.Plural(r.result.TerminatedPods, "pod") + " deleted", err
}

func (r *revocation) deletePod(ctx context.Context, pod *corev1.Pod) error {
	if pod.DeletionTimestamp != nil {
		return nil
	}

	err := r.cluster.Kube.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name,
		metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pod.UID))})
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	if err == nil {
		r.steps.Changed = true
		r.result.TerminatedPods++
		r.steps.Progress("%s deleted", console.Plural(r.result.TerminatedPods, "pod"))
	}

	return err
}
