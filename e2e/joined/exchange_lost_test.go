//go:build linux

package joined

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// TestExporterLost: two clusters export a Service. One loses its pods, then its nodes, then its API server. Each time, requests go
// to the other alone. For lost nodes that happens before Kubernetes marks them as not ready.
func TestExporterLost(t *testing.T) {
	x := newExchange(t, theWorld(t))
	x.export(t, east)
	x.export(t, far)
	x.comesFrom(t, east, east, far)
	x.answers(t, east, east, far)
	node := x.sides[far].Nodes[0]
	for _, loss := range []struct {
		of    string
		lose  func() error
		check func()
	}{
		{"its pods", func() error {
			return x.sides[far].Kube.CoreV1().Pods(x.ns).Delete(t.Context(), x.web[far].pod, metav1.DeleteOptions{})
		}, func() {}},
		{"its nodes", func() error {
			x.web[far] = x.pod(t, far, "web")
			x.answers(t, east, east, far)
			return x.sides[far].Kill(t.Context(), node)
		}, func() { x.stillReady(t, far, node) }},
		{"its API server", func() error { return x.sides[far].Kill(t.Context(), lab.APIServer) }, func() {}},
	} {
		if err := loss.lose(); err != nil {
			t.Fatal(err)
		}
		framework.Eventually(t, soon, "far lost "+loss.of+": only east answers", x.onlyEastAnswers(t, 0))
		loss.check()
		neverFails(t, 3*time.Second, "far lost "+loss.of+": east keeps answering", x.onlyEastAnswers(t, requestTimeout))
	}
	if err := x.sides[far].Restart(t.Context(), lab.APIServer); err != nil {
		t.Fatal(err)
	}
	x.reboot(t, far, node)
	if err := x.agents[node].start(t.Context()); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, soon, "the tunnel is up", func(ctx context.Context) error { return x.sides[east].is(true, far)(ctx) })
	pods := x.sides[far].Kube.CoreV1().Pods(x.ns)
	if err := pods.Delete(t.Context(), x.web[far].pod, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, soon, "the old pod is gone", func(ctx context.Context) error {
		_, err := pods.Get(ctx, x.web[far].pod, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return nil
		}
		return cmp.Or(err, errors.New("it is there"))
	})
	x.web[far] = x.pod(t, far, "web")
	x.answers(t, east, east, far)
}

// onlyEastAnswers returns a check that calls the import in east too often for chance to miss another endpoint.
func (x *exchange) onlyEastAnswers(t *testing.T, timeout time.Duration) func(context.Context) error {
	t.Helper()
	to, err := x.address(t.Context(), east)
	if err != nil {
		t.Fatal(err)
	}
	client := x.pods[east]
	return func(context.Context) error {
		for range 30 {
			if a := client.call(call{Proto: "tcp", To: to, Size: 10, Brief: true, Timeout: timeout}); a.Source != client.addr.String() {
				return fmt.Errorf("the caller was seen as %q, want %s: %s", a.Source, client.addr, a.Error)
			}
		}
		return nil
	}
}

// stillReady fails the test if the node controller has already reacted to the loss of a node, which takes it 40 s or more.
func (x *exchange) stillReady(t *testing.T, cluster, name string) {
	t.Helper()
	node, err := x.sides[cluster].Kube.CoreV1().Nodes().Get(t.Context(), name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue {
			t.Errorf("requests went to %s until Kubernetes marked it Ready=%s", name, c.Status)
		}
	}
}
