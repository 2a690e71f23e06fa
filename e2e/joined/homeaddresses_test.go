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

// machine is outside of all clusters, in the network of home.
const machine = "10.77.7.7"

// TestAddressesOfHome: what a pod knows by an address of home it reaches from a peer too: a Service, where the peer's Services have the same range and
// where they have another, home's DNS, and a machine outside of the cluster behind a Service without selector.
func TestAddressesOfHome(t *testing.T) {
	w := theWorld(t)
	ns := w.namespace(t, "home")
	w.pods(t, ns, "home", "", 1)
	w.legacy(t, ns)
	kube := w.sides[east].Kube.CoreV1()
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
		away := w.pods(t, ns, provider, provider, 1, func(pod *corev1.Pod) {
			pod.Spec.DNSPolicy = corev1.DNSNone
			pod.Spec.DNSConfig = &corev1.PodDNSConfig{Nameservers: []string{dnsAtHome.Spec.ClusterIP}, Searches: []string{ns + ".svc.cluster.local"}}
		})[0]
		remote := w.remoteNamespace(t, provider, ns)
		here := w.serviceAt(t, provider, remote, "home")
		if same := here == svc.Spec.ClusterIP; same != (provider == west) {
			t.Errorf("at %s, Service %s of home has the address %s", provider, svc.Spec.ClusterIP, here)
		}
		w.reaches(t, away, "a Service by home's address", address)
		full := "home." + ns + ".svc.cluster.local."
		w.finds(t, away, dns.TypeA, "home", full+" A "+here)
		ptr, err := dns.ReverseAddr(svc.Spec.ClusterIP)
		if err != nil {
			t.Fatal(err)
		}
		w.finds(t, away, dns.TypePTR, ptr, ptr+" PTR "+full)
		legacy := netip.AddrPortFrom(netip.MustParseAddr(w.serviceAt(t, provider, remote, "legacy")), podPort)
		w.reaches(t, away, "a machine outside", legacy)
	}
}

func (w *world) reaches(t *testing.T, from *caller, what string, to netip.AddrPort) {
	t.Helper()
	framework.Eventually(t, soon, from.pod+" reaches "+what, func(context.Context) error {
		if got := from.call(call{Proto: "tcp", To: to, Size: 3000}); got.Error != "" {
			return fmt.Errorf("%s: %s", to, got.Error)
		}
		return nil
	})
}

// legacy has a machine outside answer behind a Service without selector.
func (w *world) legacy(t *testing.T, ns string) {
	t.Helper()
	address, err := w.lab.RealNodes().RouterCommand(t.Context(), "ip", "address", "replace", machine+"/32", "dev", "lo")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := address.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	cmd, err := w.lab.RealNodes().RouterCommand(t.Context(), os.Args[0])
	if err != nil {
		t.Fatal(err)
	}
	(&caller{pod: "the machine outside"}).start(t, cmd)
	kube := w.sides[east].Kube
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "legacy"}, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: podPort}}}}
	if _, err := kube.CoreV1().Services(ns).Create(t.Context(), svc, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{Name: "legacy-1", Labels: map[string]string{discoveryv1.LabelServiceName: "legacy"}}, AddressType: discoveryv1.AddressTypeIPv4,
		Ports: []discoveryv1.EndpointPort{{Port: ptr.To(int32(podPort))}}, Endpoints: []discoveryv1.Endpoint{{Addresses: []string{machine}}},
	}
	if _, err := kube.DiscoveryV1().EndpointSlices(ns).Create(t.Context(), slice, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}
