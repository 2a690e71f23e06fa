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

// runIdlePods returns a dedicated lab in which idlePods offloaded pods run on simulated nodes and the tunnel is up.
func runIdlePods(t testing.TB) *testEnv {
	t.Helper()
	env := newDedicatedEnv(t, lab.ClusterOptions{Name: homeName, Real: 2})
	env.offloadIdlePods(t)
	return env
}

// offloadIdlePods creates idlePods offloaded pods, and waits until they run and the tunnel is up.
func (env *testEnv) offloadIdlePods(t testing.TB) {
	t.Helper()
	const ns = "idle"
	env.createNamespace(t, ns, offloadLabels())
	for i := range idlePods {
		if _, err := env.home.Kube.CoreV1().Pods(ns).Create(t.Context(), offloadedPod(fmt.Sprintf("idle-%d", i)),
			metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	framework.Eventually(t, waitTimeout, "all offloaded pods are running", func(ctx context.Context) error {
		list, err := env.home.Kube.CoreV1().Pods(ns).List(ctx, metav1.ListOptions{FieldSelector: "status.phase=Running"})
		if err == nil && len(list.Items) != idlePods {
			err = fmt.Errorf("%d pods run", len(list.Items))
		}
		return err
	})
	env.awaitTunnels(t)
}

// expectNoRestarts fails the test unless each cluster has two controller replicas and an agent on every real node, all
// of them with a memory limit, running and never restarted.
func (env *testEnv) expectNoRestarts(t *testing.T) {
	t.Helper()
	for _, s := range env.clusters() {
		pods := s.realPods(t)
		if want := 2 + len(s.Nodes); len(pods) != want {
			t.Errorf("%s has %d pods of Spillway on real nodes, want %d", s.Name(), len(pods), want)
		}

		for _, pod := range pods {
			if pod.Spec.Containers[0].Resources.Limits.Memory().IsZero() {
				t.Errorf("pod %s of %s has no memory limit", pod.Name, s.Name())
			}
			if all := pod.Status.ContainerStatuses; len(all) == 0 || all[0].State.Running == nil || restartCount(&pod) > 0 {
				t.Errorf("pod %s of %s is not running, or has restarted: %+v", pod.Name, s.Name(), all)
			}
		}
	}
}

// realPods returns the pods of Spillway that are on real nodes.
func (s *testCluster) realPods(t testing.TB) []corev1.Pod {
	t.Helper()
	var out []corev1.Pod
	for _, pod := range s.spillwayPods(t) {
		if slices.Contains(s.Nodes, pod.Spec.NodeName) {
			out = append(out, pod)
		}
	}
	return out
}

// newDedicatedEnv starts a lab that belongs to one test. Spillway runs in pods on real nodes, peered with a tunnel, and
// twins run on simulated nodes. Home's first real node is its only gateway.
func newDedicatedEnv(t testing.TB, home lab.ClusterOptions) *testEnv {
	t.Helper()
	framework.SkipUnlessRealNodes(t)
	env := &testEnv{}
	var err error
	if env.bin, err = lab.BuildSpillway(t.Context(), os.Stderr); err != nil {
		t.Fatal(err)
	}

	env.releaseDir = env.bin
	env.lab, err = lab.Up(t.Context(), lab.Options{InCluster: true, Progress: os.Stderr, Clusters: []lab.ClusterOptions{
		home, {Name: awayName, Real: 1, Simulated: []lab.NodeGroup{{Count: 2}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(env.diagnostics())
		}
		if err := env.lab.Down(context.Background()); err != nil {
			t.Error(err)
		}
	})

	for name, s := range map[string]**testCluster{homeName: &env.home, awayName: &env.away} {
		if *s, err = newTestCluster(t.Context(), env.lab.Cluster(name)); err != nil {
			t.Fatal(err)
		}
	}

	env.home.Nodes, _ = splitNodes(env.home.Nodes)
	var simulated []string
	env.away.Nodes, simulated = splitNodes(env.away.Nodes)
	env.cordon(t, simulated, true) // Spillway runs on real nodes,

	err = env.lab.StartSpillway(t.Context(), lab.SpillwayOptions{
		InCluster: true, Agents: true, Binary: filepath.Join(env.bin, "spillwayd"), CLI: filepath.Join(env.bin, "spillway"),
	})
	if err != nil {
		t.Fatal(err)
	}

	env.cordon(t, simulated, false) // and twins on the others.
	env.cordon(t, env.away.Nodes, true)
	env.setGatewayLabel(t, env.home.Nodes[1], "null")
	env.spillway(t, "peer", "--context", homeName, "--remote-context", awayName, "--timeout", waitTimeout.String())
	return env
}

// splitNodes separates real from simulated nodes. The lab names real nodes CLUSTER-real-N.
func splitNodes(nodes []string) (real, simulated []string) {
	for _, name := range nodes {
		if strings.Contains(name, "-real-") {
			real = append(real, name)
		} else {
			simulated = append(simulated, name)
		}
	}
	return real, simulated
}

func (env *testEnv) cordon(t testing.TB, nodes []string, unschedulable bool) {
	t.Helper()
	patch := fmt.Appendf(nil, `{"spec":{"unschedulable":%t}}`, unschedulable)
	for _, node := range nodes {
		if _, err := env.away.Kube.CoreV1().Nodes().Patch(t.Context(), node, types.MergePatchType, patch,
			metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}
