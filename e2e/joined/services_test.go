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

// remoteNamespace is what a namespace of east is called at a provider.
func (w *world) remoteNamespace(t testing.TB, provider, namespace string) string {
	t.Helper()
	list, err := w.sides[provider].Kube.CoreV1().Namespaces().List(t.Context(), metav1.ListOptions{})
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

// TestServices: from where a twin runs, a Service of home leads to the pods of home and to twins, under its name and under
// an address of the provider; who answers sees the caller 1:1. It follows what becomes of the endpoints at home.
func TestServices(t *testing.T) {
	w := theWorld(t)
	ns := w.namespace(t, "home", "away")
	home := w.pods(t, ns, "home", "", 2)
	away := w.pods(t, ns, "away", west, 2)
	w.opened(t, home, away)
	remote := w.remoteNamespace(t, west, ns)
	address := func(name string) netip.AddrPort {
		var svc *corev1.Service
		framework.Eventually(t, soon, "Service "+name+" is at "+west, func(ctx context.Context) (err error) {
			svc, err = w.sides[west].Kube.CoreV1().Services(remote).Get(ctx, name, metav1.GetOptions{})
			return err
		})
		return netip.AddrPortFrom(netip.MustParseAddr(svc.Spec.ClusterIP), podPort)
	}
	for _, name := range []string{"home", "away"} {
		to := address(name)
		for _, a := range away {
			framework.Eventually(t, soon, a.pod+" reaches Service "+name, func(context.Context) error {
				if got := a.call(call{Proto: "tcp", To: to, Size: 3000}); got.Error != "" {
					return fmt.Errorf("%s: %s", to, got.Error)
				}
				return nil
			})
		}
		w.resolves(t, west, away[0], name+"."+remote+".svc.cluster.local.", to.Addr())
	}
	for range 8 { // both endpoints get some
		w.cell(t, away[0], call{Proto: "tcp", To: address("home"), Size: 10}, away[0].addr)
	}
	nobody := []byte(`{"metadata":{"labels":{"app":"nobody"}}}`)
	for _, h := range home {
		if _, err := w.sides[east].Kube.CoreV1().Pods(ns).Patch(t.Context(), h.pod, types.MergePatchType, nobody, metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	framework.Eventually(t, soon, "the Service has no endpoints left", func(context.Context) error {
		if got := away[0].call(call{Proto: "tcp", To: address("home"), Size: 10}); got.Error == "" {
			return fmt.Errorf("%s still answers", address("home"))
		}
		return nil
	})
}

// TestOpenByPolicy: the packet filter opens a namespace to the peers that its OffloadPolicy names, and to no other. Without the policy it
// stays open until the namespace's last pod in the peer is gone.
func TestOpenByPolicy(t *testing.T) {
	w := theWorld(t)
	ns := w.namespace(t, "home", "away")
	unlabelled := []byte(`{"metadata":{"labels":{"` + v1alpha1.LabelOffload + `":null}}}`)
	if _, err := w.sides[east].Kube.CoreV1().Namespaces().Patch(t.Context(), ns, types.MergePatchType, unlabelled, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	policies, err := peeringclient.NewPolicies(w.sides[east].Config())
	if err != nil {
		t.Fatal(err)
	}
	policy := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "all", Namespace: ns}, Spec: v1alpha1.OffloadPolicySpec{
		When: v1alpha1.OffloadAllowed, Peers: []v1alpha1.PeerChoice{{Name: west}},
	}}
	if _, err := policies(ns).Create(t.Context(), policy, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	home := w.pods(t, ns, "home", "", 1)
	away := w.pods(t, ns, "away", west, 1)
	reaches := func(from *caller, peer string, to *caller, want bool) func(context.Context) error {
		ask := call{Proto: "tcp", To: netip.AddrPortFrom(w.seen(t, peer, east, to.addr), podPort), Size: 10, Brief: true}
		return func(context.Context) error {
			if got := from.call(ask); (got.Error == "") != want {
				return fmt.Errorf("%s calls %s: error %q", from.pod, to.pod, got.Error)
			}
			return nil
		}
	}
	framework.Eventually(t, soon, "a pod in the peer reaches one at home, behind a Service", reaches(away[0], west, home[0], true))
	t.Run("Neighbours", func(t *testing.T) {
		other := w.namespace(t, "home")
		theirs, inWest, inFar := w.pods(t, other, "home", "", 1)[0], w.pods(t, other, "west", west, 1)[0], w.pods(t, other, "far", far, 1)[0]
		framework.Eventually(t, soon, "the other peer reaches a namespace that is open to it", reaches(inFar, far, theirs, true))
		if err := reaches(inFar, far, home[0], false)(t.Context()); err != nil {
			t.Errorf("a peer that the policy does not name: %v", err)
		}
		if err := policies(ns).Delete(t.Context(), policy.Name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		framework.Always(t, 3*time.Second, "the running pod keeps its access", reaches(away[0], west, home[0], true))
		if err := w.sides[east].Kube.CoreV1().Pods(ns).Delete(t.Context(), away[0].pod, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		framework.Eventually(t, soon, "without policy and pod the peer has none", reaches(inWest, west, home[0], false))
	})
}

// TestEndpointsOfALostPeer: where a twin runs, endpoints at a home that is cut off are not ready, and ready again when it is back.
func TestEndpointsOfALostPeer(t *testing.T) {
	theWorld(t).loseEndpoints(t)
}

// loseEndpoints cuts east off from west and restores the path. It returns how long the readiness of east's endpoints in west took to
// follow each change.
func (w *world) loseEndpoints(t testing.TB) (lost, back time.Duration) {
	t.Helper()
	defer w.heal(t)
	ns := w.namespace(t, "home", "away")
	home := w.pods(t, ns, "home", "", 2)
	away := w.pods(t, ns, "away", west, 1)
	w.opened(t, home, away)
	remote := w.remoteNamespace(t, west, ns)
	ready := func(want bool) func(context.Context) error {
		return func(ctx context.Context) error {
			list, err := w.sides[west].Kube.DiscoveryV1().EndpointSlices(remote).List(ctx, metav1.ListOptions{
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
	framework.Eventually(t, soon, "the endpoints are ready", ready(true))
	framework.Eventually(t, soon, "the tunnel is up", w.sides[west].is(true, east))
	if err := w.fault(t.Context(), w.between(east, west, "")...); err != nil {
		t.Fatal(err)
	}
	lost = framework.Eventually(t, soon, "the endpoints are not ready", ready(false))
	w.heal(t)
	return lost, framework.Eventually(t, soon, "the endpoints are ready again", ready(true))
}

// TestNamesOfHome: where namespaces are called as at home, so are Services of other namespaces.
func TestNamesOfHome(t *testing.T) {
	w := theWorld(t)
	ns := w.namespace(t, "front")
	away := w.pods(t, ns, "away", far, 1)[0]
	if remote := w.remoteNamespace(t, far, ns); remote != ns {
		t.Fatalf("namespace %s is called %s at %s", ns, remote, far)
	}
	svc, err := w.sides[far].Kube.CoreV1().Services(ns).Get(t.Context(), "front", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	w.resolves(t, far, away, "front."+ns+".svc.cluster.local.", netip.MustParseAddr(svc.Spec.ClusterIP))
}

// resolves has a pod at a provider ask the DNS there.
func (w *world) resolves(t *testing.T, provider string, from *caller, name string, want netip.Addr) {
	t.Helper()
	dns, err := w.sides[provider].Kube.CoreV1().Services("kube-system").Get(t.Context(), "kube-dns", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	to := netip.AddrPortFrom(netip.MustParseAddr(dns.Spec.ClusterIP), 53)
	framework.Eventually(t, soon, "the DNS of "+provider+" knows "+name, func(context.Context) error {
		if got := from.call(call{Proto: "dns", To: to, Name: name}); got.Source != want.String() {
			return fmt.Errorf("%s is %q, want %s: %s", name, got.Source, want, got.Error)
		}
		return nil
	})
}
