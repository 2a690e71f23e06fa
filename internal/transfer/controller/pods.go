package controller

import (
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	watchtools "k8s.io/client-go/tools/watch"

	"github.com/spillway-dev/spillway/internal/transfer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func (c *Controller) readPods(ctx context.Context, t *v1alpha1.VolumeTransfer, f *transfer.Facts) (err error) {
	core := c.cfg.Client.CoreV1()
	pvcs := transfer.PVCNames(t)
	var resourceVersion string
	list := func(ctx context.Context, options metav1.ListOptions) (*corev1.PodList, error) {
		page, err := core.Pods(t.Spec.Namespace).List(ctx, options)
		if err == nil {
			resourceVersion = page.ResourceVersion
		}
		return page, err
	}

	f.Pods, err = listAll(ctx, list, func(pod *corev1.Pod) bool { return transfer.Mounts(&pod.Spec, pvcs...) })
	if err != nil {
		return fmt.Errorf("list pods of namespace %s: %w", t.Spec.Namespace, err)
	}
	if phase := t.Status.Phase; t.Spec.From == "" && !phase.IsCommitted() && phase != v1alpha1.TransferAborting {
		c.readDeletedPods(ctx, t, f, resourceVersion)
	}

	var nodes []string
	for _, pod := range t.Status.Pods {
		if pod.GoneTime != nil {
			nodes = append(nodes, pod.Node)
		}
	}

	f.Nodes, err = getAll(ctx, "node", core.Nodes().Get, nodes)
	return err
}

// readDeletedPods sets f.DeletedPods, given the resourceVersion of f.Pods. A pod whose last state cannot be read is left
// out, and so counts as force-deleted.
func (c *Controller) readDeletedPods(ctx context.Context, t *v1alpha1.VolumeTransfer, f *transfer.Facts, resourceVersion string) {
	p := c.paceOf(t.Name)
	deleted := slices.DeleteFunc(slices.Clone(t.Status.Pods), func(tracked v1alpha1.TransferPod) bool {
		return tracked.GoneTime != nil || tracked.Node == "" ||
			slices.ContainsFunc(f.Pods, func(pod *corev1.Pod) bool { return pod.UID == tracked.UID })
	})
	if len(deleted) == 0 {
		p.podsResourceVersion = resourceVersion
	}
	if p.podsResourceVersion == "" {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	for _, tracked := range deleted {
		pod, err := c.lastState(ctx, t.Spec.Namespace, tracked, p.podsResourceVersion)
		if err != nil {
			c.cfg.Log.Warn("cannot read the last state of a deleted pod", zap.String("name", t.Name), zap.String("pod", tracked.Name), zap.Error(err))
			continue
		}
		f.DeletedPods = append(f.DeletedPods, pod)
	}
}

// lastState replays the watch events of a pod from a resourceVersion until its deletion. The API server keeps them for
// about a minute or longer.
func (c *Controller) lastState(ctx context.Context, namespace string, tracked v1alpha1.TransferPod, resourceVersion string) (*corev1.Pod, error) {
	options := metav1.SingleObject(metav1.ObjectMeta{Name: tracked.Name, ResourceVersion: resourceVersion})
	w, err := c.cfg.Client.CoreV1().Pods(namespace).Watch(ctx, options)
	if err != nil {
		return nil, err
	}

	last, err := watchtools.UntilWithoutRetry(ctx, w, func(e watch.Event) (bool, error) {
		pod, ok := e.Object.(*corev1.Pod)
		if !ok {
			return false, apierrors.FromObject(e.Object)
		}
		return e.Type == watch.Deleted && pod.UID == tracked.UID, nil
	})
	if err != nil {
		return nil, err
	}

	return last.Object.(*corev1.Pod), nil
}
