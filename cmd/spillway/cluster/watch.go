package cluster

import (
	"context"
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// PollInterval is the interval for polling state that cannot be watched.
const PollInterval = 500 * time.Millisecond

// relistDelay is the delay before a broken watch is restarted. It spares an API server that is starting, and is short
// enough for an interactive command.
const relistDelay = 200 * time.Millisecond

type object interface {
	runtime.Object
	GetNamespace() string
	GetName() string
}

// Source lists and watches the objects of one kind in one cluster.
type Source[T object] struct {
	List  func(context.Context, metav1.ListOptions) (items []T, version string, err error)
	Watch func(context.Context, metav1.ListOptions) (watch.Interface, error)
}

// WatchUntil calls condition with the objects that match selector, keyed by namespace/name, at first and after each
// change, until it returns true. It restarts broken watches, and fails when ctx is done or the request is forbidden or
// unauthorized. condition must not retain or modify the map.
func WatchUntil[T object](ctx context.Context, source Source[T], selector metav1.ListOptions, condition func(map[string]T) bool) error {
	var lastErr error
	for {
		done, err := listAndWatch(ctx, source, selector, condition)
		switch {
		case done:
			return nil
		case apierrors.IsForbidden(err), apierrors.IsUnauthorized(err):
			return err
		case err != nil && ctx.Err() == nil:
			lastErr = err
		}

		select {
		case <-ctx.Done():
			if lastErr != nil {
				return fmt.Errorf("%w (%w)", ctx.Err(), lastErr)
			}
			return ctx.Err()
		case <-time.After(relistDelay):
		}
	}
}

// listAndWatch lists, then watches until condition is true (done) or the watch closes.
func listAndWatch[T object](ctx context.Context, source Source[T], selector metav1.ListOptions,
	condition func(map[string]T) bool) (done bool, err error) {
	items, version, err := source.List(ctx, selector)
	if err != nil {
		return false, err
	}

	known := make(map[string]T, len(items))
	for _, item := range items {
		known[item.GetNamespace()+"/"+item.GetName()] = item
	}

	if condition(known) {
		return true, nil
	}

	selector.ResourceVersion = version
	watcher, err := source.Watch(ctx, selector)
	if err != nil {
		return false, err
	}
	defer watcher.Stop()

	for {
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case event, open := <-watcher.ResultChan():
			if !open {
				return false, nil
			}
			if event.Type == watch.Error {
				return false, apierrors.FromObject(event.Object)
			}
			if applyEvent(known, event) && condition(known) {
				return true, nil
			}
		}
	}
}

// applyEvent applies event to known and reports whether it was an add, update or delete.
func applyEvent[T object](known map[string]T, event watch.Event) bool {
	item, ok := event.Object.(T)
	if !ok {
		return false
	}

	key := item.GetNamespace() + "/" + item.GetName()
	switch event.Type {
	case watch.Added, watch.Modified:
		known[key] = item
	case watch.Deleted:
		delete(known, key)
	default:
		return false
	}

	return true
}

// ByName selects the object with the given name.
func ByName(name string) metav1.ListOptions {
	return metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", name).String()}
}

// OnNode selects the pods bound to node.
func OnNode(node string) metav1.ListOptions {
	return metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", node).String()}
}

// OffloadedTo selects the pods bound to a virtual node, except Spillway's guard pods.
func OffloadedTo(node string) metav1.ListOptions {
	options := OnNode(node)
	options.LabelSelector = "!" + v1alpha1.LabelGuard
	return options
}

// lister is the part of a typed client that a Source needs.
type lister[L listObject] interface {
	List(context.Context, metav1.ListOptions) (L, error)
	Watch(context.Context, metav1.ListOptions) (watch.Interface, error)
}

type listObject interface {
	runtime.Object
	metav1.ListInterface
}

// NewSource returns a Source backed by a typed client.
func NewSource[T object, L listObject](client lister[L]) Source[T] {
	return Source[T]{
		List: func(ctx context.Context, opts metav1.ListOptions) (items []T, version string, err error) {
			list, err := client.List(ctx, opts)
			if err != nil {
				return nil, "", err
			}
			err = meta.EachListItem(list, func(item runtime.Object) error {
				items = append(items, item.(T))
				return nil
			})
			return items, list.GetResourceVersion(), err
		},
		Watch: client.Watch,
	}
}

// PeeringSource returns a Source of c's Peerings.
func PeeringSource(c *Cluster) Source[*v1alpha1.Peering] {
	return NewSource[*v1alpha1.Peering](c.Peerings)
}

// PodSource returns a Source of c's pods in all namespaces.
func PodSource(c *Cluster) Source[*corev1.Pod] { return NamespacedPodSource(c, metav1.NamespaceAll) }

// NamespacedPodSource returns a Source of the pods in namespace, which may be metav1.NamespaceAll.
func NamespacedPodSource(c *Cluster, namespace string) Source[*corev1.Pod] {
	return NewSource[*corev1.Pod](c.Kube.CoreV1().Pods(namespace))
}

// NodeSource returns a Source of c's nodes, including virtual nodes.
func NodeSource(c *Cluster) Source[*corev1.Node] {
	return NewSource[*corev1.Node](c.Kube.CoreV1().Nodes())
}

// leaseSource returns a Source of the Leases in Spillway's system namespace.
func leaseSource(c *Cluster) Source[*coordinationv1.Lease] {
	return NewSource[*coordinationv1.Lease](c.Kube.CoordinationV1().Leases(v1alpha1.SystemNamespace))
}

// Pointers returns a pointer to each element of items.
func Pointers[T any](items []T) []*T {
	all := make([]*T, len(items))
	for i := range items {
		all[i] = &items[i]
	}
	return all
}
