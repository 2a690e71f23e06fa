//go:build linux

package install

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestManyPods: home has 200 pods on 10 nodes (20,000 on 500 in the long form), and its Nodes do not list the CIDRs of all pods. The
// gateways are given the node of every pod, and no container of Spillway has restarted under the chart's memory limits.
func TestManyPods(t *testing.T) {
	runManyPods(t).noRestarts(t)
}

// runManyPods returns a world of its own in which many pods run at home, their nodes are published, and the tunnel is up.
func runManyPods(t testing.TB) *world {
	t.Helper()
	manyNodes, manyPods := framework.Times(10, 500), framework.Times(200, 20_000)
	w := newIdleWorld(t, lab.ClusterOptions{Name: homeName, Real: 2, Network: realnode.Flat, PodCIDR: "10.128.0.0/14", Simulated: []lab.NodeGroup{{
		Count: manyNodes, Taints: []corev1.Taint{{Key: "many", Effect: corev1.TaintEffectNoSchedule}},
	}}})
	nodes, err := w.home.Kube.CoreV1().Nodes().List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var simulated []string
	for _, n := range nodes.Items {
		if len(n.Spec.Taints) > 0 && n.Spec.Taints[0].Key == "many" {
			simulated = append(simulated, n.Name)
		}
	}
	var making sync.WaitGroup
	const makers = 16
	for maker := range makers {
		making.Go(func() {
			for i := maker; i < manyPods && t.Context().Err() == nil; i += makers {
				pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("many-", i)}, Spec: corev1.PodSpec{
					NodeName: simulated[i%len(simulated)], Containers: []corev1.Container{{Name: "app", Image: "app"}},
				}}
				if _, err := w.home.Kube.CoreV1().Pods(metav1.NamespaceDefault).Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	making.Wait()
	framework.Eventually(t, framework.Times(soon, 30*time.Minute), "all pods run", func(ctx context.Context) error {
		waiting, err := w.home.Kube.CoreV1().Pods(metav1.NamespaceDefault).List(ctx, metav1.ListOptions{FieldSelector: "status.phase=Pending", Limit: 1})
		if err == nil && len(waiting.Items) > 0 {
			err = fmt.Errorf("%s does not run yet", waiting.Items[0].Name)
		}
		return err
	})
	pods, err := w.home.Kube.CoreV1().Pods(metav1.NamespaceDefault).List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if len(pods.Items) != manyPods {
		t.Fatalf("home has %d pods, want %d", len(pods.Items), manyPods)
	}
	framework.Eventually(t, soon, "gateways are given the node of every pod", func(ctx context.Context) error { return w.published(ctx, pods.Items) })
	w.joined(t)
	return w
}

// published returns an error unless the ConfigMap that gateways route by has the address of each pod under the pod's node.
func (w *world) published(ctx context.Context, pods []corev1.Pod) error {
	nodes, err := w.home.Kube.CoreV1().ConfigMaps(lab.SpillwayNamespace).Get(ctx, v1alpha1.PodsConfigMap, metav1.GetOptions{})
	if err != nil {
		return err
	}
	for _, pod := range pods {
		addr, err := netip.ParseAddr(pod.Status.PodIP)
		if err != nil {
			return fmt.Errorf("pod %s: %w", pod.Name, err)
		}
		cidrs := podnet.Parse(nodes.Data[pod.Spec.NodeName])
		if !slices.ContainsFunc(cidrs, func(cidr netip.Prefix) bool { return cidr.Contains(addr) }) {
			return fmt.Errorf("pod %s has the address %s, and its node %s the CIDRs %v", pod.Name, addr, pod.Spec.NodeName, cidrs)
		}
	}
	return nil
}
