//go:build linux

package install

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// TestInstall: two fresh clusters, two commands, and everything works.
func TestInstall(t *testing.T) {
	w := newWorld(t)
	w.arrive(t)
	t.Run("Again", func(t *testing.T) {
		for _, s := range w.sides() {
			t.Log(w.spillway(t, "install", "--context", s.Name()))
		}
	})
	t.Run("Tunnel", w.tunnelIsUp)
	t.Run("FreePodCIDRs", w.freePodCIDRsHaveNoAlias)
	t.Run("Offloaded", w.offloadedPodServes)
	t.Run("Steered", w.policySteers)
	t.Run("Security", w.podsAreConfined)
	t.Run("Access", w.figuresAskWhoReads)
	t.Run("OnePort", w.onePortServesAll)
	t.Run("InterruptedPeer", w.interruptedPeerResumes)
	t.Run("TLSServerName", w.tlsServerNameIsUsed)
}

// onePortServesAll: with one port for everything that API servers ask, logs, exec, figures and policies work as before, and again after the way back.
func (w *world) onePortServesAll(t *testing.T) {
	const port = 10250
	set := func(t *testing.T, value int, more ...string) {
		for _, s := range w.sides() {
			w.spillway(t, append([]string{"upgrade", "--context", s.Name(), "--set", fmt.Sprintf("controller.onePort=%d", value)}, more...)...)
		}
	}
	set(t, port, "--set", "services.enabled=true", "--edit-coredns")
	framework.Eventually(t, soon, "the virtual node is at the one port", func(ctx context.Context) error {
		node, err := w.home.Kube.CoreV1().Nodes().Get(ctx, virtualNode, metav1.GetOptions{})
		if err != nil {
			return err
		}
		at, path := node.Status.DaemonEndpoints.KubeletEndpoint.Port, node.Annotations["metrics.k8s.io/resource-metrics-path"]
		if at != port || path != "/nodes/"+virtualNode+"/metrics/resource" {
			return fmt.Errorf("it is at port %d, and its figures at %q", at, path)
		}
		return nil
	})
	t.Run("Offloaded", w.offloadedPodServes)
	t.Run("Steered", w.policySteers)
	t.Run("Services", w.servicesAreExchanged)
	set(t, 0)
	framework.Eventually(t, soon, "metrics-server is told no path any more", func(ctx context.Context) error {
		node, err := w.home.Kube.CoreV1().Nodes().Get(ctx, virtualNode, metav1.GetOptions{})
		if path, there := node.GetAnnotations()["metrics.k8s.io/resource-metrics-path"]; err == nil && there {
			err = fmt.Errorf("it is told %s", path)
		}
		return err
	})
	t.Run("Back", w.offloadedPodServes)
}

// tunnelIsUp waits until both sides say so.
func (w *world) tunnelIsUp(t *testing.T) {
	w.tunnelIsUpWith(t)
}

// tunnelIsUpWith is tunnelIsUp while some sides run the first version. Its controller can leave TunnelUp false after a path was down for a moment,
// so there the word of the gateway counts.
func (w *world) tunnelIsUpWith(t *testing.T, first ...*side) {
	for peer, s := range map[string]*side{awayName: w.home, homeName: w.away} {
		framework.Eventually(t, soon, "the tunnel of "+s.Name()+" is up", func(ctx context.Context) error {
			p, err := s.Peerings.Get(ctx, peer, metav1.GetOptions{})
			if err != nil {
				return err
			}
			c, paths := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionTunnelUp), network.Paths(&p.Status)
			switch {
			case c == nil:
			case c.Status == metav1.ConditionTrue:
				return nil
			case slices.Contains(first, s) && c.Reason == v1alpha1.ReasonProbesLost && len(paths) == 1 && paths[0].Up:
				t.Logf("%s, of the first version, says %q although its gateway says that the path is up", s.Name(), c.Message)
				return nil
			}
			return fmt.Errorf("TunnelUp: %+v; paths: %+v", c, paths)
		})
	}
}

// offloadedPodServes: a pod of home asks the Service of one that runs away, whose log is read and in which a command is run, all at
// home.
func (w *world) offloadedPodServes(t *testing.T) {
	ns := w.namespace(t, offloadable())
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Port: 80, TargetPort: intstr.FromInt32(8080)}},
	}}
	if _, err := w.home.Kube.CoreV1().Services(ns).Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	w.start(t, ns, appPod("asks", map[string]string{corev1.LabelHostname: w.home.Nodes[0]}))
	w.start(t, ns, offloadedPod("web"))
	framework.Eventually(t, soon, "the Service answers at home", func(ctx context.Context) error {
		out, err := w.command(ctx, w.kubectl, "--context", homeName, "-n", ns, "exec", "asks", "--", "/app", "get", "http://web."+ns+"/")
		if err == nil && !strings.Contains(out, "web") {
			err = fmt.Errorf("somebody else answers: %s", out)
		}
		return err
	})
	if out := w.kube(t, "--context", homeName, "-n", ns, "logs", "web"); !strings.Contains(out, "serving on") {
		t.Errorf("kubectl logs: %q", out)
	}
	if out := w.kube(t, "--context", homeName, "-n", ns, "exec", "web", "--", "/app", "say", "hello", "", "0"); !strings.Contains(out, "hello") {
		t.Errorf("kubectl exec: %q", out)
	}
	// The way of this is the longest: home's API server asks the virtual node, which asks a Service of the other cluster through the
	// API server there.
	framework.Eventually(t, soon, "what the pod uses is told", func(ctx context.Context) error {
		out, err := w.command(ctx, w.kubectl, "--context", homeName, "get", "--raw", "/api/v1/nodes/"+virtualNode+"/proxy/stats/summary")
		if err == nil && !strings.Contains(out, `"namespace": "`+ns+`"`) && !strings.Contains(out, `"namespace":"`+ns+`"`) {
			err = fmt.Errorf("nothing of %s in %d bytes", ns, len(out))
		}
		return err
	})
}

// policySteers: a pod that knows nothing of Spillway leaves, because an OffloadPolicy says so: the API server has asked the webhook.
func (w *world) policySteers(t *testing.T) {
	ns := w.namespace(t, nil)
	policies, err := peeringclient.NewPolicies(w.home.Config())
	if err != nil {
		t.Fatal(err)
	}
	policy := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "all", Namespace: ns}, Spec: v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways}}
	if _, err := policies(ns).Create(t.Context(), policy, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	// The API server asks a moment after the webhook is registered: a pod that comes too early stays.
	framework.Eventually(t, soon, "a pod leaves", func(ctx context.Context) error {
		pods := w.home.Kube.CoreV1().Pods(ns)
		pod, err := pods.Get(ctx, "plain", metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
			_, err = pods.Create(ctx, appPod("plain", nil), metav1.CreateOptions{})
		case err != nil:
		case pod.Spec.NodeName == virtualNode:
			_, err = readyPod(ctx, w.home.Kube, ns, "plain")
			return err
		case pod.Spec.NodeName != "" && pod.DeletionTimestamp == nil:
			err = pods.Delete(ctx, "plain", metav1.DeleteOptions{})
		}
		if err == nil {
			err = fmt.Errorf("the pod has not left")
		}
		return err
	})
}
