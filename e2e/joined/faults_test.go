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
	"github.com/spillway-dev/spillway/tunnel/report"
)

// report is what the agent of a node says of itself.
func (w *world) report(ctx context.Context, node string) (report.Node, error) {
	var r report.Node
	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{
		DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return w.lab.RealNodes().Dial(ctx, node, address)
		},
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://127.0.0.1:9640/report", nil)
	if err != nil {
		return r, err
	}
	answer, err := client.Do(request)
	if err != nil {
		return r, fmt.Errorf("report of %s: %w", node, err)
	}
	defer answer.Body.Close()
	return r, json.NewDecoder(answer.Body).Decode(&r)
}

// holder of slot 0 in a cluster, as its agents say.
func (w *world) holder(t testing.TB, cluster string) string {
	t.Helper()
	name := ""
	framework.Eventually(t, soon, "somebody holds slot 0 of "+cluster, func(ctx context.Context) error {
		for _, node := range w.sides[cluster].Nodes {
			r, err := w.report(ctx, node)
			if err != nil {
				return err
			}
			if len(r.Holders) == 0 || r.Holders[0] == "" || len(r.Members) != len(w.sides[cluster].Nodes) {
				return fmt.Errorf("%s says: holders %v, members %v", node, r.Holders, r.Members)
			}
			name = r.Holders[0]
		}
		return nil
	})
	return name
}

// between are the rules that drop what goes between two clusters.
func (w *world) between(a, b, match string) []string {
	x, y := w.rangeOf(a), w.rangeOf(b)
	return []string{
		fmt.Sprintf("forward ip saddr %s ip daddr %s %s drop", x, y, match), fmt.Sprintf("forward ip saddr %s ip daddr %s %s drop", y, x, match),
	}
}

func (w *world) rangeOf(cluster string) netip.Prefix {
	for _, c := range w.lab.RealNodes().Plan().Clusters {
		if c.Name == cluster {
			return c.NodeRange
		}
	}
	return netip.Prefix{}
}

func (w *world) heal(t testing.TB) {
	t.Helper()
	if err := w.fault(context.Background()); err != nil {
		t.Error(err)
	}
}

// TestDown: both sides report TunnelUp=False for a peer that is cut off, and True when it is back.
func TestDown(t *testing.T) {
	w := theWorld(t)
	for range framework.Times(1, 3) {
		w.cutAndHeal(t)
	}
}

// cutAndHeal cuts east off from west and restores the path. It returns how long both sides took to report each change.
func (w *world) cutAndHeal(t testing.TB) (down, up time.Duration) {
	t.Helper()
	defer w.heal(t)
	both := func(want bool) func(context.Context) error {
		return func(ctx context.Context) error {
			return errors.Join(w.sides[east].is(want, west)(ctx), w.sides[west].is(want, east)(ctx))
		}
	}
	framework.Eventually(t, soon, "the tunnel is up", both(true))
	if err := w.fault(t.Context(), w.between(east, west, "")...); err != nil {
		t.Fatal(err)
	}
	down = framework.Eventually(t, soon, "both sides report the tunnel down", both(false))
	w.heal(t)
	return down, framework.Eventually(t, soon, "both sides report the tunnel up again", both(true))
}

// TestFailover: the agent of the active gateway is killed. Another gateway takes its slot, and TCP connections survive.
func TestFailover(t *testing.T) {
	w := theWorld(t)
	home, away := w.connectedPods(t)
	for range framework.Times(2, 4) {
		w.killGatewayAgent(t, home, away)
	}
}

// connectedPods returns a pod on each node of east, and one in west that they reach.
func (w *world) connectedPods(t testing.TB) (home []*caller, away *caller) {
	t.Helper()
	ns := w.namespace(t, "home", "away")
	home, away = w.pods(t, ns, "home", "", 2), w.pods(t, ns, "away", west, 1)[0]
	w.opened(t, home, []*caller{away})
	return home, away
}

// killGatewayAgent kills the agent of east's active gateway while every pod of home has a stream, and restarts it after the failover.
// It returns the longest outage and stall of the streams.
func (w *world) killGatewayAgent(t testing.TB, home []*caller, away *caller) (outage, stall time.Duration) {
	t.Helper()
	holder := w.holder(t, east)
	for _, h := range home {
		h.startStream(t, away)
	}
	if err := w.agents[holder].kill(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer w.rejoin(t, holder)
	w.awaitFailover(t, holder)
	for _, h := range home {
		a := h.endStream(t)
		outage, stall = max(outage, a.Outage), max(stall, a.Stall)
	}
	return outage, stall
}

// awaitFailover waits until the other node of east holds the slot of a failed one.
func (w *world) awaitFailover(t testing.TB, failed string) {
	t.Helper()
	nodes := w.sides[east].Nodes
	other := nodes[1-slices.Index(nodes, failed)]
	framework.Eventually(t, soon, other+" takes the slot of "+failed, func(ctx context.Context) error {
		r, err := w.report(ctx, other)
		if err == nil && !slices.Equal(r.Holders, []string{other}) {
			err = fmt.Errorf("the holders are %q", r.Holders)
		}
		return err
	})
}

// rejoin starts the agent of a node of east, and waits until it is a member again.
func (w *world) rejoin(t testing.TB, node string) {
	t.Helper()
	if err := w.agents[node].start(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.holder(t, east)
}

// TestGatewayNodeKilled: the node of the active gateway loses power. TCP connections of the other node survive, and the node rejoins
// after its reboot.
func TestGatewayNodeKilled(t *testing.T) {
	// minOutage is less than the other gateway needs to detect a dead node.
	const minOutage = 200 * time.Millisecond
	if outage, _ := theWorld(t).killGatewayNode(t); !t.Failed() && outage < minOutage {
		t.Errorf("the outage lasted only %s: the stream did not pass through the killed node", outage)
	}
}

// killGatewayNode kills the node of east's active gateway while a pod of the other node has a stream, and restarts it after the
// failover. It returns the outage and the stall of the stream.
func (w *world) killGatewayNode(t testing.TB) (outage, stall time.Duration) {
	t.Helper()
	home, away := w.connectedPods(t)
	holder := w.holder(t, east)
	other := home[0]
	if other.node == holder {
		other = home[1]
	}
	other.startStream(t, away)
	if err := w.sides[east].Kill(t.Context(), holder); err != nil {
		t.Fatal(err)
	}
	w.awaitFailover(t, holder)
	a := other.endStream(t)
	if err := w.sides[east].Restart(t.Context(), holder); err != nil {
		t.Fatal(err)
	}
	w.rejoin(t, holder)
	w.opened(t, []*caller{other}, []*caller{away})
	return a.Outage, a.Stall
}

// TestAPIServersDown: the data plane needs no API server, and an agent starts without one.
func TestAPIServersDown(t *testing.T) {
	w := theWorld(t)
	ns := w.namespace(t, "home", "away")
	home := w.pods(t, ns, "home", "", 2)
	away := w.pods(t, ns, "away", west, 1)
	w.opened(t, home, away)
	defer func() { w.recovered(t, ns, home, away[0]) }()
	for _, name := range []string{east, west} {
		if err := w.sides[name].Kill(t.Context(), lab.APIServer); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := w.sides[name].Restart(context.Background(), lab.APIServer); err != nil {
				t.Error(err)
			}
		}()
	}
	for _, h := range home {
		h.startStream(t, away[0])
	}
	framework.Pass(t, 4*time.Second) // the agents lose their watches meanwhile
	for _, h := range home {
		h.endStream(t)
	}
	w.restartAgents(t)
	framework.Eventually(t, soon, "flows pass after all agents started without an API server", func(context.Context) error {
		if a := home[1].call(call{Proto: "tcp", To: netip.AddrPortFrom(away[0].addr, podPort), Size: 10}); a.Error != "" {
			return fmt.Errorf("%s", a.Error)
		}
		return nil
	})
}

// restartAgents kills those of east and west, one after the other, and starts them again.
func (w *world) restartAgents(t *testing.T) {
	t.Helper()
	for _, node := range append(w.sides[east].Nodes, w.sides[west].Nodes...) {
		if err := w.agents[node].kill(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := w.agents[node].start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// beginAnew restarts the kubelets, the proxies and the DNS server of a cluster. After an outage of their API server they try again up to a minute later (the
// backoff of client-go's Reflector), and the next test must not pay for that.
func (s *side) beginAnew(t *testing.T) {
	t.Helper()
	for _, node := range s.Nodes {
		if err := errors.Join(s.Restart(t.Context(), node+"/"+realnode.Kubelet), s.Restart(t.Context(), node+"/"+realnode.KubeProxy)); err != nil {
			t.Fatal(err)
		}
	}
	s.replaceDNS(t)
}

// replaceDNS deletes the cluster's DNS server and waits for the next one.
func (s *side) replaceDNS(t *testing.T) {
	t.Helper()
	pods, servers := s.Kube.CoreV1().Pods(metav1.NamespaceSystem), metav1.ListOptions{LabelSelector: "k8s-app=kube-dns"}
	if err := pods.DeleteCollection(t.Context(), metav1.DeleteOptions{}, servers); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, soon, "a new DNS server is ready in "+s.Name(), func(ctx context.Context) error {
		list, err := pods.List(ctx, servers)
		if err != nil {
			return err
		}
		for _, pod := range list.Items {
			if all := pod.Status.ContainerStatuses; pod.DeletionTimestamp == nil && len(all) > 0 && all[0].Ready {
				return nil
			}
		}
		return fmt.Errorf("none of %d pods is", len(list.Items))
	})
}

// recovered waits until a new Service has a name and leads to its pods again in both clusters.
func (w *world) recovered(t *testing.T, ns string, home []*caller, away *caller) {
	t.Helper()
	w.sides[east].beginAnew(t)
	w.sides[west].beginAnew(t)
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "after"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "home"}, Ports: []corev1.ServicePort{{Port: podPort}}}}
	svc, err := w.sides[east].Kube.CoreV1().Services(ns).Create(t.Context(), svc, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	at := map[*caller]string{away: w.serviceAt(t, west, w.remoteNamespace(t, west, ns), svc.Name)}
	for _, h := range home {
		at[h] = svc.Spec.ClusterIP
	}
	for c, address := range at {
		framework.Eventually(t, soon, "a new Service leads from "+c.node, func(context.Context) error {
			if a := c.call(call{Proto: "tcp", To: netip.AddrPortFrom(netip.MustParseAddr(address), podPort), Size: 10}); a.Error != "" {
				return errors.New(a.Error)
			}
			return nil
		})
		w.finds(t, c, dns.TypeA, svc.Name, svc.Name+"."+ns+".svc.cluster.local. A "+address)
	}
}

// TestOverTLS: where UDP is blocked the same packets go over TLS.
func TestOverTLS(t *testing.T) {
	w := theWorld(t)
	defer w.heal(t)
	ns := w.namespace(t, "away", "home")
	home := w.pods(t, ns, "home", "", 2)
	away := w.pods(t, ns, "away", west, 1)
	w.opened(t, home, away)
	if err := w.fault(t.Context(), w.between(east, west, "meta l4proto udp")...); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, soon, "the tunnel is down", w.sides[east].is(false, west))
	framework.Eventually(t, soon, "the tunnel is up over TLS", w.sides[east].is(true, west))
	holder := w.holder(t, east)
	r, err := w.report(t.Context(), holder)
	if err != nil {
		t.Fatal(err)
	}
	ways := ""
	for _, p := range r.Paths {
		ways += fmt.Sprintf(" %s:%s", p.Peer, p.Transport)
	}
	for _, h := range home {
		for _, proto := range []string{"tcp", "udp", "icmp"} {
			w.cell(t, h, call{Proto: proto, To: netip.AddrPortFrom(away[0].addr, podPort), Size: 3000}, w.seen(t, west, east, h.addr))
		}
	}
	other, err := w.report(t.Context(), w.holder(t, west))
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range other.Paths {
		ways += fmt.Sprintf(" %s:%s", p.Peer, p.Transport)
	}
	if !strings.Contains(ways, "TLS") {
		t.Errorf("no path says TLS:%s", ways)
	}
	w.backToUDP(t)
}

// backToUDP does not wait for that: the next tests are about the usual way.
func (w *world) backToUDP(t *testing.T) {
	t.Helper()
	w.heal(t)
	w.restartAgents(t)
	w.awaitSlots(t, 1)
	for _, cluster := range []string{east, west} {
		r, err := w.report(t.Context(), w.holder(t, cluster))
		if err != nil || strings.Contains(fmt.Sprint(r.Paths), "TLS") {
			t.Errorf("new agents of %s do not take UDP: %v %+v", cluster, err, r.Paths)
		}
	}
}
