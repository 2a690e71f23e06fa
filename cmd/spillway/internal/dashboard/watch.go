package dashboard

import (
	"context"
	"math"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	pageSize    = 500
	pageTimeout = 30 * time.Second
	// maxBackoff limits the delay after repeated failures of one watch, in units of intervals.retry.
	maxBackoff = 5
)

// source lists and watches the objects of one collection.
type source struct {
	collectionKey
	selector metav1.ListOptions
	list     func(context.Context, metav1.ListOptions) (runtime.Object, error)
	watch    func(context.Context, metav1.ListOptions) (watch.Interface, error)
}

type listWatcher[L runtime.Object] interface {
	List(context.Context, metav1.ListOptions) (L, error)
	Watch(context.Context, metav1.ListOptions) (watch.Interface, error)
}

func newSource[L runtime.Object](resource, namespace string, client listWatcher[L], selector metav1.ListOptions) source {
	list := func(ctx context.Context, opts metav1.ListOptions) (runtime.Object, error) {
		ctx, cancel := context.WithTimeout(ctx, pageTimeout)
		defer cancel()
		return client.List(ctx, opts)
	}
	return source{collectionKey{resource, namespace}, selector, list, client.Watch}
}

// sources returns everything that the dashboard watches.
func (m *monitor) sources(s scope) []source {
	const system = v1alpha1.SystemNamespace
	c := m.cluster
	core := m.cluster.Kube.CoreV1()
	everything := metav1.ListOptions{}
	all := []source{
		newSource(resourcePeerings, "", c.Peerings, everything),
		newSource(resourceNodes, "", core.Nodes(), everything),
		newSource("volumetransfers", "", c.VolumeTransfers, everything),
		newSource("persistentvolumes", "", core.PersistentVolumes(), everything),
		newSource("namespaces", "", core.Namespaces(), cluster.ByName(cluster.NodeNamespace)),
		newSource(resourceLeases, "", c.Kube.CoordinationV1().Leases(system), cluster.ByName(v1alpha1.ControllerLease)),
		newSource("deployments", "", c.Kube.AppsV1().Deployments(system), cluster.ByName(cluster.ControllerName)),
	}

	namespaces := s.namespaces
	if namespaces == nil {
		namespaces = []string{metav1.NamespaceAll}
	}

	for _, ns := range namespaces {
		all = append(all,
			newSource(resourcePods, ns, core.Pods(ns), metav1.ListOptions{FieldSelector: "status.phase!=Succeeded,status.phase!=Failed"}),
			newSource("migrations", ns, c.Migrations(ns), everything),
			newSource("offloadpolicies", ns, c.Policies(ns), everything),
			newSource("serviceexports", ns, m.multicluster.ServiceExports(ns), everything),
			newSource("serviceimports", ns, m.multicluster.ServiceImports(ns), everything),
			newSource(resourceEndpointSlices, ns, c.Kube.DiscoveryV1().EndpointSlices(ns), metav1.ListOptions{LabelSelector: mcs.LabelSourceCluster}))
	}

	return all
}

// keepSynced keeps col in sync with src until ctx is done.
func (m *monitor) keepSynced(ctx context.Context, src source, col *collection) {
	for failures := 0; ; {
		started := time.Now()
		err := m.listAndWatch(ctx, src, col)
		if time.Since(started) > m.intervals.permissions {
			failures = 0
		}

		var delay time.Duration
		switch {
		case ctx.Err() != nil:
			return
		case apierrors.IsForbidden(err):
			delay = m.intervals.permissions
			m.cache.update(func() { col.replace(forbidden, nil) })
		case apierrors.IsNotFound(err):
			delay = m.intervals.notServed
			if src.namespace != "" {
				delay = m.intervals.permissions // every namespace polls
			}
			m.cache.update(func() { col.replace(notServed, nil) })
		case apierrors.IsResourceExpired(err), apierrors.IsGone(err):
			delay = m.intervals.retry - time.Since(started)
		default:
			failures = min(failures+1, maxBackoff)
			delay = time.Duration(failures) * m.intervals.retry
			m.cache.update(func() {
				col.synced = false
				col.err = cluster.WrapError(m.cluster, "watch "+src.resource, err)
			})
		}

		if !wait(ctx, delay) {
			return
		}
	}
}

func (c *collection) replace(a availability, objects map[string]runtime.Object) {
	c.availability = a
	c.objects = objects
	c.synced = true
	c.err = nil
}

// listAndWatch lists src and then watches it, until a request fails.
func (m *monitor) listAndWatch(ctx context.Context, src source, col *collection) error {
	objects, version, err := src.listAll(ctx)
	// The objects are stored only once the watch has started, because the user may be allowed to list but not to watch.
	onStart := func() { m.cache.update(func() { col.replace(listed, objects) }) }
	for ; err == nil; onStart = func() {} {
		started := time.Now()
		if version, err = m.watchOnce(ctx, src, col, version, onStart); err == nil && !wait(ctx, m.intervals.retry-time.Since(started)) {
			return ctx.Err()
		}
	}
	return err
}

func (s source) listAll(ctx context.Context) (objects map[string]runtime.Object, version string, err error) {
	objects = map[string]runtime.Object{}
	opts := s.selector
	for opts.Limit = pageSize; ; {
		page, err := s.list(ctx, opts)
		if err != nil {
			return nil, "", err
		}

		if err := meta.EachListItem(page, func(item runtime.Object) error {
			objects[keyOf(item)] = strip(item)
			return nil
		}); err != nil {
			return nil, "", err
		}

		list := page.(metav1.ListInterface)
		opts.Continue = list.GetContinue()
		if opts.Continue == "" {
			return objects, list.GetResourceVersion(), nil
		}
	}
}

// watchOnce applies the events after version to col until the watch ends, and returns the version of the last.
func (m *monitor) watchOnce(ctx context.Context, src source, col *collection, version string, onStart func()) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, m.intervals.permissions+m.intervals.probeTimeout)
	defer cancel()

	opts := src.selector
	opts.ResourceVersion = version
	opts.AllowWatchBookmarks = true
	opts.TimeoutSeconds = ptr.To(int64(math.Ceil(m.intervals.permissions.Seconds())))

	watcher, err := src.watch(ctx, opts)
	if err != nil {
		return "", err
	}
	defer watcher.Stop()

	onStart()
	for event := range watcher.ResultChan() {
		switch {
		case ctx.Err() != nil: // a proxy has ignored the timeout
			return version, nil
		case event.Type == watch.Error:
			return "", apierrors.FromObject(event.Object)
		case event.Type == watch.Deleted:
			m.cache.update(func() { delete(col.objects, keyOf(event.Object)) })
		case event.Type != watch.Bookmark:
			object := strip(event.Object)
			m.cache.update(func() { col.objects[keyOf(object)] = object })
		}
		version = event.Object.(metav1.Object).GetResourceVersion()
	}

	return version, nil
}

func keyOf(object runtime.Object) string {
	o := object.(metav1.Object)
	return o.GetNamespace() + "/" + o.GetName()
}
