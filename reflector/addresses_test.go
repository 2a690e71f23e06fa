package reflector

import (
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

// A pod reports the IP at which home reaches its twin, follows changes of the alias, and reports no IP if home cannot
// reach the twin.
func TestPair_PodIPIsTranslated(t *testing.T) {
	table := func(as string) *address.Table {
		table, err := address.NewTable([]address.Alias{{Range: netip.MustParsePrefix("10.101.0.0/16"), As: netip.MustParsePrefix(as)}})
		if err != nil {
			t.Fatal(err)
		}
		return table
	}

	prepare := func(env *testEnv) { env.setState(func(s *State) { s.Addresses = table("100.70.0.0/16") }) }
	runPair(t, objs(LocalPod()), objs(TwinOf(LocalPod(), Running)), prepare, func(env *testEnv) {
		expectPodIP := func(what, want string) {
			pod, err := env.home.CoreV1().Pods("shop").Get(t.Context(), "web", metav1.GetOptions{})
			if err != nil {
				env.Fatal(err)
			}

			var got []string
			for _, ip := range pod.Status.PodIPs {
				got = append(got, ip.IP)
			}

			if pod.Status.PodIP != want || (want != "" && (len(got) != 1 || got[0] != want)) || (want == "" && len(got) > 0) {
				env.Errorf("%s: the pod shows %q and %q, want %q", what, pod.Status.PodIP, got, want)
			}
		}

		expectPodIP("start", "100.70.0.7")
		env.expectWrites("start", []string{"patch pods/status shop/web"}, nil)
		env.setState(func(s *State) { s.Addresses = table("100.70.0.0/16") })
		env.settle()
		env.expectWrites("the same again", nil, nil)
		env.setState(func(s *State) { s.Addresses = table("100.99.0.0/16") })
		env.settle()
		env.expectWrites("another alias", []string{"patch pods/status shop/web"}, nil)
		expectPodIP("another alias", "100.99.0.7")
		env.setState(func(s *State) { s.Addresses = &address.Table{} })
		env.settle()
		expectPodIP("in no aliased CIDR", "")
		env.setState(func(s *State) { s.Addresses = nil })
		env.settle()
		expectPodIP("no tunnel", "10.101.0.7")
	})
}

// A pod whose twin is scheduled reports the address of the virtual node.
func TestPair_HostIP(t *testing.T) {
	scheduled := func(twin *corev1.Pod) { twin.Status.HostIP = "192.0.2.9" }
	nodeIPs := []netip.Addr{netip.MustParseAddr("172.16.0.1")}
	prepare := func(env *testEnv) { env.setState(func(s *State) { s.NodeIPs = nodeIPs }) }
	runPair(t, objs(LocalPod()), objs(TwinOf(LocalPod(), Running, scheduled)), prepare, func(env *testEnv) {
		env.expectWrites("start", []string{"patch pods/status shop/web"}, nil)
		pod := env.localPod()
		if pod.Status.HostIP != "172.16.0.1" || len(pod.Status.HostIPs) != 1 || pod.Status.HostIPs[0].IP != "172.16.0.1" {
			env.Errorf("the pod shows %q and %v", pod.Status.HostIP, pod.Status.HostIPs)
		}
		if cached, ok := env.pair.Pod("shop", "web"); !ok || cached.Status.HostIP != "172.16.0.1" {
			env.Errorf("Pod gives %v, %v", cached, ok)
		}
		if remote, ok := env.pair.RemoteNamespace("shop"); !ok || remote != "shop-1f2e" {
			env.Errorf("the remote namespace is %q, %v", remote, ok)
		}
		if remote, ok := env.pair.RemoteNamespace("other"); ok {
			env.Errorf("a namespace that is not offloaded maps to %q", remote)
		}

		another := LocalPod(func(pod *corev1.Pod) { pod.UID = "another" })
		if env.pair.Absent(pod) || !env.pair.Absent(another) {
			env.Errorf("Absent is %[2]t for the twin's pod %[1]s and %[3]t for a recreated pod, want false and true",
				pod.UID, env.pair.Absent(pod), env.pair.Absent(another))
		}

		env.advance(time.Minute)
		env.expectWrites("an idle minute", nil, nil)
		env.setState(func(s *State) { s.NodeIPs = nil })
		env.advance(time.Minute)
		env.expectWrites("the node has no IPs", []string{"patch pods/status shop/web"}, nil)
		if status := env.localPod().Status; status.HostIP != "" || len(status.HostIPs) != 0 || status.PodIP == "" {
			env.Errorf("the pod shows %q and %v, and its own address %q", status.HostIP, status.HostIPs, status.PodIP)
		}
	})
}
