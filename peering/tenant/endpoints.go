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

	"github.com/spillway-dev/spillway/internal/fairqueue"
	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// managerEndpoints writes the conditions of reflected endpoints. It is another than that of consumers, which would take
// what it wrote for their own.
const managerEndpoints = "spillway-provider"

// indexOrigin files EndpointSlices under the consumer's cluster id.
const indexOrigin = "origin"

// FarEndpoints are the endpoints at home of the consumers of this cluster, as they reflected them. While the tunnel to a
// consumer is down nobody reaches them, and the consumer cannot say so: this provider then turns them not ready, and back.
type FarEndpoints struct {
	client kubernetes.Interface
	log    *zap.Logger
	slices *informer.Cache[*discoveryv1.EndpointSlice]
	queue  workqueue.TypedRateLimitingInterface[types.NamespacedName]

	mu   sync.Mutex
	lost map[string]lostHome // guarded by mu; by cluster id
}

// lostHome is a consumer that is not reached. What it has in the ranges beside is.
type lostHome struct{ beside []netip.Prefix }

// NewFarEndpoints returns FarEndpoints that do nothing before Run.
func NewFarEndpoints(client kubernetes.Interface, log *zap.Logger) *FarEndpoints {
	f := &FarEndpoints{
		client: client, log: log, lost: map[string]lostHome{},
		queue: fairqueue.OfNames("endpoints", 20*time.Millisecond, 10*time.Second),
	}
	reflected := labels.Set{discoveryv1.LabelManagedBy: v1alpha1.ManagedBySpillway}.String()
	f.slices = informer.New(informer.Options[*discoveryv1.EndpointSlice]{
		Name:      "reflected endpointslices",
		ListWatch: informer.ListWatch(client, client.DiscoveryV1().EndpointSlices(""), func(o *metav1.ListOptions) { o.LabelSelector = reflected }),
		Trim:      trimSlice, PageSize: informer.UserPageSize,
		Indexers: cache.Indexers{indexOrigin: func(obj any) ([]string, error) {
			return []string{obj.(*discoveryv1.EndpointSlice).Labels[v1alpha1.LabelOrigin]}, nil
		}},
		Changed: func(_, now *discoveryv1.EndpointSlice) {
			if now != nil {
				f.queue.Add(types.NamespacedName{Namespace: now.Namespace, Name: now.Name})
			}
		},
	})
	return f
}

// Set says whether the tunnel to a consumer is down, and in which ranges its endpoints are reached all the same. It does not block.
func (f *FarEndpoints) Set(origin string, lost bool, beside []netip.Prefix) {
	f.mu.Lock()
	before, was := f.lost[origin]
	changed := was != lost || lost && !slices.Equal(before.beside, beside)
	if lost {
		f.lost[origin] = lostHome{beside}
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

// reached says whether endpoints of a consumer at an address are; nil: all of them are.
func (f *FarEndpoints) reached(origin string) func(discoveryv1.Endpoint) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	home, lost := f.lost[origin]
	if !lost {
		return nil
	}
	return func(e discoveryv1.Endpoint) bool {
		return len(e.Addresses) > 0 && !slices.ContainsFunc(e.Addresses, func(text string) bool {
			a, err := netip.ParseAddr(text)
			return err != nil || !slices.ContainsFunc(home.beside, func(r netip.Prefix) bool { return r.Contains(a) })
		})
	}
}

// Run works until ctx ends; it returns when its goroutines have.
func (f *FarEndpoints) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { f.slices.Run(ctx) })
	for range 4 {
		wg.Go(func() {
			for f.work(ctx) {
			}
		})
	}
	<-ctx.Done()
	f.queue.ShutDown()
	wg.Wait()
}

func (f *FarEndpoints) work(ctx context.Context) bool {
	name, quit := f.queue.Get()
	if quit {
		return false
	}
	defer f.queue.Done(name)
	if err := f.sync(ctx, name); err != nil && ctx.Err() == nil {
		f.log.Debug("endpoints of a consumer not judged", zap.Stringer("endpointslice", name), zap.Error(err))
		f.queue.AddRateLimited(name)
		return true
	}
	f.queue.Forget(name)
	return true
}

func (f *FarEndpoints) sync(ctx context.Context, name types.NamespacedName) error {
	cached, ok := f.slices.Get(name.Namespace, name.Name)
	if !ok {
		return nil
	}
	reached := f.reached(cached.Labels[v1alpha1.LabelOrigin])
	if _, marked := cached.Annotations[v1alpha1.AnnotationEndpointsSaid]; reached == nil && !marked {
		return nil
	}
	have, err := f.client.DiscoveryV1().EndpointSlices(name.Namespace).Get(ctx, name.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("get EndpointSlice %s: %w", name, err)
	}
	patch, err := judgeEndpoints(have, reached)
	if patch == nil || err != nil {
		return err
	}
	_, err = f.client.DiscoveryV1().EndpointSlices(name.Namespace).Patch(ctx, name.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: managerEndpoints})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("patch EndpointSlice %s: %w", name, err)
	}
	return nil
}

// judgeEndpoints returns the patch that makes a reflected slice tell what can be reached; nil when it does. What the
// consumer last said is kept in an annotation meanwhile. Without reached, everything is.
func judgeEndpoints(have *discoveryv1.EndpointSlice, reached func(discoveryv1.Endpoint) bool) ([]byte, error) {
	said, marked := have.Annotations[v1alpha1.AnnotationEndpointsSaid]
	if reached == nil && !marked {
		return nil, nil
	}
	var conditions []discoveryv1.EndpointConditions
	if !marked {
		for _, e := range have.Endpoints {
			conditions = append(conditions, e.Conditions)
		}
	} else if json.Unmarshal([]byte(said), &conditions) != nil || len(conditions) != len(have.Endpoints) {
		conditions = nil // somebody changed it; the consumer puts it right
	}
	endpoints := have.DeepCopy().Endpoints
	for i := range endpoints {
		if conditions != nil {
			endpoints[i].Conditions = conditions[i]
		}
		if reached != nil && !reached(endpoints[i]) {
			endpoints[i].Conditions = discoveryv1.EndpointConditions{
				Ready: ptr.To(false), Serving: ptr.To(false), Terminating: endpoints[i].Conditions.Terminating,
			}
		}
	}
	var keep any // null removes the annotation
	if reached != nil {
		if conditions == nil || apiequality.Semantic.DeepEqual(endpoints, have.Endpoints) {
			return nil, nil
		}
		text, err := json.Marshal(conditions)
		if err != nil {
			return nil, fmt.Errorf("keep the conditions of EndpointSlice %s: %w", have.Name, err)
		}
		keep = string(text)
	}
	return json.Marshal(map[string]any{
		"metadata": map[string]any{
			"resourceVersion": have.ResourceVersion, "annotations": map[string]any{v1alpha1.AnnotationEndpointsSaid: keep},
		},
		"endpoints": endpoints,
	})
}
