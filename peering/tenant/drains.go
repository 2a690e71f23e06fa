package tenant

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// cordonedNodes records since when nodes have been cordoned, or tainted by an autoscaler, which is how a drain begins.
// The zero value is ready to use. It is safe for concurrent use.
type cordonedNodes struct {
	mu    sync.Mutex
	since map[string]time.Time // guarded by mu; by node
}

// observe records a change of a node. Either may be nil. For a node that this process sees for the first time, the time
// that the node itself records counts, so that a restart does not extend the limit.
func (c *cordonedNodes) observe(before, after *corev1.Node, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()

	name := cmp.Or(after, before).Name
	_, known := c.since[name]
	switch {
	case after == nil || !autoscaler.IsDraining(after):
		delete(c.since, name)
	case !known:
		if c.since == nil {
			c.since = map[string]time.Time{}
		}
		c.since[name] = now
		if before == nil {
			c.since[name] = autoscaler.DrainingSince(after, now)
		}
	}
}

// overdue returns the nodes that have been cordoned for at least hold, and the time until the next one has, or 0 if
// there is none.
func (c *cordonedNodes) overdue(hold time.Duration, now time.Time) (nodes []string, next time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for node, since := range c.since {
		if left := since.Add(hold).Sub(now); left > 0 {
			next = Soonest(next, left)
		} else {
			nodes = append(nodes, node)
		}
	}
	return nodes, next
}

// holdLimit returns how many seconds the tenant's pods may hold a cordoned node, or 0 if there is no limit.
func (t Tenant) holdLimit() int64 {
	if t.share.DisruptionProtection == "" && t.protection == v1alpha1.DisruptionProtectionJobsOnly {
		return ptr.Deref(t.share.HoldDrainsSeconds, 0)
	}
	return ptr.Deref(t.share.HoldDrainsSeconds, v1alpha1.DefaultHoldDrainsSeconds)
}

// overduePods returns the tenant's pods on nodes that have been cordoned for longer than its limit.
func (t *Tenants) overduePods(want Tenant, state *State, namespaces map[string]bool, now time.Time) map[types.UID]*corev1.Pod {
	if want.holdLimit() == 0 {
		return nil
	}

	const forever = 100 * 365 * 24 * 3600 // keeps the Duration from overflowing
	nodes, next := t.Caches.cordoned.overdue(time.Duration(min(want.holdLimit(), forever))*time.Second, now)
	state.requeueAfter = Soonest(state.requeueAfter, next)
	pods := map[types.UID]*corev1.Pod{}
	for _, node := range nodes {
		for _, pod := range t.Caches.Pods.Index(indexNode, node) {
			if namespaces[pod.Namespace] {
				pods[pod.UID] = pod
			}
		}
	}

	return pods
}

// limitDrains ends the protection of a batch of overdue pods, and restores that of pods whose node was uncordoned.
// The budgets of a consumer do not select pods with v1alpha1.LabelHoldExpired. A namespace with another budget is
// recorded as overdue: it may have none until its pods have left the node or it is uncordoned.
func (t *Tenants) limitDrains(ctx context.Context, want Tenant, state *State, now time.Time) (err error) {
	namespaces := t.Caches.NamespacesOf(want.consumer)
	pods := t.overduePods(want, state, namespaces, now)
	overdue := map[string]bool{}
	writes := map[string]func() error{}
	maxGrace := max(want.holdLimit(), corev1.DefaultTerminationGracePeriodSeconds)
	for uid, pod := range pods {
		if state.overdue[pod.Namespace] || (!overdue[pod.Namespace] && len(t.Caches.budgets.Index(indexUnlimited, pod.Namespace)) > 0) {
			overdue[pod.Namespace] = true
		}

		if !metav1.HasLabel(pod.ObjectMeta, v1alpha1.LabelHoldExpired) {
			writes[string(uid)] = func() error { return t.setHoldExpired(ctx, pod, true) }
		} else if ptr.Deref(pod.DeletionGracePeriodSeconds, 0) > maxGrace {
			writes[string(uid)] = func() error {
				return t.Client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name,
					metav1.DeleteOptions{GracePeriodSeconds: &maxGrace, Preconditions: metav1.NewUIDPreconditions(string(uid))})
			}
		}
	}

	for _, pod := range t.Caches.Pods.Index(indexHoldExpired, "") {
		if namespaces[pod.Namespace] && pods[pod.UID] == nil && pod.Spec.NodeName != "" && t.hasNode(pod.Spec.NodeName) {
			writes[string(pod.UID)] = func() error { return t.setHoldExpired(ctx, pod, false) }
		}
	}

	state.overdue = overdue
	for _, uid := range state.cursors.holds.next(slices.Collect(maps.Keys(writes)), podBatch) {
		if writeErr := writes[uid](); writeErr != nil && !apierrors.IsNotFound(writeErr) && !apierrors.IsConflict(writeErr) {
			err = cmp.Or(err, fmt.Errorf("limit how long the pods of tenant %s hold a node: %w", want.Peering, writeErr))
		}
	}
	return err
}

func (t *Tenants) hasNode(name string) bool {
	_, exists := t.Caches.Nodes.Get("", name)
	return exists
}

// setHoldExpired sets or removes v1alpha1.LabelHoldExpired. Once it is removed, the consumer restores the annotations.
func (t *Tenants) setHoldExpired(ctx context.Context, pod *corev1.Pod, expired bool) error {
	meta := map[string]any{"uid": pod.UID, "labels": map[string]any{v1alpha1.LabelHoldExpired: nil}}
	if expired {
		meta["labels"] = map[string]any{v1alpha1.LabelHoldExpired: "true"}
		meta["annotations"] = map[string]any{autoscaler.AnnotationSafeToEvict: "true", autoscaler.AnnotationDoNotDisrupt: nil}
	}

	patch, err := json.Marshal(map[string]any{"metadata": meta})
	if err != nil {
		return err
	}

	_, err = t.Client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: providerFieldManager})
	return err
}

// Soonest returns the shortest positive duration, or 0 if there is none.
func Soonest(list ...time.Duration) time.Duration {
	var out time.Duration
	for _, d := range list {
		if d > 0 && (out == 0 || d < out) {
			out = d
		}
	}
	return out
}
