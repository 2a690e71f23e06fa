//go:build linux

package install

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestUninstall checks that uninstall refuses, and lists the offloaded pods, unless it is told to bring them home.
// Afterwards the objects, kernel state and files of clusters and nodes must match the baseline. The long form then
// reinstalls Spillway, and uninstalls it while the peer is unreachable.
func TestUninstall(t *testing.T) {
	env := sharedEnv(t)
	env.ensurePeered(t)
	env.awaitTunnels(t)
	for _, s := range env.clusters() {
		now, err := env.snapshot(t.Context(), s)
		if err != nil {
			t.Fatal(err)
		}

		for name, before := range env.baseline[s.Name()] {
			if d := differences(footprints{name: before}, footprints{name: now[name]}); len(d) == 0 {
				t.Errorf("%s: %s matches the baseline with Spillway installed, so the comparison proves nothing", s.Name(), name)
			} else {
				t.Logf("%s: %s has %d differences with Spillway installed", s.Name(), name, len(d))
			}
		}
	}

	t.Run("HelmRefuses", env.helmRefuses)
	t.Run("PodsHome", env.uninstallRepatriatesPods)
	if t.Failed() {
		t.FailNow()
	}
	if framework.IsLong() {
		t.Run("PeerDead", env.uninstallWithoutPeer)
	}
}

// awaitTunnels waits until each cluster has exactly one Peering and reports TunnelUp.
func (env *testEnv) awaitTunnels(t testing.TB) {
	t.Helper()
	for _, s := range env.clusters() {
		framework.Eventually(t, waitTimeout, "the tunnel of "+s.Name(), func(ctx context.Context) error {
			list, err := s.Peerings.List(ctx, metav1.ListOptions{})
			if err != nil || len(list.Items) != 1 {
				return errors.Join(err, fmt.Errorf("%d Peerings", len(list.Items)))
			}
			c := meta.FindStatusCondition(list.Items[0].Status.Conditions, v1alpha1.ConditionTunnelUp)
			if c == nil || c.Status != metav1.ConditionTrue {
				return fmt.Errorf("TunnelUp is %+v", c)
			}
			return nil
		})
	}
}

func (env *testEnv) uninstallRepatriatesPods(t *testing.T) {
	t.Run("Offloaded", func(t *testing.T) {
		ns := env.testNamespace(t, offloadLabels())
		env.deployPreferringPeer(t, ns, "web", 2)
		env.deployWithOffloadPolicy(t, ns, "steered")
		out, err := env.run(t.Context(), "uninstall", "--context", homeName, "--yes")
		if err == nil {
			t.Fatalf("uninstall does not refuse:\n%s", out)
		}

		for _, pod := range env.podsOf(t, ns, "web") {
			if !strings.Contains(out, ns+"/"+pod.Name) {
				t.Errorf("the refusal does not name pod %s/%s:\n%s", ns, pod.Name, out)
			}
			if pod.Spec.NodeName != virtualNode {
				t.Errorf("pod %s is on %s: the refusal moved it", pod.Name, pod.Spec.NodeName)
			}
		}

		t.Log(env.spillway(t, "uninstall", "--context", homeName, "--pods", "home", "--yes"))
		env.markUnpeered()
		framework.Eventually(t, waitTimeout, "the pods serve at home", func(ctx context.Context) error {
			for name, replicas := range map[string]int32{"web": 2, "steered": 1} {
				d, err := env.home.Kube.AppsV1().Deployments(ns).Get(ctx, name, metav1.GetOptions{})
				if err != nil || d.Status.ReadyReplicas != replicas {
					return errors.Join(err, fmt.Errorf("%d pods of %s are Ready", d.Status.ReadyReplicas, name))
				}
			}
			return nil
		})
	})

	t.Log(env.spillway(t, "uninstall", "--context", awayName, "--evict-tenants", "--yes"))
	for _, s := range env.clusters() {
		env.awaitBaseline(t, s, env.baseline[s.Name()])
	}
}

// uninstallWithoutPeer reinstalls Spillway, and uninstalls it at home while the provider is unreachable.
func (env *testEnv) uninstallWithoutPeer(t *testing.T) {
	env.ensurePeered(t)
	env.awaitTunnels(t)
	t.Run("Offloaded", func(t *testing.T) {
		env.deployPreferringPeer(t, env.testNamespace(t, offloadLabels()), "web", 1)
		if err := env.away.Link().Cut(lab.Refuse); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := env.away.Link().Restore(); err != nil {
				t.Error(err)
			}
		}()

		out := env.spillway(t, "uninstall", "--context", homeName, "--pods", "home", "--yes")
		env.markUnpeered()
		if !strings.Contains(out, awayName) {
			t.Errorf("the output does not mention what remains in %s:\n%s", awayName, out)
		}
		t.Log(out)
	})

	env.awaitBaseline(t, env.home, env.baseline[homeName])
	t.Log(env.spillway(t, "uninstall", "--context", awayName, "--evict-tenants", "--yes"))
	env.awaitBaseline(t, env.away, env.baseline[awayName])
}

// deployPreferringPeer creates a Deployment whose pods prefer a virtual node, and waits until they run there.
func (env *testEnv) deployPreferringPeer(t *testing.T, namespace, name string, replicas int32) {
	t.Helper()
	pod := offloadedPod(name)
	pod.Spec.NodeSelector = nil
	pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
		PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{Weight: 100, Preference: corev1.NodeSelectorTerm{
			MatchExpressions: []corev1.NodeSelectorRequirement{{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpExists}},
		}}},
	}}

	deployment := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: appsv1.DeploymentSpec{
		Replicas: &replicas, Selector: &metav1.LabelSelector{MatchLabels: pod.Labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: pod.Labels}, Spec: pod.Spec},
	}}
	deployment.Spec.Template.Spec.TerminationGracePeriodSeconds = pod.Spec.TerminationGracePeriodSeconds
	if _, err := env.home.Kube.AppsV1().Deployments(namespace).Create(t.Context(), deployment, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the pods run on the virtual node", func(ctx context.Context) error {
		pods, err := env.home.Kube.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{})
		if err != nil || len(pods.Items) != int(replicas) {
			return errors.Join(err, fmt.Errorf("%d pods", len(pods.Items)))
		}

		for _, p := range pods.Items {
			if p.Spec.NodeName != virtualNode || p.Status.Phase != corev1.PodRunning {
				return fmt.Errorf("pod %s is %s on %q", p.Name, p.Status.Phase, p.Spec.NodeName)
			}
		}
		return nil
	})
}

// deployWithOffloadPolicy creates a Deployment of one pod and an OffloadPolicy that requires offloading it, and waits
// until the pod runs on the virtual node.
func (env *testEnv) deployWithOffloadPolicy(t *testing.T, namespace, name string) {
	t.Helper()
	pod := appPod(name, nil)
	env.createAlwaysPolicy(t, namespace, pod.Labels)
	if _, err := env.home.Kube.AppsV1().Deployments(namespace).Create(t.Context(),
		&appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: appsv1.DeploymentSpec{
			Selector: &metav1.LabelSelector{MatchLabels: pod.Labels},
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: pod.Labels}, Spec: pod.Spec},
		}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the policy offloads a pod", func(ctx context.Context) error {
		for _, p := range env.podsOf(t, namespace, name) {
			switch {
			case p.Spec.NodeName == virtualNode && p.Status.Phase == corev1.PodRunning:
				return nil
			case p.Spec.NodeName != virtualNode && p.Spec.NodeName != "":
				t.Fatalf("pod %s missed a Ready policy, and is bound to %s", p.Name, p.Spec.NodeName)
			}
		}
		return errors.New("no pod runs on the virtual node")
	})
}

func (env *testEnv) podsOf(t *testing.T, namespace, app string) []corev1.Pod {
	t.Helper()
	pods, err := env.home.Kube.CoreV1().Pods(namespace).List(t.Context(), metav1.ListOptions{LabelSelector: "app=" + app})
	if err != nil {
		t.Fatal(err)
	}
	return pods.Items
}
