package joined

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/duo"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// report is what the agent of a node says of itself.
func (w *world) report(ctx context.Context, node string) (report.Node, error) {
	var r report.Node
	client := http.Client{Timeout: 3 * time.Second, Transport: &http.Transport{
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
func (w *world) holder(t *testing.T, cluster string) string {
	t.Helper()
	name := ""
	duo.Eventually(t, soon, "somebody holds slot 0 of "+cluster, func(ctx context.Context) error {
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

func (w *world) heal(t *testing.T) {
	t.Helper()
	if err := w.fault(context.Background()); err != nil {
		t.Error(err)
	}
}

// TestDown: a dead peer is TunnelUp=False within 2 s on both sides, a healed one True within 2 s.
func TestDown(t *testing.T) {
	w := theWorld(t)
	defer w.heal(t)
	for range duo.Times(1, 3) {
		for _, s := range []struct{ side, peering string }{{east, west}, {west, east}} {
			duo.Eventually(t, soon, "the tunnel is up", w.sides[s.side].is(true, s.peering))
		}
		if err := w.fault(t.Context(), w.between(east, west, "")...); err != nil {
			t.Fatal(err)
		}
		atEast := duo.Eventually(t, soon, "east sees the tunnel down", w.sides[east].is(false, west))
		atWest := duo.Eventually(t, soon, "west sees the tunnel down", w.sides[west].is(false, east)) + atEast
		w.heal(t)
		back := duo.Eventually(t, soon, "east sees it up again", w.sides[east].is(true, west))
		backWest := duo.Eventually(t, soon, "west sees it up again", w.sides[west].is(true, east)) + back
		t.Logf("down: east %s, west %s; up again: east %s, west %s", round(atEast), round(atWest), round(back), round(backWest))
		if worst := max(atEast, atWest, back, backWest); worst > 2*time.Second {
			t.Errorf("%s, want 2 s at most", round(worst))
		}
	}
}

func round(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }

// TestFailover: the active gateway dies, its agent or the whole node; flows of other nodes go on.
func TestFailover(t *testing.T) {
	w := theWorld(t)
	ns := w.namespace(t, "home", "away")
	home := w.pods(t, ns, "home", "", 2)
	away := w.pods(t, ns, "away", west, 1)
	w.opened(t, home, away)
	worst := time.Duration(0)
	for i := range duo.Times(2, 4) {
		holder := w.holder(t, east)
		for _, h := range home {
			h.streaming(t, away[0], 5*time.Second)
		}
		if err := w.agents[holder].kill(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, h := range home {
			a, err := h.result()
			if err != nil || a.Error != "" {
				t.Errorf("kill %d: the stream of %s on %s broke: %v %s", i, h.pod, h.node, err, a.Error)
			}
			worst = max(worst, a.Outage, a.Gap/2)
			t.Logf("agent of %s killed: the way of %s on %s was gone for %s, its TCP stream for %s", holder, h.pod, h.node, round(a.Outage), round(a.Gap))
		}
		if err := w.agents[holder].start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if worst > outageAtMost {
		t.Errorf("gone for %s, want %s at most", round(worst), outageAtMost)
	}
}

// TestGatewayNodeKilled: the node of the active gateway loses its power; flows of the other node go on. It returns by
// itself.
func TestGatewayNodeKilled(t *testing.T) {
	w := theWorld(t)
	ns := w.namespace(t, "home", "away")
	home := w.pods(t, ns, "home", "", 2)
	away := w.pods(t, ns, "away", west, 1)
	w.opened(t, home, away)
	holder := w.holder(t, east)
	other := home[0]
	if other.node == holder {
		other = home[1]
	}
	other.streaming(t, away[0], 6*time.Second)
	if err := w.sides[east].Kill(t.Context(), holder); err != nil {
		t.Fatal(err)
	}
	a, err := other.result()
	if err != nil || a.Error != "" {
		t.Errorf("the stream broke: %v %s\n%s", err, a.Error, w.agentLogs())
	}
	t.Logf("node %s killed: the way of %s on %s was gone for %s, its TCP stream for %s", holder, other.pod, other.node, round(a.Outage), round(a.Gap))
	if max(a.Outage, a.Gap/2) > outageAtMost {
		t.Errorf("gone for %s, want %s at most", round(max(a.Outage, a.Gap/2)), outageAtMost)
	}
	if a.Error == "" && a.Outage < outageAtLeast {
		t.Errorf("gone for %s only: the stream did not pass %s when it was killed", round(a.Outage), holder)
	}
	if err := w.sides[east].Restart(t.Context(), holder); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if err := w.agents[holder].start(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.holder(t, east)
	w.opened(t, []*caller{other}, away)
	t.Logf("%s is a member again %s after its agent started", holder, round(time.Since(began)))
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
		if a := h.call(call{Proto: "stream", To: netip.AddrPortFrom(away[0].addr, podPort), For: 2 * time.Second}); a.Error != "" || a.Gap > 500*time.Millisecond {
			t.Errorf("without API servers: %s, longest gap %s", a.Error, a.Gap)
		}
	}
	w.restartAgents(t)
	took := duo.Eventually(t, soon, "flows pass after all agents started without an API server", func(context.Context) error {
		if a := home[1].call(call{Proto: "tcp", To: netip.AddrPortFrom(away[0].addr, podPort), Size: 10}); a.Error != "" {
			return fmt.Errorf("%s", a.Error)
		}
		return nil
	})
	t.Logf("both API servers down: flows go on; all four agents killed and started meanwhile: traffic again after %s", round(took))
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
	duo.Eventually(t, time.Minute, "a new DNS server is ready in "+s.Name(), func(ctx context.Context) error {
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
		duo.Eventually(t, 2*time.Minute, "a new Service leads from "+c.node, func(context.Context) error {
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
	duo.Eventually(t, soon, "the tunnel is down", w.sides[east].is(false, west))
	took := duo.Eventually(t, time.Minute, "the tunnel is up over TLS", w.sides[east].is(true, west))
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
	t.Logf("UDP blocked: up over TLS after %s (paths%s); UDP is tried again every 5 minutes", round(took), ways)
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
