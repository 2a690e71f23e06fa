package reflector

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

func blockPeer(cidr string) networkingv1.NetworkPolicyPeer {
	return networkingv1.NetworkPolicyPeer{IPBlock: &networkingv1.IPBlock{CIDR: cidr}}
}

func egressPolicy(port string, to ...networkingv1.NetworkPolicyPeer) *networkingv1.NetworkPolicy {
	p := webPolicy()
	p.Spec.PolicyTypes = []networkingv1.PolicyType{networkingv1.PolicyTypeEgress}
	p.Spec.Egress = []networkingv1.NetworkPolicyEgressRule{{To: to, Ports: []networkingv1.NetworkPolicyPort{{Port: new(intstr.Parse(port))}}}}
	return p
}

// expectEgress compares the blocks in the egress rules of the copied policy, each as "CIDR:PORT".
func (env *testEnv) expectEgress(want string) {
	env.Helper()
	env.settle()
	p, err := env.peer.NetworkingV1().NetworkPolicies("shop-1f2e").Get(env.Context(), "web", metav1.GetOptions{})
	if err != nil {
		env.Fatal(err)
	}

	var blocks []string
	for _, rule := range p.Spec.Egress {
		for _, peer := range rule.To {
			blocks = append(blocks, fmt.Sprintf("%s:%s", peer.IPBlock.CIDR, rule.Ports[0].Port))
		}
	}
	if got := strings.Join(blocks, " "); got != want {
		env.Errorf("the copy allows egress to %q, want %q", got, want)
	}
}

func TestPair_NetworkPolicyFollowsAPIServer(t *testing.T) {
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "kubernetes", Labels: map[string]string{discoveryv1.LabelServiceName: "kubernetes"}},
		Endpoints:  []discoveryv1.Endpoint{{Addresses: []string{"10.0.0.10"}}},
		Ports:      []discoveryv1.EndpointPort{{Port: new(int32(6443))}},
	}
	runPair(t, objs(egressPolicy("6443", blockPeer("10.0.0.10/32")), slice), nil, nil, func(env *testEnv) {
		env.setState(func(s *State) { s.HomeAPI = netip.MustParseAddrPort("100.73.0.1:443") })
		env.expectEgress("10.0.0.10/32:6443 100.73.0.1/32:443")

		moved := slice.DeepCopy()
		moved.ResourceVersion = "2"
		moved.Endpoints[0].Addresses[0] = "10.0.0.11"
		if err := env.home.Tracker().Update(discoveryv1.SchemeGroupVersion.WithResource("endpointslices"), moved, "default"); err != nil {
			env.Fatal(err)
		}
		env.expectEgress("10.0.0.10/32:6443")
	})
}

func TestPair_NetworkPolicyResolvesNamedPorts(t *testing.T) {
	dns := homePod("kube-system", "dns", "10.1.2.3", nil)
	dns.Spec.Containers = []corev1.Container{{Ports: []corev1.ContainerPort{{Name: "dns-tcp", ContainerPort: 53}}}}
	sidecar := homePod("kube-system", "cache", "10.1.2.4", nil)
	sidecar.Spec.InitContainers = []corev1.Container{
		{Ports: []corev1.ContainerPort{{Name: "dns-tcp", ContainerPort: 1}}},
		{Ports: []corev1.ContainerPort{{Name: "dns-tcp", ContainerPort: 5353}}, RestartPolicy: new(corev1.ContainerRestartPolicyAlways)},
	}

	system := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "kube-system"}}
	runPair(t, objs(egressPolicy("dns-tcp"), system, dns), nil, honorFieldSelectors, func(env *testEnv) {
		env.setState(func(s *State) { s.Nameservers = []netip.Addr{netip.MustParseAddr("169.254.83.53")} })
		env.expectEgress("10.1.2.3/32:53 169.254.83.53/32:53")

		if err := env.home.Tracker().Add(sidecar); err != nil {
			env.Fatal(err)
		}
		env.expectEgress("10.1.2.3/32:53 169.254.83.53/32:53 10.1.2.4/32:5353")
	})
}

func TestPair_NetworkPolicyForThePodCIDR(t *testing.T) {
	node := func(addr, key, value string) *corev1.Node {
		return &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: addr, Annotations: map[string]string{key: value}},
			Spec:       corev1.NodeSpec{PodCIDRs: []string{"10.1.9.0/24"}},
			Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: addr}}},
		}
	}

	home := objs(webPolicy(blockPeer("10.1.0.0/16")),
		node("192.0.2.1", "projectcalico.org/IPv4VXLANTunnelAddr", "10.1.7.0"),
		node("192.0.2.2", "projectcalico.org/IPv4IPIPTunnelAddr", "10.2.7.0"),
		node("192.0.2.3", "flannel.alpha.coreos.com/backend-type", "host-gw"))
	runPair(t, home, nil, nil, func(env *testEnv) {
		env.setState(func(s *State) { s.PodCIDRs.Home = []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")} })
		env.settle()
		if got, want := env.allowedPeers(), "10.1.0.0/16 shop-1f2e/<none> 192.0.2.1/32"; got != want {
			env.Errorf("got peers %q, want %q", got, want)
		}

		if err := env.home.Tracker().Add(node("192.0.2.4", "flannel.alpha.coreos.com/backend-type", "vxlan")); err != nil {
			env.Fatal(err)
		}
		env.settle()
		if got := env.allowedPeers(); !strings.HasSuffix(got, " 192.0.2.1/32 192.0.2.4/32") {
			env.Errorf("got peers %q after a node was added", got)
		}
	})
}
