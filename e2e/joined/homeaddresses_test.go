//go:build linux

package joined

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"testing"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// externalHostIP is the address of a host in home's network that belongs to no cluster.
const externalHostIP = "10.77.7.7"

// TestHomeAddresses checks that an offloaded pod can use home's addresses: a Service's cluster IP, whether or not the
// peer has the same Service CIDR, home's DNS server, and an external host behind a Service without a selector.
func TestHomeAddresses(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "home")
	env.createPods(t, ns, "home", "", 1)
	env.createExternalService(t, ns)
	kube := env.clusters[east].Kube.CoreV1()

	svc, err := kube.Services(ns).Get(t.Context(), "home", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	dnsAtHome, err := kube.Services("kube-system").Get(t.Context(), "kube-dns", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	address := netip.AddrPortFrom(netip.MustParseAddr(svc.Spec.ClusterIP), podPort)
	for _, provider := range []string{west, far} {
		away := env.createPods(t, ns, provider, provider, 1, func(pod *corev1.Pod) {
			pod.Spec.DNSPolicy = corev1.DNSNone
			pod.Spec.DNSConfig = &corev1.PodDNSConfig{Nameservers: []string{dnsAtHome.Spec.ClusterIP},
				Searches: []string{ns + ".svc.cluster.local"}}
		})[0]

		remote := env.remoteNamespace(t, provider, ns)
		remoteIP := env.awaitClusterIP(t, provider, remote, "home")
		if same := remoteIP == svc.Spec.ClusterIP; same != (provider == west) {
			t.Errorf("at %s, Service %s of home has the address %s", provider, svc.Spec.ClusterIP, remoteIP)
		}

		env.awaitReachable(t, away, "a Service at its home cluster IP", address)
		fqdn := "home." + ns + ".svc.cluster.local."
		env.awaitDNSAnswer(t, away, dns.TypeA, "home", fqdn+" A "+remoteIP)
		ptr, err := dns.ReverseAddr(svc.Spec.ClusterIP)
		if err != nil {
			t.Fatal(err)
		}

		env.awaitDNSAnswer(t, away, dns.TypePTR, ptr, ptr+" PTR "+fqdn)
		legacy := netip.AddrPortFrom(netip.MustParseAddr(env.awaitClusterIP(t, provider, remote, "legacy")), podPort)
		env.awaitReachable(t, away, "an external host", legacy)
	}
}

func (env *testEnv) awaitReachable(t *testing.T, from *caller, what string, to netip.AddrPort) {
	t.Helper()
	framework.Eventually(t, waitTimeout, from.pod+" reaches "+what, func(context.Context) error {
		if got := from.call(call{Proto: "tcp", To: to, Size: 3000}); got.Error != "" {
			return fmt.Errorf("%s: %s", to, got.Error)
		}
		return nil
	})
}

// createExternalService starts a server on an external host and puts it behind the selectorless Service "legacy".
func (env *testEnv) createExternalService(t *testing.T, ns string) {
	t.Helper()
	address, err := env.lab.RealNodes().RouterCommand(t.Context(), "ip", "address", "replace", externalHostIP+"/32", "dev", "lo")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := address.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	cmd, err := env.lab.RealNodes().RouterCommand(t.Context(), os.Args[0])
	if err != nil {
		t.Fatal(err)
	}

	(&caller{pod: "the external host"}).start(t, cmd)
	kube := env.clusters[east].Kube
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "legacy"},
		Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: podPort}}}}
	if _, err := kube.CoreV1().Services(ns).Create(t.Context(), svc, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	slice := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Name: "legacy-1", Labels: map[string]string{discoveryv1.LabelServiceName: "legacy"}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Port: ptr.To(int32(podPort))}},
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{externalHostIP}}},
	}

	if _, err := kube.DiscoveryV1().EndpointSlices(ns).Create(t.Context(), slice, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}
