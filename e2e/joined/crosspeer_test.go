//go:build linux

package joined

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestBetweenPeers checks that a pod in one peer reaches a Service whose pod runs in another. The two are not peered
// with each other, so traffic transits home.
func TestBetweenPeers(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "in-west", "in-far")
	inWest := env.createPods(t, ns, "in-west", west, 1)[0]
	inFar := env.createPods(t, ns, "in-far", far, 1)[0]
	for _, row := range []struct {
		from *caller
		to   string
	}{{inWest, "in-far"}, {inFar, "in-west"}} {
		framework.Eventually(t, waitTimeout, row.from.pod+" calls "+row.to, func(context.Context) error {
			_, err := row.from.callService(row.to, 0)
			return err
		})
	}
}

// TestBetweenPeersDirect checks that traffic between two providers that are peered with each other takes the direct
// path, even while home is unreachable. Only home's pods may use that path.
func TestBetweenPeersDirect(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "in-west", "in-far")
	inWest := env.createPods(t, ns, "in-west", west, 1)[0]
	inFar := env.createPods(t, ns, "in-far", far, 1)[0]
	seenAs := func(from, to *caller, name string, directly bool, timeout time.Duration) func(context.Context) error {
		return func(context.Context) error {
			source, err := from.callService(name, timeout)
			if err != nil {
				return err
			}
			a, err := netip.ParseAddr(source)
			if err != nil {
				return err
			}
			// an alias preserves the host bits
			seen := a.As4()
			atHome := from.addr.As4()
			if same := seen[2] == atHome[2] && seen[3] == atHome[3]; same != directly {
				return fmt.Errorf("%s sees %s (%s at home) as %s", to.pod, from.pod, from.addr, a)
			}
			return nil
		}
	}
	framework.Eventually(t, waitTimeout, "west reaches far through home", seenAs(inWest, inFar, "in-far", false, 0))
	if out, err := env.spillway(t.Context(), "peer", "--context", west, "--remote-context", far, "--timeout",
		waitTimeout.String()); err != nil {
		t.Fatalf("peer: %v\n%s", err, out)
	}
	unpeer := func(t *testing.T) {
		if out, err := env.spillway(context.WithoutCancel(t.Context()), "unpeer", "--context", west, "--remote-context", far); err != nil {
			t.Errorf("unpeer: %v\n%s", err, out)
		}
	}
	peered := true
	defer func() {
		if peered {
			unpeer(t)
		}
	}()
	framework.Eventually(t, waitTimeout, "west reaches far directly", seenAs(inWest, inFar, "in-far", true, 0))
	framework.Eventually(t, waitTimeout, "far reaches west directly", seenAs(inFar, inWest, "in-west", true, 0))

	shortcut := env.shortcutAddr(t, west, far, inFar.addr)
	providerPod := env.createProviderPod(t, env.clusters[west].Nodes[0])
	for name, row := range map[string]struct {
		from    *caller
		to      netip.AddrPort
		allowed bool
	}{
		"home's pod calls the port of the Service":  {inWest, netip.AddrPortFrom(shortcut, podPort), true},
		"home's pod calls another port":             {inWest, netip.AddrPortFrom(shortcut, podPort+1), false},
		"west's own pod calls the shortcut address": {providerPod, netip.AddrPortFrom(shortcut, podPort), false},
		"west's own pod calls the alias of far's pod": {providerPod,
			netip.AddrPortFrom(env.peerPodAlias(t, west, far, inFar.addr), podPort), false},
		"home's pod calls the alias of far's pod": {inWest,
			netip.AddrPortFrom(env.peerPodAlias(t, west, far, inFar.addr), podPort), false},
	} {
		request := call{Proto: "tcp", To: row.to, Size: 10, Brief: true}
		if row.allowed {
			request.Timeout = requestTimeout
		}
		if a := row.from.call(request); (a.Error == "") != row.allowed {
			t.Errorf("%s at %s: %q", name, row.to, a.Error)
		}
	}

	t.Run("WithoutHome", func(t *testing.T) {
		defer env.clearFaults(t)
		if err := env.setFaultRules(t.Context(), append(env.dropRules(east, west, ""), env.dropRules(east, far, "")...)...); err != nil {
			t.Fatal(err)
		}
		framework.Eventually(t, waitTimeout, "west sees home's tunnel down", env.clusters[west].tunnelUpIs(false, east))
		framework.Eventually(t, waitTimeout, "far sees home's tunnel down", env.clusters[far].tunnelUpIs(false, east))
		neverFails(t, 3*time.Second, "west reaches far", seenAs(inWest, inFar, "in-far", true, requestTimeout))
	})
	framework.Eventually(t, waitTimeout, "west sees home again", env.clusters[west].tunnelUpIs(true, east))
	unpeer(t)
	peered = false
	framework.Eventually(t, waitTimeout, "west reaches far through home again", seenAs(inWest, inFar, "in-far", false, 0))
}

// shortcutAddr returns the address at which home's pods in one peer reach a pod of home in another. pod is the target's
// address at home.
func (env *testEnv) shortcutAddr(t *testing.T, in, to string, pod netip.Addr) netip.Addr {
	t.Helper()
	p, err := env.clusters[in].Peerings.Get(t.Context(), to, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if open := p.Spec.Tunnel.Remote.OpenShortcuts; len(open) == 1 {
		return mapToPrefix(pod, netip.MustParsePrefix(open[0]))
	}
	t.Fatalf("%s has opened %v to %s", to, p.Spec.Tunnel.Remote.OpenShortcuts, in)
	return netip.Addr{}
}

// peerPodAlias returns the address under which the viewer cluster sees a pod that runs in the owner cluster. pod is
// that pod's address at home.
func (env *testEnv) peerPodAlias(t *testing.T, viewer, owner string, pod netip.Addr) netip.Addr {
	t.Helper()
	p, err := env.clusters[viewer].Peerings.Get(t.Context(), owner, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	for _, r := range p.Spec.Tunnel.Remote.Ranges {
		for _, a := range p.Spec.Tunnel.Aliases {
			if r.Kind == v1alpha1.RangePods && a.Range == r.CIDR {
				return mapToPrefix(pod, netip.MustParsePrefix(a.As))
			}
		}
	}

	t.Fatalf("%s does not see the pods of %s", viewer, owner)
	return netip.Addr{}
}

// mapToPrefix returns the address in prefix that has the same host bits as a.
func mapToPrefix(a netip.Addr, prefix netip.Prefix) netip.Addr {
	out, _ := address.Map(a, netip.PrefixFrom(a, prefix.Bits()).Masked(), prefix)
	return out
}

// callService resolves a Service with the pod's resolver configuration and calls it. It returns the source address that
// the server saw. Callers that poll pass a timeout of zero.
func (c *caller) callService(name string, timeout time.Duration) (string, error) {
	found := c.call(call{Proto: "lookup", Name: name, QType: dns.TypeA, ResolvConf: c.resolvConf(), Timeout: timeout})
	a, err := netip.ParseAddr(found.Source[strings.LastIndexByte(found.Source, ' ')+1:])
	if err != nil {
		return "", fmt.Errorf("%s resolves to %q: %s", name, found.Source, found.Error)
	}
	got := c.call(call{Proto: "tcp", To: netip.AddrPortFrom(a, podPort), Size: 3000, Brief: true, Timeout: timeout})
	if got.Error != "" {
		return "", fmt.Errorf("%s at %s: %s", name, a, got.Error)
	}
	return got.Source, nil
}

// testOffloaded checks that offloaded pods resolve exported Services under the same names as at home, and reach the
// backends in all clusters.
func (x *exchange) testOffloaded(t *testing.T) {
	setOffload := func(value string) {
		patch := fmt.Appendf(nil, `{"metadata":{"labels":{"spillway.dev/offload":%s}}}`, value)
		if _, err := x.clusters[east].Kube.CoreV1().Namespaces().Patch(context.WithoutCancel(t.Context()), x.ns,
			types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	setOffload(`"enabled"`)
	defer setOffload("null")

	away := x.testEnv.createPods(t, x.ns, "away", west, 1)[0]
	framework.Eventually(t, waitTimeout, "a pod in west finds what east and west export", func(context.Context) error {
		seen := map[string]bool{}
		for range 12 {
			as, err := away.callService("web."+x.ns+".svc.clusterset.local.", 0)
			if err != nil {
				return err
			}
			seen[as] = true
		}

		if len(seen) < 2 {
			return errors.New("only one cluster answers")
		}
		return nil
	})

	web := x.testEnv.createPods(t, x.ns, "web", west, 1)[0]
	framework.Eventually(t, waitTimeout, "far reaches east's export, including its pod in west", func(ctx context.Context) error {
		to, err := x.importAddr(ctx, far)
		if err != nil {
			return err
		}

		seen := map[string]bool{}
		for range 12 {
			a := x.clients[far].call(call{Proto: "tcp", To: to, Size: 3000, Brief: true})
			if a.Error != "" {
				return errors.New(a.Error)
			}
			seen[a.Source] = true
		}

		if len(seen) < 2 {
			return errors.New("only one pod answers")
		}
		return nil
	})

	pods := x.clusters[east].Kube.CoreV1().Pods(x.ns)
	for _, name := range []string{away.pod, web.pod} {
		if err := pods.Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		framework.Eventually(t, waitTimeout, name+" is gone", func(ctx context.Context) error {
			if _, err := pods.Get(ctx, name, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
				return fmt.Errorf("the pod still exists: %v", err)
			}
			return nil
		})
	}
}
