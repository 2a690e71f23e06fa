//go:build linux

package joined

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// TestMatrix checks connectivity between pods of three clusters with equal and partly overlapping CIDRs: from gateways
// and other nodes, over TCP, UDP and ICMP, with small and large payloads. Source addresses must be mapped 1:1.
func TestMatrix(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "home", "west", "far", "late")
	env.expectPodSources(t)
	home := env.createPods(t, ns, "home", "", 2)
	checks := 0
	for _, provider := range []string{west, far} {
		away := env.createPods(t, ns, provider, provider, 2)
		env.expectHostIPs(t, ns, away)
		for _, h := range home {
			for _, a := range away {
				env.awaitBidirectional(t, h, a)
				for _, proto := range []string{"tcp", "udp", "icmp"} {
					for _, size := range []int{10, 3000} {
						checks += 2
						env.expectSource(t, h, call{Proto: proto, To: netip.AddrPortFrom(a.addr, podPort), Size: size},
							env.aliasOf(t, provider, east, h.addr))
						env.expectSource(t, a,
							call{Proto: proto, To: netip.AddrPortFrom(env.aliasOf(t, provider, east, h.addr), podPort), Size: size}, a.addr)
					}
				}
			}

			svc, err := env.clusters[east].Kube.CoreV1().Services(ns).Get(t.Context(), provider, metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}

			checks += 2
			service := call{Proto: "tcp", To: netip.AddrPortFrom(netip.MustParseAddr(svc.Spec.ClusterIP), podPort), Size: 3000}
			framework.Eventually(t, waitTimeout, "the Service has reached "+h.node, func(context.Context) error {
				if a := h.call(service); a.Error != "" {
					return errors.New(a.Error)
				}
				return nil
			})

			env.expectSource(t, h, service, env.aliasOf(t, provider, east, h.addr))
			env.expectAPIServerReachable(t, h, provider)
		}

		if provider == west && podNetwork(0) == realnode.Blocks {
			env.expectNewBlockReachable(t, ns, away[0])
		}
	}
	t.Logf("%d checks across three clusters with equal and partly overlapping CIDRs", checks)
}

// awaitConnectivity waits until every pod in home reaches every pod in away. Packet filters learn pod IPs through the
// API servers, which takes a moment.
func (env *testEnv) awaitConnectivity(t testing.TB, home, away []*caller) {
	t.Helper()
	done := false
	defer func() {
		if !done {
			t.Log(env.diagnostics()) // before cleanup deletes the pods
		}
	}()

	for _, h := range home {
		for _, a := range away {
			framework.Eventually(t, waitTimeout, h.pod+" on "+h.node+" reaches "+a.pod, func(context.Context) error {
				if r := h.call(call{Proto: "tcp", To: netip.AddrPortFrom(a.addr, podPort), Size: 10}); r.Error != "" {
					return fmt.Errorf("%s → %s: %s", h.pod, a.pod, r.Error)
				}
				return nil
			})
		}
	}
	done = true
}

func (env *testEnv) expectSource(t *testing.T, from *caller, request call, source netip.Addr) {
	t.Helper()
	request.Timeout = requestTimeout
	want := source.String()
	if request.Proto == "icmp" {
		want = "echo"
	}
	if got := from.call(request); got.Source != want {
		t.Errorf("%s on %s → %s by %s, %d bytes: %q %s, want %s", from.pod, from.node, request.To, request.Proto,
			request.Size, got.Source, got.Error, want)
	}
}

// expectAPIServerReachable requests the version of the peer's API server from a pod, through the tunnel.
func (env *testEnv) expectAPIServerReachable(t *testing.T, from *caller, provider string) {
	t.Helper()
	p, err := env.clusters[east].Peerings.Get(t.Context(), provider, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	addr, err := netip.ParseAddrPort(p.Status.Tunnel.APIAddress)
	if err != nil {
		t.Fatalf("status.tunnel.apiAddress: %v", err)
	}
	if a := from.call(call{Proto: "https", To: addr}); !strings.Contains(a.Source, "gitVersion") &&
		!strings.Contains(a.Source, "Unauthorized") {
		t.Errorf("%s → API server of %s at %s: %q %s", from.pod, provider, addr, a.Source, a.Error)
	}
}

// https requests /version without verifying the server's certificate.
func (c call) https() callResult {
	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	if c.Brief {
		client.Timeout = briefTimeout
	}

	resp, err := client.Get("https://" + c.To.String() + "/version")
	if err != nil {
		return callResult{Error: err.Error()}
	}
	defer resp.Body.Close()
	body := make([]byte, 4096)
	n, _ := resp.Body.Read(body)
	return callResult{Source: string(body[:n])}
}

// expectOnlyServicePortOpen puts a pod of home behind a Service with one TCP port, and checks that a twin cannot reach
// it over UDP.
func (env *testEnv) expectOnlyServicePortOpen(t *testing.T, namespace string, twin *caller) {
	t.Helper()
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "narrow"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "narrow"}, Ports: []corev1.ServicePort{{Port: podPort}},
	}}
	if _, err := env.clusters[east].Kube.CoreV1().Services(namespace).Create(t.Context(), svc, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	home := env.createPods(t, namespace, "narrow", "", 1)
	env.awaitConnectivity(t, []*caller{twin}, []*caller{{pod: home[0].pod, addr: env.aliasOf(t, west, east, home[0].addr)}})
	if a := twin.call(call{Proto: "udp", To: netip.AddrPortFrom(env.aliasOf(t, west, east, home[0].addr), podPort),
		Size: 10, Brief: true}); a.Error == "" {
		t.Error("a twin reaches a port that no Service at home exposes")
	}
}

// TestIsolation checks that traffic to anything that is not exposed is dropped and counted.
func TestIsolation(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "away", "open")
	home := env.createPods(t, ns, "closed", "", 2) // endpoints of no Service
	away := env.createPods(t, ns, "away", west, 1)
	env.awaitConnectivity(t, home, away)

	var tried []string
	try := func(from *caller, proto string, to netip.AddrPort) {
		tried = append(tried, to.String())
		if a := from.call(call{Proto: proto, To: to, Size: 10, Brief: true}); a.Error == "" {
			t.Errorf("%s reaches %s by %s", from.pod, to, proto)
		}
	}

	for _, h := range home { // pods at home that no Service selects
		for _, proto := range []string{"tcp", "udp", "icmp"} {
			try(away[0], proto, netip.AddrPortFrom(env.aliasOf(t, west, east, h.addr), podPort))
		}
	}

	env.expectOnlyServicePortOpen(t, ns, away[0])
	for _, node := range env.clusters[west].Nodes { // the kubelets, SSH and agents of the provider's nodes
		n, err := env.clusters[west].Kube.CoreV1().Nodes().Get(t.Context(), node, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for _, port := range []uint16{22, 10250, 9640} {
			try(home[0], "tcp", netip.AddrPortFrom(env.aliasOf(t, east, west, netip.MustParseAddr(n.Status.Addresses[0].Address)), port))
		}
	}

	neighbor := away[0].addr // addresses next to the twin's
	for range 5 {
		neighbor = neighbor.Next()
		try(home[0], "icmp", netip.AddrPortFrom(neighbor, 0))
	}

	refused := uint64(0)
	for _, node := range append(env.clusters[west].Nodes, env.clusters[east].Nodes...) {
		r, err := env.agentReport(t.Context(), node)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range r.Tunnel.Refused {
			refused += c.Packets
		}
	}

	if refused == 0 {
		t.Error("no packet was counted as refused")
	}
	t.Logf("%d closed addresses and ports tried, none answers; %d packets counted as refused", len(tried), refused)
}
