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
	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestBetweenPeers: a pod in one peer calls a Service whose pod runs in another, which knows nothing of the first. Packets go by way of home.
func TestBetweenPeers(t *testing.T) {
	w := theWorld(t)
	ns := w.namespace(t, "in-west", "in-far")
	inWest, inFar := w.pods(t, ns, "in-west", west, 1)[0], w.pods(t, ns, "in-far", far, 1)[0]
	for _, row := range []struct {
		from *caller
		to   string
	}{{inWest, "in-far"}, {inFar, "in-west"}} {
		framework.Eventually(t, soon, row.from.pod+" calls "+row.to, func(context.Context) error {
			_, err := row.from.callService(row.to, 0)
			return err
		})
	}
}

// TestBetweenPeersThatKnowEachOther: there packets go straight from one to the other, also while home is cut off, and only those of home's pods do.
func TestBetweenPeersThatKnowEachOther(t *testing.T) {
	w := theWorld(t)
	ns := w.namespace(t, "in-west", "in-far")
	inWest, inFar := w.pods(t, ns, "in-west", west, 1)[0], w.pods(t, ns, "in-far", far, 1)[0]
	seenAs := func(from, to *caller, name string, directly bool, timeout time.Duration) func(context.Context) error {
		return func(context.Context) error {
			as, err := from.callService(name, timeout)
			if err != nil {
				return err
			}
			a, err := netip.ParseAddr(as)
			if err != nil {
				return err
			}
			there, here := a.As4(), from.addr.As4() // aliases keep the place of an address in its range
			if same := there[2] == here[2] && there[3] == here[3]; same != directly {
				return fmt.Errorf("%s sees %s, which is %s at home, as %s", to.pod, from.pod, from.addr, a)
			}
			return nil
		}
	}
	framework.Eventually(t, soon, "west reaches far by way of home", seenAs(inWest, inFar, "in-far", false, 0))
	if out, err := w.spillway(t.Context(), "peer", "--context", west, "--remote-context", far, "--timeout", soon.String()); err != nil {
		t.Fatalf("peer: %v\n%s", err, out)
	}
	unpeer := func(t *testing.T) {
		if out, err := w.spillway(context.WithoutCancel(t.Context()), "unpeer", "--context", west, "--remote-context", far); err != nil {
			t.Errorf("unpeer: %v\n%s", err, out)
		}
	}
	peered := true
	defer func() {
		if peered {
			unpeer(t)
		}
	}()
	framework.Eventually(t, soon, "west reaches far directly", seenAs(inWest, inFar, "in-far", true, 0))
	framework.Eventually(t, soon, "far reaches west directly", seenAs(inFar, inWest, "in-west", true, 0))

	short := w.shortcut(t, west, far, inFar.addr)
	stranger := w.neighbour(t, w.sides[west].Nodes[0])
	for name, row := range map[string]struct {
		from  *caller
		to    netip.AddrPort
		opens bool
	}{
		"home's pod calls the port of the Service":  {inWest, netip.AddrPortFrom(short, podPort), true},
		"home's pod calls another port":             {inWest, netip.AddrPortFrom(short, podPort+1), false},
		"a pod of west calls it":                    {stranger, netip.AddrPortFrom(short, podPort), false},
		"a pod of west calls it as far's own":       {stranger, netip.AddrPortFrom(w.seenHost(t, west, far, inFar.addr), podPort), false},
		"home's pod calls it in the name of nobody": {inWest, netip.AddrPortFrom(w.seenHost(t, west, far, inFar.addr), podPort), false},
	} {
		request := call{Proto: "tcp", To: row.to, Size: 10, Brief: true}
		if row.opens {
			request.Timeout = requestTimeout
		}
		if a := row.from.call(request); (a.Error == "") != row.opens {
			t.Errorf("%s at %s: %q", name, row.to, a.Error)
		}
	}

	t.Run("WithoutHome", func(t *testing.T) {
		defer w.heal(t)
		if err := w.fault(t.Context(), append(w.between(east, west, ""), w.between(east, far, "")...)...); err != nil {
			t.Fatal(err)
		}
		framework.Eventually(t, soon, "west sees home's tunnel down", w.sides[west].is(false, east))
		framework.Eventually(t, soon, "far sees home's tunnel down", w.sides[far].is(false, east))
		neverFails(t, 3*time.Second, "west reaches far", seenAs(inWest, inFar, "in-far", true, requestTimeout))
	})
	framework.Eventually(t, soon, "west sees home again", w.sides[west].is(true, east))
	unpeer(t)
	peered = false
	framework.Eventually(t, soon, "west reaches far by way of home again", seenAs(inWest, inFar, "in-far", false, 0))
}

// shortcut is the address under which pods of home in one peer reach a pod of home in another, given as home sees it.
func (w *world) shortcut(t *testing.T, in, to string, pod netip.Addr) netip.Addr {
	t.Helper()
	p, err := w.sides[in].Peerings.Get(t.Context(), to, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if open := p.Spec.Tunnel.Remote.OpenShortcuts; len(open) == 1 {
		return host(pod, netip.MustParsePrefix(open[0]))
	}
	t.Fatalf("%s has opened %v to %s", to, p.Spec.Tunnel.Remote.OpenShortcuts, in)
	return netip.Addr{}
}

// seenHost is the address under which a cluster sees a pod of another, given as home sees it.
func (w *world) seenHost(t *testing.T, by, of string, pod netip.Addr) netip.Addr {
	t.Helper()
	p, err := w.sides[by].Peerings.Get(t.Context(), of, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range p.Spec.Tunnel.Remote.Ranges {
		for _, a := range p.Spec.Tunnel.Aliases {
			if r.Kind == v1alpha1.RangePods && a.Range == r.CIDR {
				return host(pod, netip.MustParsePrefix(a.As))
			}
		}
	}
	t.Fatalf("%s does not see the pods of %s", by, of)
	return netip.Addr{}
}

// host is the address that has the same place in another range.
func host(a netip.Addr, in netip.Prefix) netip.Addr {
	out, _ := address.Map(a, netip.PrefixFrom(a, in.Bits()).Masked(), in)
	return out
}

// callService looks a Service up as programs do, and calls it. It says as what the Service's pod sees the caller.
// A timeout of zero is for callers that poll.
func (c *caller) callService(name string, timeout time.Duration) (string, error) {
	found := c.call(call{Proto: "lookup", Name: name, Kind: dns.TypeA, Resolv: c.resolv(), Timeout: timeout})
	a, err := netip.ParseAddr(found.Source[strings.LastIndexByte(found.Source, ' ')+1:])
	if err != nil {
		return "", fmt.Errorf("%s leads to %q: %s", name, found.Source, found.Error)
	}
	got := c.call(call{Proto: "tcp", To: netip.AddrPortFrom(a, podPort), Size: 3000, Brief: true, Timeout: timeout})
	if got.Error != "" {
		return "", fmt.Errorf("%s at %s: %s", name, a, got.Error)
	}
	return got.Source, nil
}

// offloaded: pods of a cluster that run in a peer find exported Services under the same name as at home, and reach the pods of all clusters.
func (x *exchange) offloaded(t *testing.T) {
	open := func(value string) {
		patch := fmt.Appendf(nil, `{"metadata":{"labels":{"spillway.dev/offload":%s}}}`, value)
		if _, err := x.sides[east].Kube.CoreV1().Namespaces().Patch(context.WithoutCancel(t.Context()), x.ns, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	open(`"enabled"`)
	defer open("null")
	away := x.world.pods(t, x.ns, "away", west, 1)[0]
	framework.Eventually(t, soon, "a pod in west finds what east and west export", func(context.Context) error {
		seen := map[string]bool{}
		for range 12 {
			as, err := away.callService("web."+x.ns+".svc.clusterset.local.", 0)
			if err != nil {
				return err
			}
			seen[as] = true
		}
		if len(seen) < 2 {
			return errors.New("one cluster answers")
		}
		return nil
	})
	web := x.world.pods(t, x.ns, "web", west, 1)[0]
	framework.Eventually(t, soon, "far reaches what east exports, also where it runs in west", func(ctx context.Context) error {
		to, err := x.address(ctx, far)
		if err != nil {
			return err
		}
		seen := map[string]bool{}
		for range 12 {
			a := x.pods[far].call(call{Proto: "tcp", To: to, Size: 3000, Brief: true})
			if a.Error != "" {
				return errors.New(a.Error)
			}
			seen[a.Source] = true
		}
		if len(seen) < 2 {
			return errors.New("one pod answers")
		}
		return nil
	})
	pods := x.sides[east].Kube.CoreV1().Pods(x.ns)
	for _, name := range []string{away.pod, web.pod} {
		if err := pods.Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		framework.Eventually(t, soon, name+" is gone", func(ctx context.Context) error {
			if _, err := pods.Get(ctx, name, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
				return fmt.Errorf("it is still there: %v", err)
			}
			return nil
		})
	}
}
