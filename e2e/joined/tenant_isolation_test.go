//go:build linux

package joined

import (
	"context"
	"fmt"
	"net/netip"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestNonTenantPods checks that the provider's own pods cannot reach the endpoints that home exposes to its offloaded
// pods.
func TestNonTenantPods(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "open", "away")
	home := env.createPods(t, ns, "open", "", 1)
	away := env.createPods(t, ns, "away", west, 1)
	env.awaitBidirectional(t, home[0], away[0])

	for _, node := range env.clusters[west].Nodes {
		providerPod := env.createProviderPod(t, node)
		to := netip.AddrPortFrom(env.aliasOf(t, west, east, home[0].addr), podPort)
		framework.Eventually(t, waitTimeout, providerPod.pod+" is blocked", func(context.Context) error {
			if a := providerPod.call(call{Proto: "tcp", To: to, Size: 10, Brief: true}); a.Error == "" {
				return fmt.Errorf("the pod reaches %s", to)
			}
			return nil
		})

		for _, proto := range []string{"tcp", "udp", "icmp"} {
			if a := providerPod.call(call{Proto: proto, To: to, Size: 10, Brief: true}); a.Error == "" {
				t.Errorf("%s on %s reaches %s by %s", providerPod.pod, node, to, proto)
			}
			env.expectSource(t, away[0], call{Proto: proto, To: to, Size: 10}, away[0].addr)
		}
	}
}

// createProviderPod creates a non-tenant pod on a node of west and starts a caller in it.
func (env *testEnv) createProviderPod(t *testing.T, node string) *caller {
	t.Helper()
	pods := env.clusters[west].Kube.CoreV1().Pods(metav1.NamespaceDefault)
	pod := appPod("neighbour-"+node, "neighbour")
	pod.Spec.NodeName = node
	if _, err := pods.Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = pods.Delete(context.Background(), pod.Name, metav1.DeleteOptions{}) })
	return enterPod(t, pods, pod.Name)
}
