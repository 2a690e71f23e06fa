//go:build linux

package install

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestUpgradeFromFirstRelease: pods that run in the peer since the first version stay as they are while one cluster after the other is
// upgraded: nothing restarts, they keep their addresses, and the virtual node keeps the labels by which they were placed. Pods that are
// made afterwards are held to the terms of today. An open connection survives, and no link keeps its old name.
// That no request fails meanwhile is shown by the long form.
func TestUpgradeFromFirstRelease(t *testing.T) {
	w := newWorld(t)
	if framework.Long() {
		t.Run("PreviousRelease", w.upgradeAndRollBackAgents)
	}
	w.installRelease(t, lab.FirstRelease())
	ns := w.namespace(t, offloadable())
	url := w.offloadedService(t, ns, 3)
	twins, addresses := w.twins(t, ns), w.addresses(t, ns)
	served := w.keepAsking(t, ns, url)
	stillOpen := w.holdConnection(t, w.started(t, ns, "asks"), url)
	for i, s := range w.sides() {
		w.expectLinks(t, s, legacyLinks, currentLinks)
		began := time.Now()
		w.spillway(t, "upgrade", "--chart", w.chart, "--context", s.Name())
		w.tunnelIsUpWith(t, w.sides()[i+1:]...)
		what := "the upgrade of " + s.Name()
		w.expectLinks(t, s, currentLinks, legacyLinks)
		stillOpen(what)
		served(what, began)
		if now := w.twins(t, ns); !maps.Equal(now, twins) {
			t.Errorf("%s: the offloaded pods were %v and are %v", what, twins, now)
		}
		if now := w.addresses(t, ns); !maps.Equal(now, addresses) {
			t.Errorf("%s: the addresses of the offloaded pods were %v and are %v", what, addresses, now)
		}
	}
	node, err := w.home.Kube.CoreV1().Nodes().Get(t.Context(), virtualNode, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if node.Labels[corev1.LabelHostname] != virtualNode {
		t.Errorf("the virtual node lost its host name: %v", node.Labels)
	}
	w.start(t, ns, offloadedPod("later"))
	later, err := w.away.Kube.CoreV1().Pods(w.remote(t, ns)).Get(t.Context(), "later", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if later.Spec.Priority == nil || *later.Spec.Priority >= 0 {
		t.Errorf("a pod that was made after the upgrade has the priority %v, and comes before the provider's own", later.Spec.PriorityClassName)
	}
	w.newKeys(t, ns, url)
}

// keepAsking starts the pod "asks" at home, and returns what judges a step: in the long form none of its many requests has failed since the step
// began, in the short form it gets an answer afterwards.
func (w *world) keepAsking(t *testing.T, namespace, url string) func(step string, began time.Time) {
	t.Helper()
	if framework.Long() {
		asked := w.ask(t, namespace, url)
		return func(step string, began time.Time) { asked.noneFailed(t, step, began) }
	}
	w.start(t, namespace, appPod("asks", framework.On(w.home.Nodes[0])))
	w.reaches(t, namespace, url, "a pod reaches the peer")
	return func(step string, _ time.Time) { w.reaches(t, namespace, url, "a pod reaches the peer after "+step) }
}

// reaches waits until the pod "asks" gets an answer.
func (w *world) reaches(t *testing.T, namespace, url, what string) {
	t.Helper()
	framework.Eventually(t, soon, what, func(ctx context.Context) error {
		_, err := w.command(ctx, w.kubectl, "--context", homeName, "-n", namespace, "exec", "asks", "--", "/app", "get", url)
		return err
	})
}

// newKeys: all nodes read the keys of the gateways since the first version. The status says so, and once the Secret that it names is deleted, the
// tunnel comes up with keys that only gateways read, and pods of the namespace reach what runs away again.
func (w *world) newKeys(t *testing.T, namespace, url string) {
	t.Helper()
	const named = "-n spillway-system delete secret spillway-tunnel"
	if out := w.spillway(t, "status", "--context", homeName); !strings.Contains(out, named) {
		t.Errorf("the status does not say that all nodes can read the keys:\n%s", out)
	}
	before := w.knownKey(t)
	w.kube(t, "--context", homeName, "-n", lab.SpillwayNamespace, "delete", "secret", v1alpha1.TunnelSecret)
	framework.Eventually(t, soon, "the peer knows the new key", func(context.Context) error {
		if w.knownKey(t) == before {
			return errors.New("it has the old one")
		}
		return nil
	})
	w.tunnelIsUp(t)
	w.reaches(t, namespace, url, "a pod reaches the peer again")
	if err := w.mayRead(t, w.activeGateway(t)); err != nil {
		t.Errorf("the agent of a gateway does not read its keys: %v", err)
	}
	framework.Eventually(t, soon, "the status no longer says that all nodes can read the keys", func(ctx context.Context) error {
		out, err := w.run(ctx, "status", "--context", homeName)
		if err == nil && strings.Contains(out, named) {
			err = errors.New(out)
		}
		return err
	})
}

// knownKey is that of home's first gateway, as away knows it.
func (w *world) knownKey(t *testing.T) string {
	t.Helper()
	p, err := w.away.Peerings.Get(t.Context(), homeName, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return p.Spec.Tunnel.Remote.Gateways[0].PublicKey
}

// leave removes Spillway from both clusters, if it is there.
func (w *world) leave(t *testing.T) {
	t.Helper()
	if !w.peered {
		return
	}
	t.Log(w.spillway(t, "uninstall", "--context", homeName, "--pods", "home", "--yes"))
	t.Log(w.spillway(t, "uninstall", "--context", awayName, "--evict-tenants", "--yes"))
	w.left()
}

// installRelease replaces any installation in both clusters with that of a release, and peers them.
func (w *world) installRelease(t *testing.T, r lab.Release) {
	t.Helper()
	w.leave(t)
	cli := w.loadRelease(t, r)
	g, ctx := errgroup.WithContext(t.Context())
	for _, s := range w.sides() {
		g.Go(func() error {
			_, err := w.command(ctx, cli, "install", "--context", s.Name())
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	if _, err := w.command(t.Context(), cli, "peer", "--context", homeName, "--remote-context", awayName, "--timeout", soon.String()); err != nil {
		t.Fatal(err)
	}
	w.peered = true
	w.tunnelIsUpWith(t, w.sides()...)
}

// loadRelease puts the image of a release on all nodes. It returns its command line.
func (w *world) loadRelease(t *testing.T, r lab.Release) string {
	t.Helper()
	programs, err := r.Build(t.Context())
	if errors.Is(err, lab.ErrNoHistory) && !framework.Long() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := w.load(t.Context(), r.Version, filepath.Join(programs, "spillwayd")); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(programs, "spillway")
}

// addresses are those of the pods of a namespace as home sees them.
func (w *world) addresses(t *testing.T, namespace string) map[string]string {
	t.Helper()
	pods, err := w.home.Kube.CoreV1().Pods(namespace).List(t.Context(), metav1.ListOptions{LabelSelector: "service=web"})
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for _, p := range pods.Items {
		out[p.Name] = p.Status.PodIP
	}
	return out
}
