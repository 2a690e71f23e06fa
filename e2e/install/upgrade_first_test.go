//go:build linux

package install

import (
	"context"
	"errors"
	"fmt"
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

// TestUpgradeFromFirstRelease upgrades one cluster after the other from the first release, through each later one,
// to the checkout. Offloaded pods must keep running with the same addresses, the virtual node must keep the labels that
// they were scheduled by, an open connection must survive, and no link may keep its old name. New pods must get the
// current tenant restrictions. The long form also checks that no request fails meanwhile. Both then roll back.
func TestUpgradeFromFirstRelease(t *testing.T) {
	env := sharedEnv(t)
	thirdCLI := env.loadRelease(t, lab.ThirdRelease())
	var laterCLIs []string
	for _, release := range lab.ThirdRelease().UpgradePath() {
		laterCLIs = append(laterCLIs, env.loadRelease(t, release))
	}

	env.installRelease(t, lab.FirstRelease())
	ns := env.testNamespace(t, offloadLabels())
	url := env.createOffloadedService(t, ns, 3)
	twins := env.podIdentities(t, ns)
	addresses := env.podIPs(t, ns)
	expectServed := env.startClient(t, ns, url)
	expectStillOpen := env.holdConnection(t, env.awaitReady(t, ns, "asks"), url)
	run := func(s *testCluster, cli string, args []string, legacy ...*testCluster) {
		began := time.Now()
		what := fmt.Sprintf("%s %s in %s", cli, args[0], s.Name())
		if _, err := env.command(t.Context(), cli, append(args, "--context", s.Name())...); err != nil {
			t.Fatal(err)
		}
		env.tunnelIsUpWithLegacy(t, legacy...)
		env.expectLinks(t, s, currentLinks, legacyLinks)
		expectStillOpen(what)
		expectServed(what, began)
		if now := env.podIdentities(t, ns); !maps.Equal(now, twins) {
			t.Errorf("%s: the offloaded pods were %v and are %v", what, twins, now)
		}
		if now := env.podIPs(t, ns); !maps.Equal(now, addresses) {
			t.Errorf("%s: the addresses of the offloaded pods were %v and are %v", what, addresses, now)
		}
	}
	for i, s := range env.clusters() {
		env.expectLinks(t, s, legacyLinks, currentLinks)
		run(s, thirdCLI, []string{"upgrade"}, env.clusters()[i+1:]...)
	}
	for _, cli := range laterCLIs {
		for _, s := range env.clusters() {
			run(s, cli, []string{"upgrade"})
		}
	}
	for _, s := range env.clusters() {
		run(s, env.cli(), []string{"upgrade", "--chart", env.chart})
	}
	env.expectUpgradedPlacement(t, ns)
	for _, s := range env.clusters() {
		run(s, env.cli(), []string{"rollback"})
	}
	env.spillway(t, "upgrade", "--chart", env.chart, "--context", homeName)
	env.rotateGatewayKeys(t, ns, url)
}

// expectUpgradedPlacement checks the virtual node and a new pod after an upgrade from the first release.
func (env *testEnv) expectUpgradedPlacement(t *testing.T, ns string) {
	t.Helper()
	node, err := env.home.Kube.CoreV1().Nodes().Get(t.Context(), virtualNode, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if node.Labels[corev1.LabelHostname] != virtualNode {
		t.Errorf("the virtual node lost its host name: %v", node.Labels)
	}

	env.startPod(t, ns, offloadedPod("later"))
	later, err := env.away.Kube.CoreV1().Pods(env.remoteNamespace(t, ns)).Get(t.Context(), "later", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if later.Spec.Priority == nil || *later.Spec.Priority >= 0 {
		t.Errorf("a pod created after the upgrade has priority class %v, want a priority below the provider's own pods",
			later.Spec.PriorityClassName)
	}
	env.mustKubectl(t, "--context", homeName, "-n", ns, "delete", "pod", "later")
}

// startClient starts the pod "asks" at home, and returns a check to run after each step. In the long form, no request
// may have failed since the step began. In the short form, one request must succeed afterwards.
func (env *testEnv) startClient(t *testing.T, namespace, url string) func(step string, began time.Time) {
	t.Helper()
	if framework.IsLong() {
		client := env.startLoad(t, namespace, url)
		return func(step string, began time.Time) { client.expectNoFailures(t, step, began) }
	}
	env.startPod(t, namespace, appPod("asks", framework.NodeSelector(env.home.Nodes[0])))
	env.awaitReachable(t, namespace, url, "a pod reaches the peer")
	return func(step string, _ time.Time) {
		env.awaitReachable(t, namespace, url, "a pod reaches the peer after "+step)
	}
}

// awaitReachable waits until the pod "asks" gets a response from url.
func (env *testEnv) awaitReachable(t *testing.T, namespace, url, what string) {
	t.Helper()
	framework.Eventually(t, waitTimeout, what, func(ctx context.Context) error {
		_, err := env.command(ctx, env.kubectl, "--context", homeName, "-n", namespace, "exec", "asks", "--", "/app", "get", url)
		return err
	})
}

// rotateGatewayKeys checks that status warns about the first release's keys, which all nodes can read. After the Secret
// that it names is deleted, the tunnel must come up with keys that only gateways can read, and offloaded pods must be
// reachable again.
func (env *testEnv) rotateGatewayKeys(t *testing.T, namespace, url string) {
	t.Helper()
	const advice = "-n spillway-system delete secret spillway-tunnel"
	if out := env.spillway(t, "status", "--context", homeName); !strings.Contains(out, advice) {
		t.Errorf("the status does not say that all nodes can read the keys:\n%s", out)
	}

	before := env.homeGatewayKey(t)
	env.mustKubectl(t, "--context", homeName, "-n", lab.SpillwayNamespace, "delete", "secret", v1alpha1.TunnelSecret)
	framework.Eventually(t, waitTimeout, "the peer knows the new key", func(context.Context) error {
		if env.homeGatewayKey(t) == before {
			return errors.New("the peer still has the old key")
		}
		return nil
	})

	env.tunnelIsUp(t)
	env.awaitReachable(t, namespace, url, "a pod reaches the peer again")
	if err := env.readGatewayKeys(t, env.activeGateway(t)); err != nil {
		t.Errorf("a gateway's agent cannot read its keys: %v", err)
	}

	framework.Eventually(t, waitTimeout, "the status no longer says that all nodes can read the keys", func(ctx context.Context) error {
		out, err := env.run(ctx, "status", "--context", homeName)
		if err == nil && strings.Contains(out, advice) {
			err = errors.New(out)
		}
		return err
	})
}

// homeGatewayKey returns the public key of home's first gateway, as recorded in away's Peering.
func (env *testEnv) homeGatewayKey(t *testing.T) string {
	t.Helper()
	p, err := env.away.Peerings.Get(t.Context(), homeName, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return p.Spec.Tunnel.Remote.Gateways[0].PublicKey
}

// uninstallAll removes Spillway from both clusters, if it is installed.
func (env *testEnv) uninstallAll(t *testing.T) {
	t.Helper()
	if !env.peered {
		return
	}
	t.Log(env.spillway(t, "uninstall", "--context", homeName, "--pods", "home", "--yes"))
	t.Log(env.spillway(t, "uninstall", "--context", awayName, "--evict-tenants", "--yes"))
	env.markUnpeered()
}

// installRelease replaces any installation in both clusters with that of a release, and peers them.
func (env *testEnv) installRelease(t *testing.T, r lab.Release) {
	t.Helper()
	env.uninstallAll(t)
	cli := env.loadRelease(t, r)
	g, ctx := errgroup.WithContext(t.Context())
	for _, s := range env.clusters() {
		g.Go(func() error {
			_, err := env.command(ctx, cli, "install", "--context", s.Name())
			return err
		})
	}

	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	if _, err := env.command(t.Context(), cli, "peer", "--context", homeName, "--remote-context", awayName, "--timeout",
		waitTimeout.String()); err != nil {
		t.Fatal(err)
	}

	env.peered = true
	env.tunnelIsUpWithLegacy(t, env.clusters()...)
}

// loadRelease imports a release's image on all nodes, and returns the path of its CLI.
func (env *testEnv) loadRelease(t *testing.T, r lab.Release) string {
	t.Helper()
	programs, err := r.Build(t.Context())
	if errors.Is(err, lab.ErrNoHistory) && !framework.IsLong() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := env.loadImage(t.Context(), r.Version, filepath.Join(programs, "spillwayd")); err != nil {
		t.Fatal(err)
	}

	return filepath.Join(programs, "spillway")
}

// podIPs returns the IPs at home of the Service's pods, by pod name.
func (env *testEnv) podIPs(t *testing.T, namespace string) map[string]string {
	t.Helper()
	pods, err := env.home.Kube.CoreV1().Pods(namespace).List(t.Context(), metav1.ListOptions{LabelSelector: "service=web"})
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for _, p := range pods.Items {
		out[p.Name] = p.Status.PodIP
	}
	return out
}
