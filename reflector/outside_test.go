package reflector

import (
	"fmt"
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"
)

// The peering controller needs these addresses to open the route from a peer back to itself.
func TestExternalEndpoints_OffloadedCustomEndpoints(t *testing.T) {
	custom := func(name, namespace, node, address string) *discoveryv1.EndpointSlice {
		slice := webSlice(node, address)
		slice.Name, slice.Namespace, slice.Labels[discoveryv1.LabelManagedBy] = name, namespace, "operator.example.org"
		return slice
	}
	runPair(t, objs(
		webSlice("far", "100.64.0.1"), custom("offloaded", "shop", "far", "100.64.0.2"),
		custom("at-home", "shop", "home-1", "10.1.0.3"), custom("closed", "private", "far", "100.64.0.4"),
	), nil, nil, func(l *testEnv) {
		if got, known := l.pair.home.Outside(); !known || fmt.Sprint(got) != "[100.64.0.2]" {
			t.Errorf("got %v (known: %t), want only the offloaded custom endpoint of the open namespace", got, known)
		}
	})
}
