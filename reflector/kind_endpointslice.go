package reflector

import (
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func endpointSliceConfig() kindConfig[*discoveryv1.EndpointSlice] {
	return kindConfig[*discoveryv1.EndpointSlice]{
		kind:    kindEndpointSlice,
		copyAll: true,
		// The peer's EndpointSlice controller copies the Service's labels, including the origin label, to its own
		// slices.
		copyLabels: labels.Set{discoveryv1.LabelManagedBy: translate.ManagedBySpillway},
		listWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.DiscoveryV1().EndpointSlices(namespace), tweak)
		},
		client: func(c kubernetes.Interface, namespace string) objectClient[*discoveryv1.EndpointSlice] {
			return c.DiscoveryV1().EndpointSlices(namespace)
		},
		indexers:      outsideIndex(),
		translate:     translate.EndpointSlice,
		equal:         translate.EndpointSliceEqual,
		needsRecreate: translate.EndpointSliceReplace,
		summarize:     summarizeEndpointSlice,
		trimCopy:      func(o *discoveryv1.EndpointSlice) { translate.TrimMeta(&o.ObjectMeta) },
	}
}
