// Package ready answers over HTTP whether exported Services with public names have ready endpoints in this cluster: global load balancers ask, which
// do not see pods. It answers anybody, from memory, and about no other Service. It does not know who asks, nor what follows.
//
//	services, err := ready.New(config, client)
//	go services.Run(ctx)
//	err = serve.Run(ctx, listener, serve.Config{Handler: services, …})
package ready

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Path and NAMESPACE/NAME are where it is asked about a Service.
const Path = "/services/"

const indexService = "service"

// Services are those of one cluster. Safe for concurrent use.
type Services struct {
	exports *informer.Cache[*mcs.ServiceExport]
	// endpoints runs from the first public name on.
	endpoints *informer.Cache[*discoveryv1.EndpointSlice]
	needed    chan struct{}
	need      sync.Once
}

// New returns Services that know nothing before Run. client is made from config.
func New(config *rest.Config, client kubernetes.Interface) (*Services, error) {
	kinds, err := mcsclient.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("make client for exported Services: %w", err)
	}
	return newServices(kinds, client), nil
}

func newServices(kinds mcsclient.MulticlusterV1beta1Interface, client kubernetes.Interface) *Services {
	s := &Services{needed: make(chan struct{})}
	s.exports = informer.New(informer.Options[*mcs.ServiceExport]{
		Name: "serviceexports with public names", ListWatch: informer.IfServed(informer.ListWatch(kinds, kinds.ServiceExports(metav1.NamespaceAll), nil)),
		Changed: func(_, now *mcs.ServiceExport) {
			if public(now) {
				s.need.Do(func() { close(s.needed) })
			}
		},
	})
	s.endpoints = informer.New(informer.Options[*discoveryv1.EndpointSlice]{
		Name: "endpoints of public names",
		// Those that Spillway makes lead to other clusters.
		ListWatch: informer.ListWatch(client, client.DiscoveryV1().EndpointSlices(metav1.NamespaceAll), func(o *metav1.ListOptions) { o.LabelSelector = "!" + v1alpha1.LabelExchange }),
		Trim: func(o *discoveryv1.EndpointSlice) {
			o.Annotations, o.ManagedFields, o.OwnerReferences, o.Ports = nil, nil, nil, nil
			for i := range o.Endpoints {
				o.Endpoints[i] = discoveryv1.Endpoint{Conditions: discoveryv1.EndpointConditions{Ready: o.Endpoints[i].Conditions.Ready}}
			}
		},
		Indexers: cache.Indexers{indexService: func(obj any) ([]string, error) {
			o := obj.(*discoveryv1.EndpointSlice)
			return []string{o.Namespace + "/" + o.Labels[discoveryv1.LabelServiceName]}, nil
		}},
	})
	return s
}

// public says whether anybody may ask about a Service; nil is none.
func public(wish *mcs.ServiceExport) bool {
	if wish == nil || wish.DeletionTimestamp != nil {
		return false
	}
	names, _ := clusterset.PublicNames(wish)
	return len(names) > 0
}

// Run follows the cluster until ctx ends.
func (s *Services) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.exports.Run(ctx) })
	select {
	case <-ctx.Done():
	case <-s.needed:
		s.endpoints.Run(ctx)
	}
}

// Synced says whether everything is known that may be asked. Nil knows all of nothing.
func (s *Services) Synced() bool {
	if s == nil {
		return true
	}
	if !s.exports.HasSynced() {
		return false
	}
	select {
	case <-s.needed:
		return s.endpoints.HasSynced()
	default:
		return true
	}
}

// ServeHTTP answers 200 if a Service has ready endpoints here, and 503 if it has none. All else is not found, whether it exists or not.
func (s *Services) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Connection", "close") // a few who keep theirs would be in the way of others
	key, found := strings.CutPrefix(r.URL.Path, Path)
	namespace, name, _ := strings.Cut(key, "/")
	wish, _ := s.exports.Get(namespace, name)
	if !found || namespace == "" || !public(wish) || r.Method != http.MethodGet && r.Method != http.MethodHead {
		http.NotFound(w, r)
		return
	}
	var all []clusterset.Slice
	for _, slice := range s.endpoints.Index(indexService, key) {
		all = append(all, clusterset.Slice{AddressType: slice.AddressType, Endpoints: slice.Endpoints})
	}
	count := clusterset.ReadyIn(all)
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	if count == 0 {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_, _ = fmt.Fprintf(w, "ready: %d\n", count) // the reader went away
}
