//go:build linux

package joined

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// remoteNamespace returns the name of a provider's tenant namespace for a namespace of east.
func (env *testEnv) remoteNamespace(t testing.TB, provider, namespace string) string {
	t.Helper()
	list, err := env.clusters[provider].Kube.CoreV1().Namespaces().List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}

	for _, ns := range list.Items {
		if ns.Annotations[v1alpha1.AnnotationOriginNamespace] == namespace {
			return ns.Name
		}
	}

	t.Fatalf("%s has no namespace for %s", provider, namespace)
	return ""
}

// TestServices checks that a twin reaches home's Services by name and by the provider's cluster IP, whether their
// backends run at home or are twins. Source addresses must be mapped 1:1, and endpoint changes at home must propagate.
func TestServices(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "home", "away")
	home := env.createPods(t, ns, "home", "", 2)
	away := env.createPods(t, ns, "away", west, 2)
	env.awaitConnectivity(t, home, away)

	remote := env.remoteNamespace(t, west, ns)
	address := func(name string) netip.AddrPort {
		var svc *corev1.Service
		framework.Eventually(t, waitTimeout, "Service "+name+" exists in "+west, func(ctx context.Context) (err error) {
			svc, err = env.clusters[west].Kube.CoreV1().Services(remote).Get(ctx, name, metav1.GetOptions{})
			return err
		})
		return netip.AddrPortFrom(netip.MustParseAddr(svc.Spec.ClusterIP), podPort)
	}

	for _, name := range []string{"home", "away"} {
		to := address(name)
		for _, a := range away {
			framework.Eventually(t, waitTimeout, a.pod+" reaches Service "+name, func(context.Context) error {
				if got := a.call(call{Proto: "tcp", To: to, Size: 3000}); got.Error != "" {
					return fmt.Errorf("%s: %s", to, got.Error)
				}
				return nil
			})
		}
		env.awaitClusterDNS(t, west, away[0], name+"."+remote+".svc.cluster.local.", to.Addr())
	}

	for range 8 { // enough calls to hit both endpoints
		env.expectSource(t, away[0], call{Proto: "tcp", To: address("home"), Size: 10}, away[0].addr)
	}

	relabel := []byte(`{"metadata":{"labels":{"app":"nobody"}}}`)
	for _, h := range home {
		if _, err := env.clusters[east].Kube.CoreV1().Pods(ns).Patch(t.Context(), h.pod, types.MergePatchType, relabel,
			metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	framework.Eventually(t, waitTimeout, "the Service has no endpoints left", func(context.Context) error {
		if got := away[0].call(call{Proto: "tcp", To: address("home"), Size: 10}); got.Error == "" {
			return fmt.Errorf("%s still answers", address("home"))
		}
		return nil
	})
}

// TestOpenByPolicy checks that the packet filter opens a namespace only to the peers that its OffloadPolicy names.
// After the policy is deleted, the namespace stays open until its last pod in the peer is gone.
func TestOpenByPolicy(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "home", "away")
	unlabelled := []byte(`{"metadata":{"labels":{"` + v1alpha1.LabelOffload + `":null}}}`)
	if _, err := env.clusters[east].Kube.CoreV1().Namespaces().Patch(t.Context(), ns, types.MergePatchType, unlabelled,
		metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}

	policies, err := peeringclient.NewPolicies(env.clusters[east].Config())
	if err != nil {
		t.Fatal(err)
	}

	policy := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "all", Namespace: ns}, Spec: v1alpha1.OffloadPolicySpec{
		When: v1alpha1.OffloadAllowed, Peers: []v1alpha1.PeerChoice{{Name: west}},
	}}
	if _, err := policies(ns).Create(t.Context(), policy, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	home := env.createPods(t, ns, "home", "", 1)
	away := env.createPods(t, ns, "away", west, 1)
	reaches := func(from *caller, peer string, to *caller, want bool) func(context.Context) error {
		request := call{Proto: "tcp", To: netip.AddrPortFrom(env.aliasOf(t, peer, east, to.addr), podPort), Size: 10, Brief: true}
		return func(context.Context) error {
			if got := from.call(request); (got.Error == "") != want {
				return fmt.Errorf("%s calls %s: error %q", from.pod, to.pod, got.Error)
			}
			return nil
		}
	}

	framework.Eventually(t, waitTimeout, "a pod in the peer reaches one at home, behind a Service", reaches(away[0], west, home[0], true))
	t.Run("Neighbours", func(t *testing.T) {
		other := env.createNamespace(t, "home")
		otherHome := env.createPods(t, other, "home", "", 1)[0]
		inWest := env.createPods(t, other, "west", west,
			1)[0]
		inFar := env.createPods(t, other, "far", far, 1)[0]
		framework.Eventually(t, waitTimeout, "the other peer reaches a namespace that is open to it", reaches(inFar, far, otherHome, true))
		if err := reaches(inFar, far, home[0], false)(t.Context()); err != nil {
			t.Errorf("a peer that the policy does not name: %v", err)
		}
		if err := policies(ns).Delete(t.Context(), policy.Name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}

		framework.Consistently(t, 3*time.Second, "the running pod keeps its access", reaches(away[0], west, home[0], true))
		if err := env.clusters[east].Kube.CoreV1().Pods(ns).Delete(t.Context(), away[0].pod, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}

		framework.Eventually(t, waitTimeout, "the peer loses access once the policy and the pod are gone",
			reaches(inWest, west, home[0], false))
	})
}

// TestLostPeerEndpoints checks that the provider marks home's endpoints not ready while home is unreachable, and ready
// again afterwards.
func TestLostPeerEndpoints(t *testing.T) {
	sharedEnv(t).loseEndpoints(t)
}

// loseEndpoints cuts east off from west and restores the path. It returns how long the readiness of east's endpoints in
// west took to follow each change.
func (env *testEnv) loseEndpoints(t testing.TB) (lost, back time.Duration) {
	t.Helper()
	defer env.clearFaults(t)

	ns := env.createNamespace(t, "home", "away")
	home := env.createPods(t, ns, "home", "", 2)
	away := env.createPods(t, ns, "away", west, 1)
	env.awaitConnectivity(t, home, away)
	remote := env.remoteNamespace(t, west, ns)
	ready := func(want bool) func(context.Context) error {
		return func(ctx context.Context) error {
			list, err := env.clusters[west].Kube.DiscoveryV1().EndpointSlices(remote).List(ctx, metav1.ListOptions{
				LabelSelector: discoveryv1.LabelServiceName + "=home," + discoveryv1.LabelManagedBy + "=" + v1alpha1.ManagedBySpillway,
			})
			if err != nil {
				return err
			}

			count := 0
			for _, s := range list.Items {
				for _, e := range s.Endpoints {
					if *e.Conditions.Ready == want {
						count++
					}
				}
			}

			if count != len(home) {
				return fmt.Errorf("%d endpoints are ready=%v", count, want)
			}
			return nil
		}
	}

	framework.Eventually(t, waitTimeout, "the endpoints are ready", ready(true))
	framework.Eventually(t, waitTimeout, "the tunnel is up", env.clusters[west].tunnelUpIs(true, east))
	if err := env.setFaultRules(t.Context(), env.dropRules(east, west, "")...); err != nil {
		t.Fatal(err)
	}

	lost = framework.Eventually(t, waitTimeout, "the endpoints are not ready", ready(false))
	env.clearFaults(t)
	return lost, framework.Eventually(t, waitTimeout, "the endpoints are ready again", ready(true))
}

// TestHomeDNS checks that a twin resolves a Service by its full home name when the provider uses the same namespace
// names.
func TestHomeDNS(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "front")
	away := env.createPods(t, ns, "away", far, 1)[0]
	if remote := env.remoteNamespace(t, far, ns); remote != ns {
		t.Fatalf("namespace %s is called %s at %s", ns, remote, far)
	}

	svc, err := env.clusters[far].Kube.CoreV1().Services(ns).Get(t.Context(), "front", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	env.awaitClusterDNS(t, far, away, "front."+ns+".svc.cluster.local.", netip.MustParseAddr(svc.Spec.ClusterIP))
}

// awaitClusterDNS waits until the provider's DNS server resolves name to want for a pod.
func (env *testEnv) awaitClusterDNS(t *testing.T, provider string, from *caller, name string, want netip.Addr) {
	t.Helper()
	dns, err := env.clusters[provider].Kube.CoreV1().Services("kube-system").Get(t.Context(), "kube-dns", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	to := netip.AddrPortFrom(netip.MustParseAddr(dns.Spec.ClusterIP), 53)
	framework.Eventually(t, waitTimeout, "the DNS of "+provider+" resolves "+name, func(context.Context) error {
		if got := from.call(call{Proto: "dns", To: to, Name: name}); got.Source != want.String() {
			return fmt.Errorf("%s is %q, want %s: %s", name, got.Source, want, got.Error)
		}
		return nil
	})
}
