package dashboard

import (
	"maps"
	"slices"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/runtime"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The resources whose availability decides what the state may conclude.
const (
	resourcePods     = "pods"
	resourceNodes    = "nodes"
	resourcePeerings = "peerings"
	resourceLeases   = "leases"

	resourceEndpointSlices = "endpointslices"
)

// availability is the API server's last answer to a list and watch.
type availability int

const (
	unknown   availability = iota // no answer yet
	notServed                     // the CRD is not installed
	forbidden
	listed
)

// collectionKey identifies the objects of one resource in one namespace, or in all.
type collectionKey struct{ resource, namespace string }

// collection holds the objects of one watch.
type collection struct {
	collectionKey
	availability availability
	objects      map[string]runtime.Object // by namespace/name; the objects are read-only
	synced       bool                      // availability and objects are current
	err          error                     // why the watch is not synced, if it has failed
}

// cache holds the objects of all watches. It keeps them while the API server is unavailable.
type cache struct {
	context string
	flags   cluster.KubeconfigRef
	changed chan struct{} // receives a value after each update

	mu          sync.Mutex
	scope       scope
	collections []*collection
	polled      polled
	err         error     // why the API server is unavailable
	loaded      bool      // the first lists have returned
	syncTime    time.Time // when the cache was last known to be current, on this machine's clock
	now         time.Time // the same by the cluster's clock, so that the Lease does not expire in a stale cache
}

func newCache(contextName string, flags cluster.KubeconfigRef) *cache {
	return &cache{context: contextName, flags: flags, changed: make(chan struct{}, 1), syncTime: time.Now()}
}

// update calls change with the lock held, and notifies the publisher.
func (c *cache) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	c.loaded = c.loaded || (len(c.collections) > 0 && !slices.ContainsFunc(c.collections, (*collection).isLoading))
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// isLoading reports whether the first state has to wait for c. It does not wait for a secondary resource that fails.
func (c *collection) isLoading() bool {
	required := c.resource == resourcePods || c.resource == resourceNodes || c.resource == resourcePeerings
	return c.availability == unknown && (required || c.err == nil)
}

// reset returns a collection for each source, none of them synced. It keeps the objects that the sources still cover.
func (c *cache) reset(s scope, sources []source) (collections []*collection) {
	c.update(func() {
		for _, src := range sources {
			next := &collection{collectionKey: src.collectionKey}
			if i := slices.IndexFunc(c.collections, func(old *collection) bool { return old.collectionKey == src.collectionKey }); i >= 0 {
				next.availability = c.collections[i].availability
				next.objects = c.collections[i].objects
			}
			collections = append(collections, next)
		}

		c.scope = s
		c.collections = collections
		c.err = nil
	})
	return collections
}

// recordProbe records that the API server has answered at now, by its own clock.
func (c *cache) recordProbe(now time.Time) {
	c.update(func() {
		if c.staleness() == nil || c.now.IsZero() {
			c.syncTime = time.Now()
			c.now = now
		}
	})
}

// staleness returns nil if the cache is current, or is loading without an error. The caller holds the lock.
func (c *cache) staleness() *staleness {
	if c.err != nil {
		return &staleness{c.syncTime, c.err.Error()}
	}

	var stale *staleness
	for _, col := range c.collections {
		switch {
		case col.err != nil:
			return &staleness{c.syncTime, col.err.Error()}
		case !col.synced && c.loaded:
			stale = &staleness{c.syncTime, "The API server answers, and the dashboard is catching up."}
		}
	}

	return stale
}

// readablePods returns a namespace whose pods are listed, which may be metav1.NamespaceAll.
func (c *cache) readablePods() (namespace string, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, col := range c.collections {
		if col.resource == resourcePods && col.availability != forbidden {
			return col.namespace, true
		}
	}
	return "", false
}

// snapshot is the content of the cache at one time, sorted by namespace and name. Its objects are read-only.
type snapshot struct {
	context string
	flags   cluster.KubeconfigRef
	now     time.Time
	loading bool
	stale   *staleness

	scope               scope
	availability        map[string]availability // by resource; listed if it is in any namespace
	forbiddenNamespaces []string                // of scope, in which pods are forbidden

	pods           []*corev1.Pod
	nodes          []*corev1.Node
	peerings       []v1alpha1.Peering
	migrations     []v1alpha1.Migration
	policies       []v1alpha1.OffloadPolicy
	transfers      []v1alpha1.VolumeTransfer
	exports        []mcs.ServiceExport
	imports        []mcs.ServiceImport
	endpoints      []discoveryv1.EndpointSlice
	lease          *coordinationv1.Lease
	controller     *appsv1.Deployment
	agentNamespace *corev1.Namespace
	pvs            []*corev1.PersistentVolume
	polled         polled
}

func (c *cache) snapshot() *snapshot {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := &snapshot{context: c.context, flags: c.flags, now: c.now, loading: !c.loaded, stale: c.staleness(), scope: c.scope,
		availability: map[string]availability{}, polled: c.polled}
	for _, col := range c.collections {
		s.availability[col.resource] = max(s.availability[col.resource], col.availability)
		if col.resource == resourcePods && col.availability == forbidden && col.namespace != "" {
			s.forbiddenNamespaces = append(s.forbiddenNamespaces, col.namespace)
		}
		for _, key := range slices.Sorted(maps.Keys(col.objects)) {
			s.add(col.objects[key])
		}
	}

	return s
}

func (s *snapshot) add(object runtime.Object) {
	switch o := object.(type) {
	case *corev1.Pod:
		s.pods = append(s.pods, o)
	case *corev1.Node:
		s.nodes = append(s.nodes, o)
	case *v1alpha1.Peering:
		s.peerings = append(s.peerings, *o)
	case *v1alpha1.Migration:
		s.migrations = append(s.migrations, *o)
	case *v1alpha1.OffloadPolicy:
		s.policies = append(s.policies, *o)
	case *v1alpha1.VolumeTransfer:
		if s.scope.includes(o.Spec.Namespace) {
			s.transfers = append(s.transfers, *o)
		}
	case *corev1.PersistentVolume:
		if claim := o.Spec.ClaimRef; s.scope.namespaces == nil || (claim != nil && s.scope.includes(claim.Namespace)) {
			s.pvs = append(s.pvs, o)
		}
	case *mcs.ServiceExport:
		s.exports = append(s.exports, *o)
	case *mcs.ServiceImport:
		s.imports = append(s.imports, *o)
	case *discoveryv1.EndpointSlice:
		s.endpoints = append(s.endpoints, *o)
	case *coordinationv1.Lease:
		s.lease = o
	case *appsv1.Deployment:
		s.controller = o
	case *corev1.Namespace:
		s.agentNamespace = o
	}
}

func (s *snapshot) has(resource string) bool { return s.availability[resource] == listed }
