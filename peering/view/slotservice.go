package view

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	applydiscoveryv1 "k8s.io/client-go/applyconfigurations/discovery/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// SlotServiceName returns the name of the Service, in the system namespace, that exposes a slot whose gateways peers
// cannot reach directly. The chart or the administrator creates it with type LoadBalancer or NodePort, no selector, a
// port named udp and, for TLS, one named tls.
func SlotServiceName(slot int) string { return v1alpha1.GatewayPrefix + strconv.Itoa(slot) }

// EnsureSlotEndpoint makes this node the only endpoint of a slot's Service, because packets must reach only the slot's
// holder. It reports whether the Service exists. It does not write if the EndpointSlice is up to date.
func (v *View) EnsureSlotEndpoint(ctx context.Context, slot int, addr netip.Addr, port uint16) (bool, error) {
	name := SlotServiceName(slot)
	service, err := v.cfg.Client.CoreV1().Services(v1alpha1.SystemNamespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || (err == nil && len(service.Spec.Selector) > 0) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("get Service %s: %w", name, err)
	}

	slices := v.cfg.Client.DiscoveryV1().EndpointSlices(v1alpha1.SystemNamespace)
	if old, err := slices.Get(ctx, name, metav1.GetOptions{}); err == nil && isSliceUpToDate(old, v.cfg.Node, addr, port, service) {
		return true, nil
	}
	if _, err := slices.Apply(ctx, slotEndpointSlice(service, v.cfg.Node, addr, port),
		metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true}); err != nil {
		return true, fmt.Errorf("apply EndpointSlice %s: %w", name, err)
	}
	return true, nil
}

// slotEndpointSlice returns the desired EndpointSlice of a slot's Service. Without the node's name, kube-proxy would drop
// all packets of a Service with externalTrafficPolicy Local.
func slotEndpointSlice(service *corev1.Service, node string, addr netip.Addr, port uint16) *applydiscoveryv1.EndpointSliceApplyConfiguration {
	family := discoveryv1.AddressTypeIPv4
	if addr.Is6() {
		family = discoveryv1.AddressTypeIPv6
	}

	slice := applydiscoveryv1.EndpointSlice(service.Name, service.Namespace).WithAddressType(family).
		WithLabels(map[string]string{discoveryv1.LabelServiceName: service.Name, discoveryv1.LabelManagedBy: v1alpha1.FieldManager}).
		WithEndpoints(applydiscoveryv1.Endpoint().WithAddresses(addr.String()).WithNodeName(node).
			WithConditions(applydiscoveryv1.EndpointConditions().WithReady(true)))
	for _, p := range service.Spec.Ports {
		slice.WithPorts(applydiscoveryv1.EndpointPort().WithName(p.Name).WithProtocol(p.Protocol).WithPort(int32(port)))
	}
	return slice
}

func isSliceUpToDate(slice *discoveryv1.EndpointSlice, node string, addr netip.Addr, port uint16, service *corev1.Service) bool {
	if len(slice.Endpoints) != 1 || len(slice.Endpoints[0].Addresses) != 1 || slice.Endpoints[0].Addresses[0] != addr.String() ||
		len(slice.Ports) != len(service.Spec.Ports) {
		return false
	}
	if ptr.Deref(slice.Endpoints[0].NodeName, "") != node {
		return false
	}

	for i, p := range slice.Ports {
		want := service.Spec.Ports[i]
		if ptr.Deref(p.Port, 0) != int32(port) || ptr.Deref(p.Name, "") != want.Name ||
			ptr.Deref(p.Protocol, corev1.ProtocolTCP) != cmp.Or(want.Protocol, corev1.ProtocolTCP) {
			return false
		}
	}
	return true
}
