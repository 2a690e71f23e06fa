//go:build linux

package joined

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// agentReport fetches /report from a node's agent.
func (env *testEnv) agentReport(ctx context.Context, node string) (report.Node, error) {
	var r report.Node
	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{
		DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return env.lab.RealNodes().Dial(ctx, node, address)
		},
	}}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://127.0.0.1:9640/report", nil)
	if err != nil {
		return r, err
	}

	response, err := client.Do(request)
	if err != nil {
		return r, fmt.Errorf("get report of %s: %w", node, err)
	}
	defer response.Body.Close()
	return r, json.NewDecoder(response.Body).Decode(&r)
}

// slotHolder waits until all agents of a cluster are members and report a holder of slot 0, and returns that node.
func (env *testEnv) slotHolder(t testing.TB, cluster string) string {
	t.Helper()
	name := ""
	framework.Eventually(t, waitTimeout, "a gateway holds slot 0 of "+cluster, func(ctx context.Context) error {
		for _, node := range env.clusters[cluster].Nodes {
			r, err := env.agentReport(ctx, node)
			if err != nil {
				return err
			}
			if len(r.Holders) == 0 || r.Holders[0] == "" || len(r.Members) != len(env.clusters[cluster].Nodes) {
				return fmt.Errorf("%s reports holders %v, members %v", node, r.Holders, r.Members)
			}
			name = r.Holders[0]
		}

		return nil
	})
	return name
}

// dropRules returns fault rules that drop matching packets between two clusters, in both directions.
func (env *testEnv) dropRules(a, b, match string) []string {
	x := env.nodeCIDR(a)
	y := env.nodeCIDR(b)
	return []string{
		fmt.Sprintf("forward ip saddr %s ip daddr %s %s drop", x, y, match),
		fmt.Sprintf("forward ip saddr %s ip daddr %s %s drop", y, x, match),
	}
}

func (env *testEnv) nodeCIDR(cluster string) netip.Prefix {
	for _, c := range env.lab.RealNodes().Plan().Clusters {
		if c.Name == cluster {
			return c.NodeCIDR
		}
	}
	return netip.Prefix{}
}

func (env *testEnv) clearFaults(t testing.TB) {
	t.Helper()
	if err := env.setFaultRules(context.Background()); err != nil {
		t.Error(err)
	}
}

// TestTunnelDown checks that both clusters report TunnelUp=False during a network partition, and True after it.
func TestTunnelDown(t *testing.T) {
	env := sharedEnv(t)
	for range framework.ShortOrLong(1, 3) {
		env.partitionAndHeal(t)
	}
}

// partitionAndHeal cuts east off from west and restores the path. It returns how long both sides took to report each
// change.
func (env *testEnv) partitionAndHeal(t testing.TB) (down, up time.Duration) {
	t.Helper()
	defer env.clearFaults(t)

	both := func(want bool) func(context.Context) error {
		return func(ctx context.Context) error {
			return errors.Join(env.clusters[east].tunnelUpIs(want, west)(ctx), env.clusters[west].tunnelUpIs(want, east)(ctx))
		}
	}

	framework.Eventually(t, waitTimeout, "the tunnel is up", both(true))
	if err := env.setFaultRules(t.Context(), env.dropRules(east, west, "")...); err != nil {
		t.Fatal(err)
	}

	down = framework.Eventually(t, waitTimeout, "both sides report the tunnel down", both(false))
	env.clearFaults(t)
	return down, framework.Eventually(t, waitTimeout, "both sides report the tunnel up again", both(true))
}

// TestFailover kills the agent of the active gateway. Another gateway must take its slot, and TCP connections must
// survive.
func TestFailover(t *testing.T) {
	env := sharedEnv(t)
	home, away := env.connectedPods(t)
	for range framework.ShortOrLong(2, 4) {
		env.killGatewayAgent(t, home, away)
		env.awaitReportedEndpoint(t, east, west)
		env.awaitReportedEndpoint(t, west, east)
	}
}

// awaitReportedEndpoint waits until the Peering, which status reads, and the gateway's report, which doctor reads, show
// the address of the peer's active gateway.
func (env *testEnv) awaitReportedEndpoint(t *testing.T, cluster, peer string) {
	t.Helper()
	holder := env.slotHolder(t, cluster)
	peerHolder := env.slotHolder(t, peer)
	node, err := env.clusters[peer].Kube.CoreV1().Nodes().Get(t.Context(), peerHolder, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	want := net.JoinHostPort(node.Status.Addresses[0].Address, fmt.Sprint(v1alpha1.TunnelPort))
	// A tunnel may still be on TLS after an earlier partition. The side that accepted that connection knows no address.
	matches := func(endpoint, transport string) bool {
		return endpoint == want || (endpoint == "" && transport == "TLS")
	}
	framework.Eventually(t, waitTimeout, cluster+" reports the endpoint "+want, func(ctx context.Context) error {
		p, err := env.clusters[cluster].Peerings.Get(ctx, peer, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if paths := p.Status.Tunnel.Paths; len(paths) != 1 || paths[0].Node != holder || !matches(paths[0].Endpoint, paths[0].Transport) {
			return fmt.Errorf("the Peering has the paths %+v", paths)
		}

		r, err := env.agentReport(ctx, holder)
		if err == nil && !slices.ContainsFunc(r.Paths, func(p report.Path) bool { return p.Peer == peer && matches(p.Endpoint, p.Transport) }) {
			err = fmt.Errorf("%s reports the paths %+v", holder, r.Paths)
		}
		return err
	})
}

// connectedPods returns a pod on each node of east, and one in west that they reach.
func (env *testEnv) connectedPods(t testing.TB) (home []*caller, away *caller) {
	t.Helper()
	ns := env.createNamespace(t, "home", "away")
	home = env.createPods(t, ns, "home", "", 2)
	away = env.createPods(t, ns, "away", west, 1)[0]
	env.awaitConnectivity(t, home, []*caller{away})
	return home, away
}

// killGatewayAgent kills the agent of east's active gateway while every pod of home has a stream, and restarts it after
// the failover. It returns the longest outage and stall of the streams.
func (env *testEnv) killGatewayAgent(t testing.TB, home []*caller, away *caller) (outage, stall time.Duration) {
	t.Helper()
	holder := env.slotHolder(t, east)
	for _, h := range home {
		h.startStream(t, away)
	}

	if err := env.agents[holder].kill(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer env.rejoin(t, holder)

	env.awaitFailover(t, holder)
	for _, h := range home {
		a := h.endStream(t)
		outage = max(outage, a.Outage)
		stall = max(stall, a.Stall)
	}
	return outage, stall
}

// awaitFailover waits until the other node of east holds the slot of a failed one.
func (env *testEnv) awaitFailover(t testing.TB, failed string) {
	t.Helper()
	nodes := env.clusters[east].Nodes
	other := nodes[1-slices.Index(nodes, failed)]
	framework.Eventually(t, waitTimeout, other+" takes the slot of "+failed, func(ctx context.Context) error {
		r, err := env.agentReport(ctx, other)
		if err == nil && !slices.Equal(r.Holders, []string{other}) {
			err = fmt.Errorf("the holders are %q", r.Holders)
		}
		return err
	})
}

// rejoin starts the agent of a node of east, and waits until it is a member again.
func (env *testEnv) rejoin(t testing.TB, node string) {
	t.Helper()
	if err := env.agents[node].start(t.Context()); err != nil {
		t.Fatal(err)
	}
	env.slotHolder(t, east)
}

// TestGatewayNodeKilled powers off the node of the active gateway. TCP connections of the other node must survive, and
// the node must rejoin after it boots.
func TestGatewayNodeKilled(t *testing.T) {
	// minOutage is less than the other gateway needs to detect a dead node.
	const minOutage = 200 * time.Millisecond
	if outage, _ := sharedEnv(t).killGatewayNode(t); !t.Failed() && outage < minOutage {
		t.Errorf("the outage lasted only %s: the stream did not pass through the killed node", outage)
	}
}

// killGatewayNode kills the node of east's active gateway while a pod of the other node has a stream, and restarts it
// after the failover. It returns the outage and the stall of the stream.
func (env *testEnv) killGatewayNode(t testing.TB) (outage, stall time.Duration) {
	t.Helper()
	home, away := env.connectedPods(t)
	holder := env.slotHolder(t, east)
	other := home[0]
	if other.node == holder {
		other = home[1]
	}

	other.startStream(t, away)
	if err := env.clusters[east].Kill(t.Context(), holder); err != nil {
		t.Fatal(err)
	}

	env.awaitFailover(t, holder)
	a := other.endStream(t)
	if err := env.clusters[east].Restart(t.Context(), holder); err != nil {
		t.Fatal(err)
	}

	env.rejoin(t, holder)
	env.awaitConnectivity(t, []*caller{other}, []*caller{away})
	return a.Outage, a.Stall
}

// TestAPIServersDown checks that the data plane works, and that agents start, without an API server.
func TestAPIServersDown(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "home", "away")
	home := env.createPods(t, ns, "home", "", 2)
	away := env.createPods(t, ns, "away", west, 1)
	env.awaitConnectivity(t, home, away)
	defer func() { env.awaitRecovery(t, ns, home, away[0]) }()

	for _, name := range []string{east, west} {
		if err := env.clusters[name].Kill(t.Context(), lab.APIServer); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := env.clusters[name].Restart(context.Background(), lab.APIServer); err != nil {
				t.Error(err)
			}
		}()
	}

	for _, h := range home {
		h.startStream(t, away[0])
	}

	framework.Sleep(t, 4*time.Second) // the agents lose their watches meanwhile
	for _, h := range home {
		h.endStream(t)
	}

	env.restartAgents(t)
	framework.Eventually(t, waitTimeout, "flows pass after all agents started without an API server", func(context.Context) error {
		if a := home[1].call(call{Proto: "tcp", To: netip.AddrPortFrom(away[0].addr, podPort), Size: 10}); a.Error != "" {
			return fmt.Errorf("%s", a.Error)
		}
		return nil
	})
}

// restartAgents kills and restarts the agents of east and west, one at a time.
func (env *testEnv) restartAgents(t *testing.T) {
	t.Helper()
	for _, node := range append(env.clusters[east].Nodes, env.clusters[west].Nodes...) {
		if err := env.agents[node].kill(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := env.agents[node].start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// resetAPIClients restarts a cluster's kubelets, kube-proxies and DNS server. After an API server outage, client-go's
// Reflector backs off for up to a minute, which would delay the next test.
func (s *testCluster) resetAPIClients(t *testing.T) {
	t.Helper()
	for _, node := range s.Nodes {
		if err := errors.Join(s.Restart(t.Context(), node+"/"+realnode.Kubelet),
			s.Restart(t.Context(), node+"/"+realnode.KubeProxy)); err != nil {
			t.Fatal(err)
		}
	}
	s.replaceDNS(t)
}

// replaceDNS deletes the cluster's DNS server and waits for the next one.
func (s *testCluster) replaceDNS(t *testing.T) {
	t.Helper()
	pods := s.Kube.CoreV1().Pods(metav1.NamespaceSystem)
	servers := metav1.ListOptions{LabelSelector: "k8s-app=kube-dns"}
	if err := pods.DeleteCollection(t.Context(), metav1.DeleteOptions{}, servers); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "a new DNS server is ready in "+s.Name(), func(ctx context.Context) error {
		list, err := pods.List(ctx, servers)
		if err != nil {
			return err
		}

		for _, pod := range list.Items {
			if all := pod.Status.ContainerStatuses; pod.DeletionTimestamp == nil && len(all) > 0 && all[0].Ready {
				return nil
			}
		}
		return fmt.Errorf("none of %d pods is ready", len(list.Items))
	})
}

// awaitRecovery waits until a new Service resolves and is reachable in both clusters.
func (env *testEnv) awaitRecovery(t *testing.T, ns string, home []*caller, away *caller) {
	t.Helper()
	env.clusters[east].resetAPIClients(t)
	env.clusters[west].resetAPIClients(t)
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "after"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "home"}, Ports: []corev1.ServicePort{{Port: podPort}}}}

	svc, err := env.clusters[east].Kube.CoreV1().Services(ns).Create(t.Context(), svc, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	clusterIPs := map[*caller]string{away: env.awaitClusterIP(t, west, env.remoteNamespace(t, west, ns), svc.Name)}
	for _, h := range home {
		clusterIPs[h] = svc.Spec.ClusterIP
	}

	for c, address := range clusterIPs {
		framework.Eventually(t, waitTimeout, "a new Service is reachable from "+c.node, func(context.Context) error {
			if a := c.call(call{Proto: "tcp", To: netip.AddrPortFrom(netip.MustParseAddr(address), podPort), Size: 10}); a.Error != "" {
				return errors.New(a.Error)
			}
			return nil
		})
		env.awaitDNSAnswer(t, c, dns.TypeA, svc.Name, svc.Name+"."+ns+".svc.cluster.local. A "+address)
	}
}

// TestOverTLS checks that the tunnel falls back to TLS when UDP is blocked.
func TestOverTLS(t *testing.T) {
	env := sharedEnv(t)
	defer env.clearFaults(t)

	ns := env.createNamespace(t, "away", "home")
	home := env.createPods(t, ns, "home", "", 2)
	away := env.createPods(t, ns, "away", west, 1)
	env.awaitConnectivity(t, home, away)
	if err := env.setFaultRules(t.Context(), env.dropRules(east, west, "meta l4proto udp")...); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the tunnel is down", env.clusters[east].tunnelUpIs(false, west))
	framework.Eventually(t, waitTimeout, "the tunnel is up over TLS", env.clusters[east].tunnelUpIs(true, west))
	holder := env.slotHolder(t, east)
	r, err := env.agentReport(t.Context(), holder)
	if err != nil {
		t.Fatal(err)
	}

	transports := ""
	for _, p := range r.Paths {
		transports += fmt.Sprintf(" %s:%s", p.Peer, p.Transport)
	}

	for _, h := range home {
		for _, proto := range []string{"tcp", "udp", "icmp"} {
			env.expectSource(t, h, call{Proto: proto, To: netip.AddrPortFrom(away[0].addr, podPort), Size: 3000},
				env.aliasOf(t, west, east, h.addr))
		}
	}

	other, err := env.agentReport(t.Context(), env.slotHolder(t, west))
	if err != nil {
		t.Fatal(err)
	}

	for _, p := range other.Paths {
		transports += fmt.Sprintf(" %s:%s", p.Peer, p.Transport)
	}

	if !strings.Contains(transports, "TLS") {
		t.Errorf("no path uses TLS:%s", transports)
	}
	env.restoreUDP(t)
}

// restoreUDP unblocks UDP and restarts the agents rather than wait for them to switch back, because later tests expect
// UDP.
func (env *testEnv) restoreUDP(t *testing.T) {
	t.Helper()
	env.clearFaults(t)
	env.restartAgents(t)
	env.awaitSlots(t, 1)
	for _, cluster := range []string{east, west} {
		r, err := env.agentReport(t.Context(), env.slotHolder(t, cluster))
		if err != nil || strings.Contains(fmt.Sprint(r.Paths), "TLS") {
			t.Errorf("restarted agents of %s do not use UDP: %v %+v", cluster, err, r.Paths)
		}
	}
}
