//go:build linux

package joined

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const databaseIP = "192.168.77.10"

// expectReach waits until a TCP connection works or fails, as wanted.
func expectReach(t *testing.T, from *caller, to netip.AddrPort, want bool, what string) {
	t.Helper()
	framework.Eventually(t, waitTimeout, what, func(context.Context) error {
		if got := from.call(call{Proto: "tcp", To: to, Size: 3000, Brief: !want}); (got.Error == "") != want {
			return fmt.Errorf("%s calls %s: error %q", from.pod, to, got.Error)
		}
		return nil
	})
}

// expectClosed fails at once if a TCP connection works.
func expectClosed(t *testing.T, from *caller, to netip.AddrPort, what string) {
	t.Helper()
	if got := from.call(call{Proto: "tcp", To: to, Size: 10, Brief: true}); got.Error == "" {
		t.Errorf("%s: %s reaches %s", what, from.pod, to)
	}
}

// startDatabase runs a server at databaseIP and the next address, on podPort and the next port, which only the nodes of
// east reach.
func (env *testEnv) startDatabase(t *testing.T) {
	t.Helper()
	router := func(ctx context.Context, script string) {
		cmd, err := env.lab.RealNodes().RouterCommand(ctx, "sh", "-ec", script)
		if err != nil {
			t.Fatal(err)
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", script, err, out)
		}
	}

	router(t.Context(), fmt.Sprintf(`ip address add 192.168.77.10/32 dev lo; ip address add 192.168.77.11/32 dev lo
		nft 'add table ip lan; add chain ip lan in { type filter hook input priority 0; }; add chain ip lan pre { type nat hook prerouting priority -100; }'
		nft 'add rule ip lan in tcp dport %d ip saddr != %s drop; add rule ip lan pre ip daddr 192.168.77.10 tcp dport %d dnat to 192.168.77.10:%[1]d'`,
		podPort, env.nodeCIDR(east), podPort+1))
	t.Cleanup(func() {
		router(context.Background(), "ip address del 192.168.77.10/32 dev lo; ip address del 192.168.77.11/32 dev lo; nft delete table ip lan")
	})

	cmd, err := env.lab.RealNodes().RouterCommand(t.Context(), os.Args[0])
	if err != nil {
		t.Fatal(err)
	}
	(&caller{pod: "the database"}).start(t, cmd)
}

// servePrivateZone makes the DNS of east answer SERVICE.NAMESPACE.svc in two zones, like a forward to a company's DNS.
func (env *testEnv) servePrivateZone(t *testing.T) {
	t.Helper()
	configs := env.clusters[east].Kube.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	config, err := configs.Get(t.Context(), "coredns", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	config.Data["Corefile"] += "corp.internal:53 hr.internal:53 {\n    kubernetes corp.internal hr.internal\n}\n"
	if _, err := configs.Update(t.Context(), config, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	env.clusters[east].replaceDNS(t)
}

// TestHomeNetworks checks that twins reach a declared host and zone of home's network under their real address and name,
// and that nothing else is opened.
func TestHomeNetworks(t *testing.T) {
	env := sharedEnv(t)
	env.startDatabase(t)
	env.servePrivateZone(t)
	ns := env.createNamespace(t, "lan")
	withDatabase := func(p *corev1.Pod) {
		p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "DATABASE", Value: databaseIP + ":7000"}}
	}
	home := env.createPods(t, ns, "home", "", 1)[0]
	twins := env.createPods(t, ns, "west", west, 2, withDatabase)
	elsewhere := env.createPods(t, ns, "far", far, 1)[0]
	database := netip.AddrPortFrom(netip.MustParseAddr(databaseIP), podPort)
	plan := env.clusterPlan(east)
	otherPort := netip.AddrPortFrom(database.Addr(), podPort+1)
	otherHost := netip.AddrPortFrom(database.Addr().Next(), podPort)
	for _, to := range []netip.AddrPort{database, otherPort, otherHost} {
		expectReach(t, home, to, true, "a pod at home reaches "+to.String())
	}
	expectClosed(t, twins[0], database, "before the declaration")
	const flag = "--home-network " + databaseIP + "/32:7000"
	if out, _ := env.spillway(t.Context(), "explain", "--context", east, "-n", ns, "pod/"+twins[0].pod); !strings.Contains(out, flag) {
		t.Errorf("explain does not print %s:\n%s", flag, out)
	}

	env.declare(t, append(strings.Fields(flag), "--home-network", plan.NodeCIDR.String()+":1-65535", "--home-dns-zone", "corp.internal")...)
	t.Cleanup(func() { env.declare(t, "--home-network", "none", "--home-dns-zone", "none") })
	for _, twin := range twins {
		expectReach(t, twin, database, true, "a twin reaches the database")
		expectReach(t, twin, netip.AddrPortFrom(plan.Gateway, podPort), true, "a twin reaches a host in the nodes' subnet")
	}
	for _, node := range plan.Nodes {
		kubelet := netip.AddrPortFrom(node.Addr, 10250)
		connect := func(pod *caller) error {
			return exec.CommandContext(t.Context(), "nsenter", "-t", strconv.Itoa(pod.pid), "--net", "timeout", "1", "bash", "-c",
				fmt.Sprintf(": </dev/tcp/%s/%d", kubelet.Addr(), kubelet.Port())).Run()
		}
		atHome := connect(home)
		inPeer := connect(twins[0])
		if atHome != nil || inPeer == nil {
			t.Errorf("kubelet %s in a declared CIDR: %v from home, %v from a twin; want only the twin to fail", kubelet, atHome, inPeer)
		}
	}
	expectClosed(t, twins[0], otherPort, "an undeclared port")
	expectClosed(t, twins[0], otherHost, "an undeclared address")
	expectClosed(t, elsewhere, database, "a twin in another peer")
	env.expectOnlyTwinsReach(t, database)
	env.expectPrivateZone(t, ns, twins[0], elsewhere)

	closed := []byte(`{"metadata":{"labels":{"` + v1alpha1.LabelOffload + `":"` + v1alpha1.OffloadDisabled + `"}}}`)
	if _, err := env.clusters[east].Kube.CoreV1().Namespaces().Patch(t.Context(), ns, types.MergePatchType, closed, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	expectReach(t, twins[0], database, false, "a twin of a closed namespace loses the database")
}

// TestHomeNetworksOfNativePods checks that a namespace of the provider reaches a declared host only while both Peerings
// list it, as they do after a handover.
func TestHomeNetworksOfNativePods(t *testing.T) {
	env := sharedEnv(t)
	env.startDatabase(t)
	database := netip.AddrPortFrom(netip.MustParseAddr(databaseIP), podPort)
	env.declare(t, "--home-network", database.String())
	t.Cleanup(func() { env.declare(t, "--home-network", "none") })

	list := func(cluster, peer string, open bool) {
		t.Helper()
		peerings := env.clusters[cluster].Peerings
		if err := retry.RetryOnConflict(retry.DefaultBackoff, func() error {
			p, err := peerings.Get(t.Context(), peer, metav1.GetOptions{})
			if err != nil {
				return err
			}

			p.Spec.Services = cmp.Or(p.Spec.Services, &v1alpha1.ServiceExchange{Namespaces: []string{"native"}})
			if open {
				p.Spec.Services.NetworkNamespaces = []string{metav1.NamespaceDefault}
			} else {
				p.Spec.Services.NetworkNamespaces = nil
				if slices.Equal(p.Spec.Services.Namespaces, []string{"native"}) {
					p.Spec.Services = nil
				}
			}

			_, err = peerings.Update(t.Context(), p, metav1.UpdateOptions{})
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}

	list(west, east, true)
	defer list(west, east, false)

	var pods []*caller
	for _, node := range env.clusters[west].Nodes {
		pods = append(pods, env.createProviderPod(t, node))
		expectClosed(t, pods[len(pods)-1], database, "before the consumer has listed the namespace")
	}

	for _, open := range []bool{true, false} {
		list(east, west, open)
		for _, pod := range pods {
			expectReach(t, pod, database, open, fmt.Sprint("a native pod reaches the database: ", open))
		}
	}
}

// TestHomeNetworksOfOtherTenant makes far a second tenant of west. Its twin must not reach what east has declared.
func TestHomeNetworksOfOtherTenant(t *testing.T) {
	env := sharedEnv(t)
	env.startDatabase(t)
	ns := env.createNamespace(t)
	database := netip.AddrPortFrom(netip.MustParseAddr(databaseIP), podPort)
	own := env.createPods(t, ns, "own", west, 1)[0]
	env.declare(t, "--home-network", database.String())
	t.Cleanup(func() { env.declare(t, "--home-network", "none") })

	if out, err := env.spillway(t.Context(), "peer", "--context", far, "--remote-context", west, "--timeout", waitTimeout.String()); err != nil {
		t.Fatalf("peer: %v\n%s", err, out)
	}
	t.Cleanup(func() {
		if out, err := env.spillway(context.Background(), "unpeer", "--context", far, "--remote-context", west, "--force"); err != nil {
			t.Errorf("unpeer: %v\n%s", err, out)
		}
	})

	ns += "-other"
	kube := env.clusters[far].Kube.CoreV1()
	pod := appPod(ns, "other")
	pod.Spec.NodeSelector = framework.NodeSelector("spillway-" + west)
	pod.Spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}

	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: ns, Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
	if _, err := kube.Namespaces().Create(t.Context(), namespace, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = kube.Namespaces().Delete(context.Background(), ns, metav1.DeleteOptions{}) })

	framework.Eventually(t, waitTimeout, "the other tenant has a pod", func(ctx context.Context) error {
		_, err := kube.Pods(ns).Create(ctx, pod, metav1.CreateOptions{}) // fails until the ServiceAccount exists
		return err
	})
	other := enterPod(t, kube.Pods(ns), pod.Name)
	expectReach(t, own, database, true, "a twin of east reaches the database")

	for _, to := range env.databaseAddrs(t, database) {
		expectClosed(t, other, to, "another tenant")
	}
}

// declare runs spillway peer for the cluster west with additional flags, and expects no warning about those flags.
func (env *testEnv) declare(t *testing.T, flags ...string) {
	t.Helper()
	out, err := env.spillway(context.Background(), append([]string{"peer", "--context", east, "--remote-context", west}, flags...)...)
	if err != nil || strings.Contains(out, "not all open") {
		t.Fatalf("peer %q: %v\n%s", flags, err, out)
	}
}

// databaseAddrs returns a declared address, and its alias in west.
func (env *testEnv) databaseAddrs(t *testing.T, database netip.AddrPort) []netip.AddrPort {
	t.Helper()
	p, err := env.clusters[east].Peerings.Get(t.Context(), west, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	targets := []netip.AddrPort{database}
	for _, a := range network.OwnNetworks(p) {
		if a.Range.Contains(database.Addr()) {
			targets = append(targets, netip.AddrPortFrom(a.As.Addr(), database.Port()))
		}
	}

	if len(targets) != 2 {
		t.Fatalf("the database has no alias: %+v", p.Spec.Tunnel.Remote.NetworkAliases)
	}
	return targets
}

// expectOnlyTwinsReach checks that neither the provider's pods nor its nodes reach a declared address or its alias.
func (env *testEnv) expectOnlyTwinsReach(t *testing.T, database netip.AddrPort) {
	t.Helper()
	targets := env.databaseAddrs(t, database)
	for _, node := range env.clusters[west].Nodes {
		pod := env.createProviderPod(t, node)
		for _, to := range targets {
			expectClosed(t, pod, to, "the provider's own pod")
			if _, err := env.nodeShell(t.Context(), node, fmt.Sprintf("timeout 0.5 bash -c ': </dev/tcp/%s/%d'", to.Addr(), to.Port())); err == nil {
				t.Errorf("node %s reaches %s", node, to)
			}
		}
	}
}

// expectPrivateZone checks the declared zone, directly and through an ExternalName Service.
func (env *testEnv) expectPrivateZone(t *testing.T, ns string, twin, elsewhere *caller) {
	t.Helper()
	name := "lan." + ns + ".svc.corp.internal"
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "db"}, Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: name}}
	if _, err := env.clusters[east].Kube.CoreV1().Services(ns).Create(t.Context(), svc, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	record := name + ". A " + env.awaitClusterIP(t, east, ns, "lan")
	lookup := func(c *caller, name string) callResult {
		return c.call(call{Proto: "lookup", Name: name, QType: dns.TypeA, ResolvConf: c.resolvConf(), LastRecord: true})
	}
	for _, query := range []string{name, "db"} {
		framework.Eventually(t, waitTimeout, "a twin resolves "+query, func(context.Context) error {
			if got := lookup(twin, query); !strings.HasSuffix(got.Source, record) {
				return fmt.Errorf("got %+v, want %s", got, record)
			}
			return nil
		})
	}

	if got := lookup(twin, "lan."+ns+".svc.hr.internal."); got.Source != "" {
		t.Errorf("a twin resolves an undeclared zone: %+v", got)
	}
	if got := lookup(elsewhere, name+"."); got.Source != "" {
		t.Errorf("a twin in another peer resolves the zone: %+v", got)
	}
}
