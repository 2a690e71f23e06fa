package tenant

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	discoveryv1 "k8s.io/api/discovery/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/runtime/fairqueue"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// providerFieldManager is the field manager for the provider's changes to twins. It differs from the consumer's, which
// would otherwise treat those changes as its own.
const providerFieldManager = "spillway-provider"

// indexOrigin indexes EndpointSlices by the consumer's cluster id.
const indexOrigin = "origin"

// HomeEndpoints manages the readiness of the endpoints that consumers reflect from home. While the tunnel to a consumer
// is down, they are unreachable and the consumer cannot update them. The provider therefore marks them not ready, and
// restores them afterwards.
type HomeEndpoints struct {
	client kubernetes.Interface
	log    *zap.Logger
	slices *informer.Cache[*discoveryv1.EndpointSlice]
	queue  workqueue.TypedRateLimitingInterface[types.NamespacedName]

	mu   sync.Mutex
	lost map[string]lostConsumer // guarded by mu; by cluster id
}

// lostConsumer is a consumer whose tunnel is down. Its endpoints in the reachable CIDRs are in other peers and still
// work.
type lostConsumer struct{ reachable []netip.Prefix }

// NewHomeEndpoints returns a HomeEndpoints. It does nothing until Run is called.
func NewHomeEndpoints(client kubernetes.Interface, log *zap.Logger) *HomeEndpoints {
	f := &HomeEndpoints{
		client: client, log: log, lost: map[string]lostConsumer{},
		queue: fairqueue.NewNamespaced("endpoints", 20*time.Millisecond, 10*time.Second),
	}
	reflected := labels.Set{discoveryv1.LabelManagedBy: v1alpha1.ManagedBySpillway}.String()
	f.slices = informer.New(informer.Options[*discoveryv1.EndpointSlice]{
		Name: "reflected endpointslices",
		ListWatch: informer.ListWatch(client, client.DiscoveryV1().EndpointSlices(""),
			func(o *metav1.ListOptions) { o.LabelSelector = reflected }),
		Trim: trimSlice, PageSize: informer.UserPageSize,
		Indexers: cache.Indexers{indexOrigin: func(obj any) ([]string, error) {
			return []string{obj.(*discoveryv1.EndpointSlice).Labels[v1alpha1.LabelOrigin]}, nil
		}},
		Changed: func(_, slice *discoveryv1.EndpointSlice) {
			if slice != nil {
				f.queue.Add(types.NamespacedName{Namespace: slice.Namespace, Name: slice.Name})
			}
		},
	})
	return f
}

// Set records whether the tunnel to a consumer is down, and which of its CIDRs are still reachable. It does not block.
func (f *HomeEndpoints) Set(origin string, lost bool, reachable []netip.Prefix) {
	f.mu.Lock()
	before, wasLost := f.lost[origin]
	changed := wasLost != lost || (lost && !slices.Equal(before.reachable, reachable))
	if lost {
		f.lost[origin] = lostConsumer{reachable}
	} else {
		delete(f.lost, origin)
	}
	f.mu.Unlock()

	if !changed {
		return
	}

	for _, s := range f.slices.Index(indexOrigin, origin) {
		f.queue.Add(types.NamespacedName{Namespace: s.Namespace, Name: s.Name})
	}
}

// reachabilityCheck returns a predicate for the reachable endpoints of a consumer, or nil if all are reachable.
func (f *HomeEndpoints) reachabilityCheck(origin string) func(discoveryv1.Endpoint) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	consumer, lost := f.lost[origin]
	if !lost {
		return nil
	}

	return func(e discoveryv1.Endpoint) bool {
		return len(e.Addresses) > 0 && !slices.ContainsFunc(e.Addresses, func(text string) bool {
			a, err := netip.ParseAddr(text)
			return err != nil || !slices.ContainsFunc(consumer.reachable, func(r netip.Prefix) bool { return r.Contains(a) })
		})
	}
}

// Run processes EndpointSlices until ctx is done, and waits for its workers.
func (f *HomeEndpoints) Run(ctx context.Context) {
	loop.RunAll(ctx, f.slices.Run, loop.Workers[types.NamespacedName]{
		Queue: f.queue, Count: 4,
		Reconcile: func(ctx context.Context, name types.NamespacedName) (time.Duration, error) {
			return 0, f.sync(ctx, name)
		},
		OnError: func(name types.NamespacedName, _ int, err error) {
			f.log.Debug("readiness of reflected endpoints not updated", zap.Stringer("endpointslice", name), zap.Error(err))
		},
	}.Run)
}

func (f *HomeEndpoints) sync(ctx context.Context, name types.NamespacedName) error {
	cached, ok := f.slices.Get(name.Namespace, name.Name)
	if !ok {
		return nil
	}

	isReachable := f.reachabilityCheck(cached.Labels[v1alpha1.LabelOrigin])
	if _, marked := cached.Annotations[v1alpha1.AnnotationEndpointsSaid]; isReachable == nil && !marked {
		return nil
	}

	live, err := f.client.DiscoveryV1().EndpointSlices(name.Namespace).Get(ctx, name.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("get EndpointSlice %s: %w", name, err)
	}

	patch, err := readinessPatch(live, isReachable)
	if patch == nil || err != nil {
		return err
	}

	_, err = f.client.DiscoveryV1().EndpointSlices(name.Namespace).Patch(ctx, name.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: providerFieldManager})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("patch EndpointSlice %s: %w", name, err)
	}
	return nil
}

// readinessPatch returns the patch that marks the unreachable endpoints of a reflected slice not ready, or nil if
// nothing changes. The consumer's conditions are saved in an annotation. A nil isReachable restores them.
func readinessPatch(live *discoveryv1.EndpointSlice, isReachable func(discoveryv1.Endpoint) bool) ([]byte, error) {
	saved, marked := live.Annotations[v1alpha1.AnnotationEndpointsSaid]
	if isReachable == nil && !marked {
		return nil, nil
	}

	var conditions []discoveryv1.EndpointConditions
	if !marked {
		for _, e := range live.Endpoints {
			conditions = append(conditions, e.Conditions)
		}
	} else if json.Unmarshal([]byte(saved), &conditions) != nil || len(conditions) != len(live.Endpoints) {
		conditions = nil // the annotation or the endpoints were modified; the consumer will fix the slice
	}

	endpoints := live.DeepCopy().Endpoints
	for i := range endpoints {
		if conditions != nil {
			endpoints[i].Conditions = conditions[i]
		}
		if isReachable != nil && !isReachable(endpoints[i]) {
			endpoints[i].Conditions = discoveryv1.EndpointConditions{
				Ready: ptr.To(false), Serving: ptr.To(false), Terminating: endpoints[i].Conditions.Terminating,
			}
		}
	}

	var annotation any // null removes the annotation
	if isReachable != nil {
		if conditions == nil || apiequality.Semantic.DeepEqual(endpoints, live.Endpoints) {
			return nil, nil
		}
		text, err := json.Marshal(conditions)
		if err != nil {
			return nil, fmt.Errorf("encode the conditions of EndpointSlice %s: %w", live.Name, err)
		}
		annotation = string(text)
	}

	return json.Marshal(map[string]any{
		"metadata": map[string]any{
			"resourceVersion": live.ResourceVersion, "annotations": map[string]any{v1alpha1.AnnotationEndpointsSaid: annotation},
		},
		"endpoints": endpoints,
	})
}
