package clusterset

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// endpoints returns n endpoints in zone a, with addresses in 10.network.0.0/24.
func endpoints(network, n int, hinted bool) []discoveryv1.Endpoint {
	var out []discoveryv1.Endpoint
	for i := range n {
		e := discoveryv1.Endpoint{Addresses: []string{fmt.Sprintf("10.%d.0.%d", network, i+1)}, Zone: ptr.To("a")}
		if hinted {
			e.Hints = &discoveryv1.EndpointHints{ForZones: []discoveryv1.ForZone{{Name: "a"}}}
		}
		out = append(out, e)
	}
	return out
}

func TestJoinedSlices_ReadyRemoteEndpoints(t *testing.T) {
	for name, row := range map[string]struct {
		join          string
		local, remote int
		want          int
	}{
		"always":                           {"Always", 2, 3, 3},
		"a fallback that is not needed":    {"Fallback", 2, 3, 0},
		"a fallback":                       {"fallback", 0, 3, 3},
		"a share":                          {"25%", 6, 9, 2},
		"share too small for one endpoint": {" 10 %", 1, 9, 0},
		"share is rounded":                 {"33%", 1, 9, 1},
		"too few remote endpoints":         {"90%", 5, 3, 3},
		"share without local endpoints":    {"25%", 0, 3, 3},
		"100% is invalid":                  {"100%", 2, 3, -1},
		"0% is invalid":                    {"0%", 2, 3, -1},
		"unknown value":                    {"Sometimes", 2, 3, -1},
		"half":                             {"50%", 4, 9, 4},
	} {
		t.Run(name, func(t *testing.T) {
			service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web",
				Annotations: map[string]string{v1alpha1.AnnotationJoin: row.join}}}
			local := []*discoveryv1.EndpointSlice{{AddressType: discoveryv1.AddressTypeIPv4, Endpoints: endpoints(1, row.local, false)}}
			merged := Import{Namespace: "shop", Name: "web", Slices: []ClusterSlice{
				{"east", Slice{Name: "own", AddressType: discoveryv1.AddressTypeIPv4, Endpoints: local[0].Endpoints}},
				{"west", Slice{Name: "w", AddressType: discoveryv1.AddressTypeIPv4, Endpoints: endpoints(2, row.remote, false)}},
			}}

			got := merged.JoinedSlices(service, "east", local)
			if row.want < 0 {
				if got != nil {
					t.Errorf("%d slices, want none", len(got))
				}
				return
			}

			if len(got) != 1 || CountReady(got) != row.want || len(got[0].Endpoints) != row.remote {
				t.Fatalf("%d of %d endpoints are ready, want %d", CountReady(got), len(got[0].Endpoints), row.want)
			}
			if diff := cmp.Diff(got, merged.JoinedSlices(service, "east", local)); diff != "" {
				t.Errorf("a second call returns other slices: %s", diff)
			}
		})
	}
}

// kube-proxy ignores all hints if one endpoint has none, so remote endpoints get hints if the local ones have them.
func TestJoinedSlices_TopologyHints(t *testing.T) {
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web",
		Annotations: map[string]string{v1alpha1.AnnotationJoin: "Always"}}}
	remote := endpoints(2, 2, false)
	remote[1].Zone = nil

	merged := Import{Name: "web", Slices: []ClusterSlice{{"west",
		Slice{Name: "w", AddressType: discoveryv1.AddressTypeIPv4, Endpoints: remote}}}}
	for hinted, want := range map[bool][]string{true: {"a", "west"}, false: {"", ""}} {
		t.Run(fmt.Sprint(hinted), func(t *testing.T) {
			local := []*discoveryv1.EndpointSlice{{AddressType: discoveryv1.AddressTypeIPv4, Endpoints: endpoints(1, 2, hinted)}}
			var zones []string
			for _, e := range merged.JoinedSlices(service, "east", local)[0].Endpoints {
				zone := ""
				if e.Hints != nil {
					zone = e.Hints.ForZones[0].Name
				}
				zones = append(zones, zone)
			}

			if diff := cmp.Diff(want, zones); diff != "" {
				t.Errorf("local endpoints have hints: %t: %s", hinted, diff)
			}
		})
	}

	merged.Spec.TrafficDistribution = ptr.To(corev1.ServiceTrafficDistributionPreferClose)
	for _, e := range merged.EndpointSlices(merged.ServiceImport(nil), "east", "")[0].Endpoints {
		if e.Hints == nil {
			t.Errorf("endpoint %s of an import with trafficDistribution has no hints", e.Addresses[0])
		}
	}
}

func TestSharingOf(t *testing.T) {
	for name, row := range map[string]struct {
		labels, annotations map[string]string
		want                Sharing
	}{
		"nothing": {nil, nil, Sharing{}},
		"Cilium":  {nil, map[string]string{"service.cilium.io/global": "true"}, Sharing{Export: true, Join: "Always"}},
		"Cilium, local affinity": {nil, map[string]string{"service.cilium.io/global": "true",
			"service.cilium.io/affinity": "local"}, Sharing{Export: true, Join: "Fallback"}},
		"Cilium, not shared": {nil,
			map[string]string{"service.cilium.io/global": "true", "service.cilium.io/shared": "false"}, Sharing{Join: "Always"}},
		"Linkerd": {map[string]string{"mirror.linkerd.io/exported": "true"}, nil, Sharing{Export: true}},
		"Istio":   {map[string]string{"istio.io/global": "true"}, nil, Sharing{Export: true, Join: "Always"}},
		"join overrides Istio": {map[string]string{"istio.io/global": "true"},
			map[string]string{v1alpha1.AnnotationJoin: "Fallback"}, Sharing{Export: true, Join: "Fallback"}},
		"a twin": {map[string]string{"istio.io/global": "true", v1alpha1.LabelOrigin: "x"}, nil, Sharing{}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := SharingOf(&corev1.Service{ObjectMeta: metav1.ObjectMeta{Labels: row.labels,
				Annotations: row.annotations}}); got != row.want {
				t.Errorf("%s: %+v, want %+v", name, got, row.want)
			}
		})
	}
}
