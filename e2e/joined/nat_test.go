//go:build linux

package joined

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestNATOnOneSide checks that a provider behind NAT, which advertises no endpoint, initiates the tunnel. Traffic must
// resume after the NAT loses its state and maps to other ports.
func TestNATOnOneSide(t *testing.T) {
	env := sharedEnv(t)
	defer func() {
		env.clearFaults(t)
		if out, err := env.spillway(context.Background(), "peer", "--context", east, "--remote-context", west,
			"--remote-endpoint", "auto", "--timeout", waitTimeout.String()); err != nil {
			t.Errorf("peer again without NAT: %v\n%s", err, out)
		}
	}()

	ns := env.createNamespace(t, "home", "away")
	home := env.createPods(t, ns, "home", "", 2)
	away := env.createPods(t, ns, "away", west, 1)
	env.awaitConnectivity(t, home, away)
	env.resetNAT(t, "40000-41000")
	if out, err := env.spillway(t.Context(), "peer", "--context", east, "--remote-context", west, "--remote-endpoint",
		"none", "--timeout", waitTimeout.String()); err != nil {
		t.Fatalf("peer: %v\n%s", err, out)
	}

	env.awaitTraffic(t, home[0], away[0])
	for _, h := range home {
		for _, proto := range []string{"tcp", "udp", "icmp"} {
			for _, size := range []int{10, 3000} {
				env.expectSource(t, h, call{Proto: proto, To: netip.AddrPortFrom(away[0].addr, podPort), Size: size},
					env.aliasOf(t, west, east, h.addr))
				env.expectSource(t, away[0],
					call{Proto: proto, To: netip.AddrPortFrom(env.aliasOf(t, west, east, h.addr), podPort), Size: size}, away[0].addr)
			}
		}
	}

	env.resetNAT(t, "50000-51000")
	env.awaitTraffic(t, home[0], away[0])
}

// awaitTraffic waits until a home pod reaches an away pod.
func (env *testEnv) awaitTraffic(t *testing.T, home, away *caller) {
	t.Helper()
	framework.Eventually(t, waitTimeout, "traffic passes", func(context.Context) error {
		if a := home.call(call{Proto: "tcp", To: netip.AddrPortFrom(away.addr, podPort), Size: 10}); a.Error != "" {
			return fmt.Errorf("%s", a.Error)
		}
		return nil
	})
}

// resetNAT puts west behind a NAT that uses the given port range, and flushes the NAT's conntrack table.
func (env *testEnv) resetNAT(t *testing.T, ports string) {
	t.Helper()
	e := env.nodeCIDR(east)
	p := env.nodeCIDR(west)
	err := env.setFaultRules(t.Context(), fmt.Sprintf("forward ip saddr %s ip daddr %s ct state new drop", e, p),
		fmt.Sprintf("post ip saddr %s ip daddr %s meta l4proto { tcp, udp } masquerade to :%s", p, e, ports))
	if err != nil {
		t.Fatal(err)
	}

	router, err := env.lab.RealNodes().RouterPID()
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), "nsenter", "-t", strconv.Itoa(router), "--net", os.Args[0])
	cmd.Env = append(os.Environ(), roleEnvVar+"=forget")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("flush conntrack: %v %s", err, out)
	}
}

// flushConntrackMain flushes the conntrack table of the current network namespace.
func flushConntrackMain() int {
	if err := netlink.ConntrackTableFlush(netlink.ConntrackTable); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}
