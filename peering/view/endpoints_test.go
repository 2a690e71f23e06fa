package view

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestBuild_EndpointsWithoutNodeName checks that the pod's node allows such an endpoint, and that the gateway
// masquerades only those outside the cluster.
func TestBuild_EndpointsWithoutNodeName(t *testing.T) {
	for name, row := range map[string]struct {
		node, address   string
		fromCNI         bool
		ports, external string
	}{
		"a pod of the gateway":                  {"worker-1", "10.1.1.9", false, "[{10.1.1.9 6 5432}]", "[]"},
		"a pod of a worker, on the gateway":     {"worker-1", "10.1.2.9", false, "[]", "[]"},
		"a pod of a worker, on that worker":     {"worker-2", "10.1.2.9", false, "[{10.1.2.9 6 5432}]", "[]"},
		"in no node's pod CIDR":                 {"worker-1", "10.1.9.9", false, "[]", "[{10.1.9.9 6 5432}]"},
		"CIDRs from the CNI, on the gateway":    {"worker-1", "10.1.7.9", true, "[]", "[]"},
		"CIDRs from the CNI, on the pod's node": {"worker-2", "10.1.7.9", true, "[{10.1.7.9 6 5432}]", "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			in := exampleInput()
			restrictToPort(&in, new(int32(5432)), nil)
			in.self = row.node
			in.slices[0].Endpoints = []discoveryv1.Endpoint{{Addresses: []string{row.address}}}
			if row.fromCNI {
				in.peerings[0].Status.Tunnel.PodSource = string(podnet.Calico)
				in.podCIDRs = map[string]string{"worker-2": "10.1.7.0/26"}
			}

			got := build(trimmed(in)).Peers[0]
			if fmt.Sprint(got.Ports) != row.ports || fmt.Sprint(got.Doors) != row.external {
				t.Errorf("%s: ports %v and external ports %v, want %s and %s", name, got.Ports, got.Doors, row.ports, row.external)
			}
		})
	}
}

// TestBuild_ShortcutToCustomEndpoints checks that a shortcut reaches a tenant's pod behind a Service without a
// selector, and no other pod.
func TestBuild_ShortcutToCustomEndpoints(t *testing.T) {
	in := exampleInput()
	far := in.peerings[0]
	pods := exampleSnapshot().Pods[0]
	far.Name = "far"
	far.Spec.ClusterID = "id-far"

	home := far.DeepCopy()
	home.Name = "home"
	home.Spec.ClusterID = "id-home"
	home.Spec.Borrow = nil
	home.Spec.Tunnel.Aliases = []v1alpha1.Alias{{Range: "100.80.0.0/16", As: "100.90.0.0/16"},
		{Range: "100.99.0.0/16", As: "100.92.0.0/16"}}
	home.Spec.Tunnel.Remote.Ranges = []v1alpha1.NetworkRange{
		{CIDR: "100.80.0.0/16", Kind: v1alpha1.RangeNodes, StandsFor: network.CIDRDigest("id-far", pods)},
		// home's alias of this cluster's pod CIDR
		{CIDR: "100.99.0.0/16", Kind: v1alpha1.RangeNodes, StandsFor: network.CIDRDigest("id-east", pods)},
	}

	home.Status.Tenant = &v1alpha1.Tenant{Namespaces: []v1alpha1.TenantNamespace{{Name: "shop", RemoteName: "shop-1f2e"}}}
	far.Spec.Tunnel.Remote.Shortcuts = []v1alpha1.Shortcut{{Range: pods.String(), As: "100.91.0.0/16",
		Tenant: network.CIDRDigest("id-home", pods)}}
	far.Status.Tunnel.Local.OpenShortcuts = []string{"100.91.0.0/16"}
	in.peerings = append(in.peerings, home)
	in.pods = append(in.pods, &corev1.Pod{Status: corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: "10.1.1.6"}}}})
	in.pods[0].Namespace = "shop-1f2e"

	in.tenantSlices = []*discoveryv1.EndpointSlice{{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop-1f2e",
			Labels: map[string]string{v1alpha1.LabelOrigin: "id-home", v1alpha1.LabelCustomEndpoints: "true"}},
		Ports:     []discoveryv1.EndpointPort{{Port: new(int32(5432))}},
		Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"100.92.1.5"}}, {Addresses: []string{"100.92.1.6"}}},
	}}

	if got := build(trimmed(in)).Peers[0].Opened; len(got) != 1 || fmt.Sprint(got[0].Ports) != "[{10.1.1.5 6 5432}]" {
		t.Errorf("inbound shortcuts %v, want port 5432 of the tenant's pod", got)
	}
}
