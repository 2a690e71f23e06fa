// Package ready serves health checks for global load balancers, which cannot see pods: it reports whether an exported
// Service with a public name has ready endpoints in this cluster. Requests are not authenticated and are served from
// caches. Other Services are never revealed.
//
//	services, err := ready.New(config, client)
//	go services.Run(ctx)
//	err = httpserver.Run(ctx, listener, httpserver.Config{Handler: services, …})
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

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Path is the URL prefix, which is followed by NAMESPACE/NAME of a Service.
const Path = "/services/"

const indexService = "service"

// Services is the HTTP handler for the Services of one cluster. It is safe for concurrent use.
type Services struct {
	exports *informer.Cache[*mcs.ServiceExport]
	// endpoints starts only when the first public name appears.
	endpoints  *informer.Cache[*discoveryv1.EndpointSlice]
	needed     chan struct{}
	neededOnce sync.Once
}

// New returns a Services whose caches are empty until Run. client must be created from config.
func New(config *rest.Config, client kubernetes.Interface) (*Services, error) {
	mcsClient, err := mcsclient.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create ServiceExport client: %w", err)
	}
	return newServices(mcsClient, client), nil
}

func newServices(mcsClient mcsclient.MulticlusterV1beta1Interface, client kubernetes.Interface) *Services {
	s := &Services{needed: make(chan struct{})}
	s.exports = informer.New(informer.Options[*mcs.ServiceExport]{
		Name:      "serviceexports with public names",
		ListWatch: informer.IfServed(informer.ListWatch(mcsClient, mcsClient.ServiceExports(metav1.NamespaceAll), nil)),
		Changed: func(_, export *mcs.ServiceExport) {
			if isPublic(export) {
				s.neededOnce.Do(func() { close(s.needed) })
			}
		},
	})

	s.endpoints = informer.New(informer.Options[*discoveryv1.EndpointSlice]{
		Name: "endpoints of public names",
		// The EndpointSlices that Spillway creates point at other clusters.
		ListWatch: informer.ListWatch(client, client.DiscoveryV1().EndpointSlices(metav1.NamespaceAll),
			func(o *metav1.ListOptions) { o.LabelSelector = "!" + v1alpha1.LabelExchange }),
		Trim: func(o *discoveryv1.EndpointSlice) {
			o.Annotations = nil
			o.ManagedFields = nil
			o.OwnerReferences = nil
			o.Ports = nil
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

// isPublic reports whether export, which may be nil, has a public name.
func isPublic(export *mcs.ServiceExport) bool {
	if export == nil || export.DeletionTimestamp != nil {
		return false
	}
	names, _ := clusterset.PublicNames(export)
	return len(names) > 0
}

// Run runs the informers until ctx is done.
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

// Synced reports whether the needed caches have synced. It returns true for a nil receiver.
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

// ServeHTTP responds with 200 if a public Service has ready endpoints in this cluster, and with 503 if it has none.
// Everything else gets 404, whether it exists or not.
func (s *Services) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Connection", "close") // idle connections would use up the connection limit
	key, found := strings.CutPrefix(r.URL.Path, Path)
	namespace, name, _ := strings.Cut(key, "/")
	export, _ := s.exports.Get(namespace, name)
	unsupportedMethod := r.Method != http.MethodGet && r.Method != http.MethodHead
	if !found || namespace == "" || !isPublic(export) || unsupportedMethod {
		http.NotFound(w, r)
		return
	}

	var all []clusterset.Slice
	for _, slice := range s.endpoints.Index(indexService, key) {
		all = append(all, clusterset.Slice{AddressType: slice.AddressType, Endpoints: slice.Endpoints})
	}

	count := clusterset.CountReadyPods(all)
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	if count == 0 {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_, _ = fmt.Fprintf(w, "ready: %d\n", count) // fails only if the client disconnected
}
