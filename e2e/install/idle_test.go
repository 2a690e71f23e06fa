//go:build linux

package install

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const idlePods = 100

// TestIdle: with one peer and a tunnel, 100 offloaded pods run, and no container of Spillway has restarted under the chart's memory
// limits.
func TestIdle(t *testing.T) {
	runIdlePods(t).noRestarts(t)
}

// runIdlePods returns a world of its own in which idlePods offloaded pods run on simulated nodes, and the tunnel is up.
func runIdlePods(t testing.TB) *world {
	t.Helper()
	w := newIdleWorld(t, lab.ClusterOptions{Name: homeName, Real: 2})
	const ns = "idle"
	w.createNamespace(t, ns, offloadable())
	for i := range idlePods {
		if _, err := w.home.Kube.CoreV1().Pods(ns).Create(t.Context(), offloadedPod(fmt.Sprintf("idle-%d", i)), metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	framework.Eventually(t, soon, "all pods run away", func(ctx context.Context) error {
		list, err := w.home.Kube.CoreV1().Pods(ns).List(ctx, metav1.ListOptions{FieldSelector: "status.phase=Running"})
		if err == nil && len(list.Items) != idlePods {
			err = fmt.Errorf("%d pods run", len(list.Items))
		}
		return err
	})
	w.joined(t)
	return w
}

// noRestarts fails the test unless each cluster has two controller replicas and an agent on every real node, all of them with a
// memory limit, running and never restarted.
func (w *world) noRestarts(t *testing.T) {
	t.Helper()
	for _, s := range w.sides() {
		pods := s.realPods(t)
		if want := 2 + len(s.Nodes); len(pods) != want {
			t.Errorf("%s has %d pods of Spillway on real nodes, want %d", s.Name(), len(pods), want)
		}
		for _, pod := range pods {
			if pod.Spec.Containers[0].Resources.Limits.Memory().IsZero() {
				t.Errorf("pod %s of %s has no memory limit", pod.Name, s.Name())
			}
			if all := pod.Status.ContainerStatuses; len(all) == 0 || all[0].State.Running == nil || restarts(&pod) > 0 {
				t.Errorf("pod %s of %s does not run, or has restarted: %+v", pod.Name, s.Name(), all)
			}
		}
	}
}

// realPods returns the pods of Spillway that are on real nodes.
func (s *side) realPods(t testing.TB) []corev1.Pod {
	t.Helper()
	var out []corev1.Pod
	for _, pod := range s.spillwayPods(t) {
		if slices.Contains(s.Nodes, pod.Spec.NodeName) {
			out = append(out, pod)
		}
	}
	return out
}

// newIdleWorld has Spillway in pods on real nodes, peered with a tunnel, and simulated nodes for twins. The first real node of home is
// its only gateway. The test owns the world.
func newIdleWorld(t testing.TB, home lab.ClusterOptions) *world {
	t.Helper()
	framework.NeedsRealNodes(t)
	w := &world{}
	var err error
	if w.bin, err = lab.Programs(t.Context(), os.Stderr); err != nil {
		t.Fatal(err)
	}
	w.released = w.bin
	w.lab, err = lab.Up(t.Context(), lab.Options{InCluster: true, Progress: os.Stderr, Clusters: []lab.ClusterOptions{
		home, {Name: awayName, Real: 1, Simulated: []lab.NodeGroup{{Count: 2}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(w.explain())
		}
		if err := w.lab.Down(context.Background()); err != nil {
			t.Error(err)
		}
	})
	for name, s := range map[string]**side{homeName: &w.home, awayName: &w.away} {
		if *s, err = newSide(t.Context(), w.lab.Cluster(name)); err != nil {
			t.Fatal(err)
		}
	}
	w.home.Nodes, _ = apart(w.home.Nodes)
	var simulated []string
	w.away.Nodes, simulated = apart(w.away.Nodes)
	w.cordon(t, simulated, true) // Spillway runs on real nodes,
	err = w.lab.StartSpillway(t.Context(), lab.SpillwayOptions{
		InCluster: true, Agents: true, Binary: filepath.Join(w.bin, "spillwayd"), CLI: filepath.Join(w.bin, "spillway"),
	})
	if err != nil {
		t.Fatal(err)
	}
	w.cordon(t, simulated, false) // and twins on the others.
	w.cordon(t, w.away.Nodes, true)
	w.label(t, w.home.Nodes[1], "null")
	w.spillway(t, "peer", "--context", homeName, "--remote-context", awayName, "--timeout", soon.String())
	return w
}

// apart sorts the names of nodes: a lab calls real ones CLUSTER-real-N.
func apart(nodes []string) (real, simulated []string) {
	for _, name := range nodes {
		if strings.Contains(name, "-real-") {
			real = append(real, name)
		} else {
			simulated = append(simulated, name)
		}
	}
	return real, simulated
}

func (w *world) cordon(t testing.TB, nodes []string, closed bool) {
	t.Helper()
	patch := fmt.Appendf(nil, `{"spec":{"unschedulable":%t}}`, closed)
	for _, node := range nodes {
		if _, err := w.away.Kube.CoreV1().Nodes().Patch(t.Context(), node, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}
