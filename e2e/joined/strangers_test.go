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

// TestStrangers: a pod of the provider does not reach what home has opened for its own pods there.
func TestStrangers(t *testing.T) {
	w := theWorld(t)
	ns := w.namespace(t, "open", "away")
	home, away := w.pods(t, ns, "open", "", 1), w.pods(t, ns, "away", west, 1)
	w.meet(t, home[0], away[0])
	for _, node := range w.sides[west].Nodes {
		stranger := w.neighbour(t, node)
		to := netip.AddrPortFrom(w.seen(t, west, east, home[0].addr), podPort)
		framework.Eventually(t, soon, stranger.pod+" is kept away", func(context.Context) error {
			if a := stranger.call(call{Proto: "tcp", To: to, Size: 10, Brief: true}); a.Error == "" {
				return fmt.Errorf("it reaches %s", to)
			}
			return nil
		})
		for _, proto := range []string{"tcp", "udp", "icmp"} {
			if a := stranger.call(call{Proto: proto, To: to, Size: 10, Brief: true}); a.Error == "" {
				t.Errorf("%s on %s reaches %s by %s", stranger.pod, node, to, proto)
			}
			w.cell(t, away[0], call{Proto: proto, To: to, Size: 10}, away[0].addr)
		}
	}
}

// neighbour is a pod of the provider itself, on one of its nodes.
func (w *world) neighbour(t *testing.T, node string) *caller {
	t.Helper()
	pods := w.sides[west].Kube.CoreV1().Pods(metav1.NamespaceDefault)
	pod := appPod("neighbour-"+node, "neighbour")
	pod.Spec.NodeName = node
	if _, err := pods.Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = pods.Delete(context.Background(), pod.Name, metav1.DeleteOptions{}) })
	return enterPod(t, pods, pod.Name)
}
