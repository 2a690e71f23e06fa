package view

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestBuild_OwnExportDecidesPorts checks that a peer's older export allows no more ports of local pods than this
// cluster's own export does.
func TestBuild_OwnExportDecidesPorts(t *testing.T) {
	pod := netip.MustParseAddr("10.1.1.9")
	http := []discoveryv1.EndpointPort{{Name: ptr.To("http"), Port: ptr.To[int32](8080)}}
	for name, row := range map[string]struct {
		local, remote mcs.ServiceImportType
		slicePorts    []discoveryv1.EndpointPort
		anyPort       []netip.Addr
		ports         []AllowedPort
	}{
		"only the peer's is headless": {local: mcs.ClusterSetIP, remote: mcs.Headless, slicePorts: http,
			ports: []AllowedPort{{pod, 6, 8080}}},
		"both are headless": {local: mcs.Headless, remote: mcs.Headless, slicePorts: http, anyPort: []netip.Addr{pod}},
		"neither is headless": {local: mcs.ClusterSetIP, remote: mcs.ClusterSetIP, slicePorts: http,
			ports: []AllowedPort{{pod, 6, 8080}}},
		"the pod lacks the port": {local: mcs.ClusterSetIP, remote: mcs.ClusterSetIP},
	} {
		t.Run(name, func(t *testing.T) {
			export := func(kind mcs.ServiceImportType, created int64) clusterset.Export {
				return clusterset.Export{
					Namespace: "shop", Name: "web", Created: metav1.NewTime(time.Unix(created, 0)), Type: kind,
					Ports: []mcs.ServicePort{{Name: "http", Protocol: corev1.ProtocolTCP, Port: 80}},
				}
			}

			local := export(row.local, 2000)
			local.Slices = []clusterset.Slice{{
				Name: "web-1", AddressType: discoveryv1.AddressTypeIPv4, Ports: row.slicePorts,
				Endpoints: []discoveryv1.Endpoint{{Addresses: []string{pod.String()}, NodeName: ptr.To("worker-1")}},
			}}

			merged := clusterset.Merge([]clusterset.ClusterExport{{Cluster: "id-east", Export: local},
				{Cluster: "id-west", Export: export(row.remote, 1000)}})
			written := merged.EndpointSlices(merged.ServiceImport(nil), "id-east", "west")
			for _, offloaded := range []bool{false, true} {
				in := exampleInput()
				in.pods = nil
				in.slices = nil
				in.exchangeSlices = written
				in.peerings[0].Spec.Services = &v1alpha1.ServiceExchange{Namespaces: []string{"shop"}}
				in.peerings[0].Status.Tunnel.OpenPorts = v1alpha1.OpenPortsService
				if offloaded {
					in.slices = written
				}
				if got := build(trimmed(in)).Peers[0]; !slices.Equal(got.Reachable, row.anyPort) || !slices.Equal(got.Ports, row.ports) {
					t.Errorf("namespace offloaded %t: all ports of %v and %v are open, want %v and %v", offloaded,
						got.Reachable, got.Ports, row.anyPort, row.ports)
				}
			}
		})
	}
}
