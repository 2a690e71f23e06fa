package view

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestEnsureSlotEndpoint(t *testing.T) {
	service := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: SlotServiceName(0)},
		Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{
			{Name: "udp", Protocol: corev1.ProtocolUDP, Port: 51820}, {Name: "tls", Protocol: corev1.ProtocolTCP, Port: 443},
		}},
	}

	client := informertest.NewClientset(service)
	v := &View{cfg: Config{Client: client, Node: "worker-1"}}
	if exists, err := v.EnsureSlotEndpoint(t.Context(), 1, netip.MustParseAddr("192.0.2.1"), 51821); exists || err != nil {
		t.Errorf("slot without a Service: got %v, %v; want false, nil", exists, err)
	}

	for _, node := range []string{"192.0.2.1", "192.0.2.1", "192.0.2.2"} { // acquired, unchanged, taken over
		if exists, err := v.EnsureSlotEndpoint(t.Context(), 0, netip.MustParseAddr(node), 51820); !exists || err != nil {
			t.Fatalf("set the endpoint to %s: %v, %v", node, exists, err)
		}
		slice, err := client.DiscoveryV1().EndpointSlices(v1alpha1.SystemNamespace).Get(t.Context(), SlotServiceName(0),
			metav1.GetOptions{})
		if err != nil || !isSliceUpToDate(slice, "worker-1", netip.MustParseAddr(node), 51820, service) ||
			slice.Labels[discoveryv1.LabelServiceName] != SlotServiceName(0) {
			t.Errorf("the slice does not point to %s: %v %+v", node, err, slice)
		}
	}

	slice, err := client.DiscoveryV1().EndpointSlices(v1alpha1.SystemNamespace).Get(t.Context(), SlotServiceName(0), metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	unnamed := slice.DeepCopy()
	unnamed.Endpoints[0].NodeName = nil
	if isSliceUpToDate(unnamed, "worker-1", netip.MustParseAddr("192.0.2.2"), 51820, service) {
		t.Error("the slice of an older agent counts as up to date without a nodeName")
	}

	service.Spec.Ports[0].Protocol = corev1.ProtocolTCP
	if isSliceUpToDate(slice, "worker-1", netip.MustParseAddr("192.0.2.2"), 51820, service) {
		t.Error("the slice counts as up to date after the Service's protocol changed")
	}

	writes := 0
	for _, a := range client.Actions() {
		if a.GetVerb() == "patch" {
			writes++
		}
	}

	if writes != 2 {
		t.Errorf("%d writes, want 2: one per holder", writes)
	}
}
