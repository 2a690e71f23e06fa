package view

import (
	"context"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Hostnames reverses clusterset.HostName for the pods of headless imports, this cluster's and those of its tenants. It
// computes each hash itself, so a forged EndpointSlice cannot rename another tenant's pod. Safe for concurrent use.
type Hostnames struct {
	slices *boundedCache[*discoveryv1.EndpointSlice]
	stale  atomic.Bool

	mu     sync.Mutex
	byHash map[string]string // guarded by mu
}

// NewHostnames returns a Hostnames that is empty before Run.
func NewHostnames(log *zap.Logger) *Hostnames {
	h := &Hostnames{}
	h.slices = newBoundedCache(Config{Log: log, Changed: func() { h.stale.Store(true) }},
		"EndpointSlices of headless imports", nil, trimHostnames)
	return h
}

// Run watches the EndpointSlices until ctx is done. Call it once.
func (h *Hostnames) Run(ctx context.Context, client kubernetes.Interface) {
	h.slices.lw = informer.ListWatch(client, client.DiscoveryV1().EndpointSlices(metav1.NamespaceAll),
		func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.LabelHostnamesOf })
	h.slices.run(ctx)
}

// Lookup returns HOSTNAME.CLUSTER for a result of clusterset.HostName, or "" if the pod is unknown.
func (h *Hostnames) Lookup(hash string) string {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.stale.Swap(false) {
		h.byHash = map[string]string{}
		for _, s := range h.slices.list() {
			cluster := s.Labels[v1alpha1.LabelHostnamesOf]
			for _, e := range s.Endpoints {
				h.byHash[clusterset.HostName(*e.Hostname, cluster)] = *e.Hostname + "." + cluster
			}
		}
	}

	return h.byHash[hash]
}

// trimHostnames keeps the cluster and the hostnames of a slice, and returns its size.
func trimHostnames(s *discoveryv1.EndpointSlice) int {
	var endpoints []discoveryv1.Endpoint
	for _, e := range s.Endpoints {
		if e.Hostname != nil {
			endpoints = append(endpoints, discoveryv1.Endpoint{Hostname: e.Hostname})
		}
	}

	*s = discoveryv1.EndpointSlice{ObjectMeta: trimMeta(&s.ObjectMeta, v1alpha1.LabelHostnamesOf), Endpoints: endpoints}
	if len(endpoints) == 0 || len(validation.IsDNS1123Label(s.Labels[v1alpha1.LabelHostnamesOf])) > 0 {
		return 0
	}
	return objectBytes + len(endpoints)*2*addressBytes // the endpoint, and its entry in byHash
}
