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

// TestExporterLost has two clusters export a Service. One loses its pods, then its nodes, then its API server. Each
// time, requests must go only to the other. For lost nodes, that must happen before Kubernetes marks them NotReady.
func TestExporterLost(t *testing.T) {
	x := newExchange(t, sharedEnv(t))
	x.export(t, east)
	x.export(t, far)
	x.awaitImportedFrom(t, east, east, far)
	x.awaitBackends(t, east, east, far)

	node := x.clusters[far].Nodes[0]
	for _, loss := range []struct {
		what  string
		lose  func() error
		check func()
	}{
		{"its pods", func() error {
			return x.clusters[far].Kube.CoreV1().Pods(x.ns).Delete(t.Context(), x.web[far].pod, metav1.DeleteOptions{})
		}, func() {}},
		{"its nodes", func() error {
			x.web[far] = x.createPod(t, far, "web")
			x.awaitBackends(t, east, east, far)
			return x.clusters[far].Kill(t.Context(), node)
		}, func() { x.expectNodeStillReady(t, far, node) }},
		{"its API server", func() error { return x.clusters[far].Kill(t.Context(), lab.APIServer) }, func() {}},
	} {
		if err := loss.lose(); err != nil {
			t.Fatal(err)
		}
		framework.Eventually(t, waitTimeout, "far lost "+loss.what+": only east answers", x.onlyEastAnswers(t, 0))
		loss.check()
		neverFails(t, 3*time.Second, "far lost "+loss.what+": east keeps answering", x.onlyEastAnswers(t, requestTimeout))
	}

	if err := x.clusters[far].Restart(t.Context(), lab.APIServer); err != nil {
		t.Fatal(err)
	}

	x.reboot(t, far, node)
	if err := x.agents[node].start(t.Context()); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the tunnel is up",
		func(ctx context.Context) error { return x.clusters[east].tunnelUpIs(true, far)(ctx) })
	pods := x.clusters[far].Kube.CoreV1().Pods(x.ns)
	if err := pods.Delete(t.Context(), x.web[far].pod, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the old pod is gone", func(ctx context.Context) error {
		_, err := pods.Get(ctx, x.web[far].pod, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return nil
		}
		return cmp.Or(err, errors.New("the pod still exists"))
	})

	x.web[far] = x.createPod(t, far, "web")
	x.awaitBackends(t, east, east, far)
}

// onlyEastAnswers returns a check that calls the import in east often enough to hit any other endpoint.
func (x *exchange) onlyEastAnswers(t *testing.T, timeout time.Duration) func(context.Context) error {
	t.Helper()
	to, err := x.importAddr(t.Context(), east)
	if err != nil {
		t.Fatal(err)
	}

	client := x.clients[east]
	return func(context.Context) error {
		for range 30 {
			if a := client.call(call{Proto: "tcp", To: to, Size: 10, Brief: true, Timeout: timeout}); a.Source != client.addr.String() {
				return fmt.Errorf("the caller was seen as %q, want %s: %s", a.Source, client.addr, a.Error)
			}
		}
		return nil
	}
}

// expectNodeStillReady fails the test if the node controller has already reacted to the loss of a node, which takes it
// 40 s or more.
func (x *exchange) expectNodeStillReady(t *testing.T, cluster, name string) {
	t.Helper()
	node, err := x.clusters[cluster].Kube.CoreV1().Nodes().Get(t.Context(), name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue {
			t.Errorf("requests went to %s until Kubernetes marked it Ready=%s", name, c.Status)
		}
	}
}
