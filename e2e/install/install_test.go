//go:build linux

package install

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// TestInstall installs Spillway in two fresh clusters, peers them, and checks the main features.
func TestInstall(t *testing.T) {
	env := sharedEnv(t)
	env.ensurePeered(t)
	t.Run("Again", func(t *testing.T) {
		for _, s := range env.clusters() {
			t.Log(env.spillway(t, "install", "--context", s.Name()))
		}
	})

	t.Run("Tunnel", env.tunnelIsUp)
	t.Run("FreePodCIDRs", env.freePodCIDRsHaveNoAlias)
	t.Run("Offloaded", env.offloadedPodServes)
	t.Run("Steered", env.policyOffloadsPod)
	t.Run("Security", env.podsAreConfined)
	t.Run("Access", env.metricsRequireAuth)
	t.Run("InterruptedPeer", env.interruptedPeerResumes)
	t.Run("TLSServerName", env.tlsServerNameIsUsed)
}

// TestOnePort checks that logs, exec, metrics and policies work with controller.onePort set, and that offloading
// still works after it is unset.
func TestOnePort(t *testing.T) {
	env := sharedEnv(t)
	env.ensurePeered(t)
	const port = 10250
	set := func(t *testing.T, value int, more ...string) {
		for _, s := range env.clusters() {
			env.spillway(t, append([]string{"upgrade", "--context", s.Name(), "--set",
				fmt.Sprintf("controller.onePort=%d", value)}, more...)...)
		}
	}

	set(t, port, "--set", "services.enabled=true", "--edit-coredns")
	framework.Eventually(t, waitTimeout, "the virtual node advertises the single port", func(ctx context.Context) error {
		node, err := env.home.Kube.CoreV1().Nodes().Get(ctx, virtualNode, metav1.GetOptions{})
		if err != nil {
			return err
		}

		gotPort := node.Status.DaemonEndpoints.KubeletEndpoint.Port
		path := node.Annotations["metrics.k8s.io/resource-metrics-path"]
		if gotPort != port || path != "/nodes/"+virtualNode+"/metrics/resource" {
			return fmt.Errorf("got port %d and metrics path %q", gotPort, path)
		}
		return nil
	})

	t.Run("Offloaded", env.offloadedPodServes)
	t.Run("Steered", env.policyOffloadsPod)
	t.Run("Services", env.servicesAreExchanged)
	set(t, 0)

	framework.Eventually(t, waitTimeout, "the metrics path annotation is removed", func(ctx context.Context) error {
		node, err := env.home.Kube.CoreV1().Nodes().Get(ctx, virtualNode, metav1.GetOptions{})
		if path, ok := node.GetAnnotations()["metrics.k8s.io/resource-metrics-path"]; err == nil && ok {
			err = fmt.Errorf("the annotation is still %s", path)
		}
		return err
	})
	t.Run("Back", env.offloadedPodServes)
}

// tunnelIsUp waits until both clusters report TunnelUp.
func (env *testEnv) tunnelIsUp(t *testing.T) {
	env.tunnelIsUpWithLegacy(t)
}

// tunnelIsUpWithLegacy is like tunnelIsUp while the legacy clusters run the first release. That release's controller
// can leave TunnelUp false after a brief outage, so the gateway's path status counts instead.
func (env *testEnv) tunnelIsUpWithLegacy(t *testing.T, legacy ...*testCluster) {
	for peer, s := range map[string]*testCluster{awayName: env.home, homeName: env.away} {
		framework.Eventually(t, waitTimeout, "the tunnel of "+s.Name()+" is up", func(ctx context.Context) error {
			p, err := s.Peerings.Get(ctx, peer, metav1.GetOptions{})
			if err != nil {
				return err
			}

			c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionTunnelUp)
			paths := network.Paths(&p.Status)
			switch {
			case c == nil:
			case c.Status == metav1.ConditionTrue:
				return nil
			case slices.Contains(legacy, s) && c.Reason == v1alpha1.ReasonProbesLost && len(paths) == 1 && paths[0].Up:
				t.Logf("%s runs the first release and reports %q, although its gateway reports the path as up", s.Name(), c.Message)
				return nil
			}

			return fmt.Errorf("TunnelUp: %+v; paths: %+v", c, paths)
		})
	}
}

// offloadedPodServes checks from home that an offloaded pod is reachable through its Service, and that logs, exec and
// stats work.
func (env *testEnv) offloadedPodServes(t *testing.T) {
	ns := env.testNamespace(t, offloadLabels())
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Port: 80, TargetPort: intstr.FromInt32(8080)}},
	}}
	if _, err := env.home.Kube.CoreV1().Services(ns).Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	env.startPod(t, ns, appPod("asks", map[string]string{corev1.LabelHostname: env.home.Nodes[0]}))
	env.startPod(t, ns, offloadedPod("web"))
	framework.Eventually(t, waitTimeout, "the Service answers at home", func(ctx context.Context) error {
		out, err := env.command(ctx, env.kubectl, "--context", homeName, "-n", ns, "exec", "asks", "--", "/app", "get",
			"http://web."+ns+"/")
		if err == nil && !strings.Contains(out, "web") {
			err = fmt.Errorf("unexpected response: %s", out)
		}
		return err
	})

	if out := env.mustKubectl(t, "--context", homeName, "-n", ns, "logs", "web"); !strings.Contains(out, "serving on") {
		t.Errorf("kubectl logs: %q", out)
	}
	if out := env.mustKubectl(t, "--context", homeName, "-n", ns, "exec", "web", "--", "/app", "say", "hello", "",
		"0"); !strings.Contains(out, "hello") {
		t.Errorf("kubectl exec: %q", out)
	}

	// Stats take the longest route: home's API server calls the virtual node, which calls a Service in the provider
	// through the provider's API server.
	framework.Eventually(t, waitTimeout, "the pod's resource usage is reported", func(ctx context.Context) error {
		out, err := env.command(ctx, env.kubectl, "--context", homeName, "get", "--raw",
			"/api/v1/nodes/"+virtualNode+"/proxy/stats/summary")
		if err == nil && !strings.Contains(out, `"namespace": "`+ns+`"`) && !strings.Contains(out, `"namespace":"`+ns+`"`) {
			err = fmt.Errorf("namespace %s is missing from the summary of %d bytes", ns, len(out))
		}
		return err
	})
}

// policyOffloadsPod checks that the webhook offloads an unmodified pod because of an OffloadPolicy.
func (env *testEnv) policyOffloadsPod(t *testing.T) {
	ns := env.testNamespace(t, nil)
	env.createAlwaysPolicy(t, ns, nil)
	if pod := env.startPod(t, ns, appPod("plain", nil)); pod.Spec.NodeName != virtualNode {
		t.Errorf("the pod missed a Ready policy, and runs on %s", pod.Spec.NodeName)
	}
}

// createAlwaysPolicy creates an OffloadPolicy that requires offloading the pods with these labels, and waits until it is
// Ready.
func (env *testEnv) createAlwaysPolicy(t *testing.T, namespace string, labels map[string]string) {
	t.Helper()
	policies, err := peeringclient.NewPolicies(env.home.Config())
	if err != nil {
		t.Fatal(err)
	}

	policy := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "always", Namespace: namespace},
		Spec: v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, PodSelector: metav1.LabelSelector{MatchLabels: labels}}}
	if _, err := policies(namespace).Create(t.Context(), policy, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the policy is Ready", func(ctx context.Context) error {
		p, err := policies(namespace).Get(ctx, policy.Name, metav1.GetOptions{})
		if err == nil && !meta.IsStatusConditionTrue(p.Status.Conditions, v1alpha1.ConditionReady) {
			err = fmt.Errorf("the conditions are %v", p.Status.Conditions)
		}
		return err
	})
}
