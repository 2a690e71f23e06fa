//go:build linux

package joined

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestIPTables runs the tunnel beside the iptables rules of other programs. It has its own lab, because its pods must
// run on nodes that are not gateways.
func TestIPTables(t *testing.T) {
	env := newEnvWithWorkers(t)
	env.simulateTailscale(t, west)
	if out, err := env.peer(t.Context(), west); err != nil {
		t.Fatalf("peer: %v\n%s", err, out)
	}
	provider := env.clusters[west]
	cordon := []byte(`{"spec":{"unschedulable":true}}`)
	if _, err := provider.Kube.CoreV1().Nodes().Patch(t.Context(), provider.Nodes[0], types.MergePatchType, cordon,
		metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	ns := env.createNamespace(t, "home", "away")
	home := env.createPods(t, ns, "home", "", 1, func(pod *corev1.Pod) { pod.Spec.NodeName = env.clusters[east].Nodes[2] })[0]
	away := env.createPods(t, ns, "away", west, 1)[0]
	env.awaitBidirectional(t, home, away)

	t.Run("Tailscale", func(t *testing.T) {
		if alias := env.aliasOf(t, west, east, home.addr); netip.MustParsePrefix(tailscaleCIDR).Contains(alias) {
			t.Fatalf("west uses the alias %s, which Tailscale drops", alias)
		}
		env.awaitHealthy(t)
	})
	t.Run("SlotReturns", func(t *testing.T) {
		home.startStream(t, away)
		for range 2 {
			env.moveSlot(t)
			home.awaitStream(t)
		}
		home.endStream(t)
	})
	t.Run("ForwardPolicyDrop", func(t *testing.T) { env.forwardPolicyDrop(t, home, away) })
}

// newEnvWithWorkers starts east with two gateways and west with one, without peering them. The last node of each is not
// a gateway.
func newEnvWithWorkers(t *testing.T) *testEnv {
	t.Helper()
	return newEnv(t, lab.ClusterOptions{Name: east, Real: 3, PodCIDR: "10.1.0.0/16"}, lab.ClusterOptions{Name: west, Real: 2, PodCIDR: "10.1.0.0/16"})
}

// newEnv starts a lab for one test. In a cluster with several nodes, the last one is not a gateway.
func newEnv(t *testing.T, clusters ...lab.ClusterOptions) *testEnv {
	t.Helper()
	framework.SkipUnlessRealNodes(t)
	env := &testEnv{clusters: map[string]*testCluster{}, agents: map[string]*nodeAgent{}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(env.diagnostics())
		}
		if err := env.down(context.Background()); err != nil {
			t.Error(err)
		}
	})

	var err error
	if env.bin, err = lab.BuildSpillway(t.Context(), os.Stderr); err != nil {
		t.Fatal(err)
	}

	if env.lab, err = lab.Up(t.Context(), lab.Options{Progress: os.Stderr, Clusters: clusters}); err != nil {
		t.Fatal(err)
	}
	if err := env.lab.StartSpillway(t.Context(),
		lab.SpillwayOptions{Binary: filepath.Join(env.bin, "spillwayd"), Services: true}); err != nil {
		t.Fatal(err)
	}

	for _, c := range clusters {
		if err := env.addCluster(t.Context(), env.lab.Cluster(c.Name), max(1, c.Real-1)); err != nil {
			t.Fatal(err)
		}
	}
	return env
}

const tailscaleCIDR = "100.64.0.0/10"

// simulateTailscale gives the nodes of a cluster Tailscale's route and its anti-spoofing rule, and waits until the
// route is reported.
func (env *testEnv) simulateTailscale(t *testing.T, cluster string) {
	t.Helper()
	s := env.clusters[cluster]
	for _, node := range s.Nodes {
		env.runOnNode(t, node, "ip tuntap add tailscale0 mode tun; ip link set tailscale0 up; ip route add 100.100.100.100 dev tailscale0 table 52; "+
			"iptables -A INPUT ! -i tailscale0 -s "+tailscaleCIDR+" -j DROP")
	}

	framework.Eventually(t, waitTimeout, "the agents report Tailscale's route", func(ctx context.Context) error {
		lease, err := s.Kube.CoordinationV1().Leases(v1alpha1.SystemNamespace).Get(ctx, v1alpha1.RoutesLease, metav1.GetOptions{})
		if err == nil && !slices.ContainsFunc(v1alpha1.ParseNodeRoutes(lease.Annotations).CIDRs(),
			netip.MustParsePrefix(tailscaleCIDR).Overlaps) {
			err = fmt.Errorf("the Lease has %v", lease.Annotations)
		}
		return err
	})
}

// moveSlot restarts the agent of east's active gateway, as an upgrade does, and returns when the other gateway has the
// slot.
func (env *testEnv) moveSlot(t *testing.T) {
	t.Helper()
	holder := env.slotHolder(t, east)
	if err := env.agents[holder].kill(t.Context()); err != nil {
		t.Fatal(err)
	}
	env.awaitFailover(t, holder)
	env.rejoin(t, holder)
}

// forwardPolicyDrop sets up west's gateway as Docker and Flannel do. Pods behind it are unreachable until doctor's
// commands have run.
func (env *testEnv) forwardPolicyDrop(t *testing.T, home, away *caller) {
	gateway := env.clusters[west].Nodes[0]
	env.awaitHealthy(t)
	env.runOnNode(t, gateway, "iptables -A FORWARD -s 10.1.0.0/16 -j ACCEPT; iptables -A FORWARD -d 10.1.0.0/16 -j ACCEPT; iptables -P FORWARD DROP")
	if a := home.call(call{Proto: "tcp", To: netip.AddrPortFrom(away.addr, podPort), Size: 10, Brief: true}); a.Error == "" {
		t.Fatal("a new connection passes the gateway despite the policy DROP")
	}

	advice := regexp.MustCompile(`(?s)fails at "forward policy".* on ` + gateway + " run `([^`]+)`")
	var match []string
	framework.Eventually(t, waitTimeout, "doctor names the node and the rules", func(ctx context.Context) error {
		out, err := env.doctor(ctx)
		match = advice.FindStringSubmatch(out)
		if err == nil || match == nil {
			return errors.New(out)
		}
		t.Log(out)
		return nil
	})

	env.runOnNode(t, gateway, match[1])
	env.awaitBidirectional(t, home, away)
	env.awaitHealthy(t)
}

func (env *testEnv) doctor(ctx context.Context) (string, error) {
	return env.spillway(ctx, "doctor", west, "--context", east, "--remote-context", west)
}

// awaitHealthy waits until doctor finds no problem. That includes probes between the nodes of both clusters.
func (env *testEnv) awaitHealthy(t *testing.T) {
	t.Helper()
	framework.Eventually(t, waitTimeout, "doctor finds no problem", func(ctx context.Context) error {
		if out, err := env.doctor(ctx); err != nil || strings.Contains(out, "has the policy DROP") {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
}

func (env *testEnv) runOnNode(t *testing.T, node, script string) {
	t.Helper()
	cmd, err := env.lab.RealNodes().Command(t.Context(), node, "sh", "-ec", script)
	if err != nil {
		t.Fatal(err)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s on %s: %v: %s", script, node, err, out)
	}
}
