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

// TestManyPods runs 200 pods on 10 nodes at home (20,000 on 500 in the long form), on a network where Nodes do not list
// the CIDRs of all pods. It checks that every pod's node is published to the gateways. It then offloads 100 more pods,
// and checks that no Spillway container has restarted under the chart's memory limits.
func TestManyPods(t *testing.T) {
	env := runManyPods(t)
	env.offloadIdlePods(t)
	env.expectNoRestarts(t)
}

// runManyPods returns a dedicated lab in which many pods run at home, their nodes are published, and the tunnel is up.
func runManyPods(t testing.TB) *testEnv {
	t.Helper()
	manyNodes := framework.ShortOrLong(10, 500)
	manyPods := framework.ShortOrLong(200, 20_000)
	env := newDedicatedEnv(t, lab.ClusterOptions{Name: homeName, Real: 2, Network: realnode.Flat,
		PodCIDR: "10.128.0.0/14", Simulated: []lab.NodeGroup{{
			Count: manyNodes, Taints: []corev1.Taint{{Key: "many", Effect: corev1.TaintEffectNoSchedule}},
		}}})

	nodes, err := env.home.Kube.CoreV1().Nodes().List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}

	var simulated []string
	for _, n := range nodes.Items {
		if len(n.Spec.Taints) > 0 && n.Spec.Taints[0].Key == "many" {
			simulated = append(simulated, n.Name)
		}
	}

	var wg sync.WaitGroup
	const workers = 16
	for worker := range workers {
		wg.Go(func() {
			for i := worker; i < manyPods && t.Context().Err() == nil; i += workers {
				pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("many-", i)}, Spec: corev1.PodSpec{
					NodeName: simulated[i%len(simulated)], Containers: []corev1.Container{{Name: "app", Image: "app"}},
				}}
				if _, err := env.home.Kube.CoreV1().Pods(metav1.NamespaceDefault).Create(t.Context(), pod,
					metav1.CreateOptions{}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}

	wg.Wait()
	framework.Eventually(t, framework.ShortOrLong(waitTimeout, 30*time.Minute), "all pods run", func(ctx context.Context) error {
		waiting, err := env.home.Kube.CoreV1().Pods(metav1.NamespaceDefault).List(ctx,
			metav1.ListOptions{FieldSelector: "status.phase=Pending", Limit: 1})
		if err == nil && len(waiting.Items) > 0 {
			err = fmt.Errorf("%s is not running yet", waiting.Items[0].Name)
		}
		return err
	})

	pods, err := env.home.Kube.CoreV1().Pods(metav1.NamespaceDefault).List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if len(pods.Items) != manyPods {
		t.Fatalf("home has %d pods, want %d", len(pods.Items), manyPods)
	}

	framework.Eventually(t, waitTimeout, "gateways are given the node of every pod",
		func(ctx context.Context) error { return env.checkPodsPublished(ctx, pods.Items) })
	env.awaitTunnels(t)
	return env
}

// checkPodsPublished returns an error unless the ConfigMap that gateways route by has the address of each pod under the
// pod's node.
func (env *testEnv) checkPodsPublished(ctx context.Context, pods []corev1.Pod) error {
	nodes, err := env.home.Kube.CoreV1().ConfigMaps(lab.SpillwayNamespace).Get(ctx, v1alpha1.PodsConfigMap, metav1.GetOptions{})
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
