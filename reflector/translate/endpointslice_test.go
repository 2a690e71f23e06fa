package translate_test

import (
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// TestEndpointSlice_CustomEndpoints checks that the slice also lists twins, which the peer cannot find without a
// selector.
func TestEndpointSlice_CustomEndpoints(t *testing.T) {
	external := serviceEnv
	external.MapOwn = nil
	for name, row := range map[string]struct {
		endpoint discoveryv1.Endpoint
		env      translate.Env
		want     string
	}{
		"in this peer":                      {endpoint("far", "10.3.2.4"), serviceEnv, "100.73.2.4"},
		"in this peer, on a joined network": {endpoint("far", "10.3.2.4"), external, "10.3.2.4"},
		"in a peer, without nodeName":       {endpoint("", "10.3.2.4"), serviceEnv, "100.73.2.4"},
		"in another peer":                   {endpoint("other", "10.3.2.5"), serviceEnv, "100.73.2.5"},
		"at home":                           {endpoint("home-1", "10.1.2.3"), serviceEnv, "100.71.2.3"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, manager := range []string{"", "endpointslicemirroring-controller.k8s.io", "operator.example.org"} {
				slice := localSlice(row.endpoint)
				slice.Labels[discoveryv1.LabelManagedBy] = manager
				twin := translate.EndpointSlice(slice, row.env)
				if twin == nil || twin.Endpoints[0].Addresses[0] != row.want || twin.Labels[v1alpha1.LabelCustomEndpoints] == "" {
					t.Errorf("%s, managed by %q: got %v, want the label and address %s", name, manager, twin, row.want)
				}
			}
		})
	}
}
