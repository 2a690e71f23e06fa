package install

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/duo"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// manyAgent is what an agent may have there, in bytes of RSS.
const manyAgent = 60 << 20

// TestManyPods: home has 20 000 pods on 500 nodes, and its Nodes do not say where all of them are. A gateway, which has to know that, and an ordinary
// node rest below 60 MiB and 1 % of a core. The short form has 200 pods on 10 nodes, and judges memory only: beside other scenarios the same work takes
// more time of a core.
func TestManyPods(t *testing.T) {
	manyNodes, manyPods := duo.Times(10, 500), duo.Times(200, 20_000)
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
	began := time.Now()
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
	duo.Eventually(t, 10*time.Minute, "all pods run", func(ctx context.Context) error {
		waiting, err := w.home.Kube.CoreV1().Pods(metav1.NamespaceDefault).List(ctx, metav1.ListOptions{FieldSelector: "status.phase=Pending", Limit: 1})
		if err == nil && len(waiting.Items) > 0 {
			err = fmt.Errorf("%s does not run yet", waiting.Items[0].Name)
		}
		return err
	})
	t.Logf("%d pods run after %s", manyPods, time.Since(began).Round(time.Second))
	w.joined(t)
	<-time.After(30 * time.Second) // until what their start needed has been given back
	agents, err := w.home.programs(t.Context(), lab.AgentNamespace, "node")
	if err != nil || len(agents) != len(w.home.Nodes) {
		t.Fatalf("%d agents on %d real nodes: %v", len(agents), len(w.home.Nodes), err)
	}
	var watching sync.WaitGroup
	for _, pid := range agents {
		watching.Go(func() { rests(t, pid) })
	}
	watching.Wait()
}

// rests judges an agent. While the host of a virtual machine takes its cores away, each waking up costs up to twice the time: a sample of such a
// while is taken again, whatever it says. The last one counts in any case, and memory counts in all.
func rests(t *testing.T, pid int) {
	const samples, calm = 10, 0.02
	for i := 1; ; i++ {
		got, err := watch([]int{pid}, duo.Times(2*time.Second, 30*time.Second))
		if err != nil {
			t.Error(err)
			return
		}
		t.Logf("an agent: %s", got)
		counts := !duo.Long() || got.stolen < calm || i == samples
		if got.rss >= manyAgent || duo.Long() && counts && got.core >= idleCore {
			t.Errorf("an agent has %s, which is more than 60 MiB and 1 %%", got)
		}
		if counts {
			return
		}
	}
}
