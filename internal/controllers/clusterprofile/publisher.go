package clusterprofile

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// indexPeer indexes virtual nodes by the name of their Peering.
	indexPeer    = "peer"
	writeTimeout = 30 * time.Second
)

// publisher reconciles the ClusterProfiles of one API version. Its queue holds names, which a Peering and its
// ClusterProfile share.
type publisher struct {
	version   string
	client    dynamic.ResourceInterface
	log       *zap.Logger
	queue     workqueue.TypedRateLimitingInterface[string]
	peerings  *informer.Cache[*v1alpha1.Peering]
	nodes     *informer.Cache[*corev1.Node]
	profiles  *informer.Cache[*unstructured.Unstructured]
	conflicts sets.Set[string] // the names whose conflict has been logged
}

func newPublisher(c *Controller, version string) *publisher {
	p := &publisher{
		version: version, log: c.log, conflicts: sets.New[string](),
		client: c.client.Resource(schema.GroupVersionResource{Group: group, Version: version, Resource: resource}).Namespace(v1alpha1.SystemNamespace),
		queue:  workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[string](50*time.Millisecond, 30*time.Second)),
	}

	peerOf := func(node *corev1.Node) string { return node.Labels[v1alpha1.LabelPeer] }
	p.peerings = informer.New(informer.Options[*v1alpha1.Peering]{
		Name: "peerings of ClusterProfiles", ListWatch: c.peerings, Changed: enqueue(p.queue, (*v1alpha1.Peering).GetName),
		Trim: func(peering *v1alpha1.Peering) {
			peering.ManagedFields = nil
			peering.Status = v1alpha1.PeeringStatus{Conditions: peering.Status.Conditions}
		},
	})

	p.nodes = informer.New(informer.Options[*corev1.Node]{
		Name: "nodes of ClusterProfiles", ListWatch: c.nodes, Changed: enqueue(p.queue, peerOf),
		Trim: func(node *corev1.Node) {
			node.ManagedFields = nil
			node.Status = corev1.NodeStatus{}
		},
		Indexers: cache.Indexers{indexPeer: func(obj any) ([]string, error) { return []string{peerOf(obj.(*corev1.Node))}, nil }},
	})

	p.profiles = informer.New(informer.Options[*unstructured.Unstructured]{
		Name: resource, ListWatch: informer.ListWatch(c.client, p.client, nil), Changed: enqueue(p.queue, (*unstructured.Unstructured).GetName),
	})
	return p
}

// enqueue returns a change handler that queues the keys of both objects.
func enqueue[T comparable](queue workqueue.TypedInterface[string], key func(T) string) func(before, now T) {
	return func(before, now T) {
		var none T
		for _, object := range []T{before, now} {
			if object != none {
				queue.Add(key(object))
			}
		}
	}
}

// run reconciles until ctx is done.
func (p *publisher) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { p.peerings.Run(ctx) })
	wg.Go(func() { p.nodes.Run(ctx) })
	wg.Go(func() { p.profiles.Run(ctx) })
	context.AfterFunc(ctx, p.queue.ShutDown)

	for _, synced := range []<-chan struct{}{p.peerings.Synced(), p.nodes.Synced(), p.profiles.Synced()} {
		select {
		case <-ctx.Done():
			return
		case <-synced:
		}
	}

	for p.processNextItem(ctx) {
	}
}

func (p *publisher) processNextItem(ctx context.Context) bool {
	name, quit := p.queue.Get()
	if quit || ctx.Err() != nil {
		return false
	}
	defer p.queue.Done(name)

	err := p.reconcile(ctx, name)
	if err == nil {
		p.queue.Forget(name)
		return true
	}

	// A first failure is usually a cache that lags behind, or a CRD that is being deleted.
	if attempt := p.queue.NumRequeues(name); attempt > 2 && ctx.Err() == nil {
		p.log.Warn("failed to publish ClusterProfile", zap.String("peer", name), zap.Int("attempt", attempt), zap.Error(err))
	}

	p.queue.AddRateLimited(name)
	return true
}

// reconcile makes at most one write. Its watch event queues the name again.
func (p *publisher) reconcile(ctx context.Context, name string) error {
	in := input{version: p.version, nodes: p.nodes.Index(indexPeer, name)}
	in.peering, _ = p.peerings.Get("", name)
	in.profile, _ = p.profiles.Get(v1alpha1.SystemNamespace, name)
	next, profile, err := plan(in)
	if err != nil {
		return err
	}

	p.reportConflict(name, next == actionConflict)
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()

	switch next {
	case actionCreate:
		_, err = p.client.Create(ctx, profile, metav1.CreateOptions{FieldManager: managerName})
	case actionUpdate:
		_, err = p.client.Update(ctx, profile, metav1.UpdateOptions{FieldManager: managerName})
	case actionUpdateStatus:
		_, err = p.client.UpdateStatus(ctx, profile, metav1.UpdateOptions{FieldManager: managerName})
	case actionDelete:
		err = p.client.Delete(ctx, name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(profile.GetUID()))})
	}
	if err != nil && (next != actionDelete || !apierrors.IsNotFound(err)) {
		return fmt.Errorf("%s ClusterProfile %s: %w", next, name, err)
	}

	return nil
}

// reportConflict logs once for as long as another cluster manager has the name.
func (p *publisher) reportConflict(name string, conflict bool) {
	switch {
	case !conflict:
		p.conflicts.Delete(name)
	case !p.conflicts.Has(name):
		p.conflicts.Insert(name)
		p.log.Warn("peer is not published, because another cluster manager has a ClusterProfile with its name: delete or rename that one",
			zap.String("peer", name), zap.String("namespace", v1alpha1.SystemNamespace))
	}
}
