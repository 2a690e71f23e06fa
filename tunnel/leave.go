//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Whose pods run here is reached by them, and by nobody else who runs here. The node of the pod judges, as only there packets still show who
// sends. Known strangers are kept away, not unknown pods: a pod's address is known a moment after its programs have begun.

func strangerSet(peer int, f family) string { return fmt.Sprintf("strangers-%d-%s", peer, f.name) }
func leaveChain(peer int) string            { return fmt.Sprintf("leave-%d", peer) }

// leaving judges packets to peers that this node's pods begin with.
func (b *builder) leaving() {
	guarded := func(p PacketPeer) bool { return p.Guarded }
	if !slices.ContainsFunc(b.p.Peers, guarded) {
		return
	}
	c := b.chain("leave", nftables.ChainTypeFilter, nftables.ChainHookForward, beforeOthers)
	for _, link := range append([]string{b.p.Underlay}, b.p.Devices...) {
		if link != "" {
			b.rule(c, fromLink(link), []expr.Any{accept()})
		}
	}
	b.rule(c, answers(), []expr.Any{accept()})
	owner := map[netip.Prefix]int{}
	var ranges []netip.Prefix
	for i, p := range b.p.Peers {
		if !guarded(p) {
			continue
		}
		to := b.chain(leaveChain(i), "", nil, 0)
		if p.Exchanges {
			b.offers(to, i, p)
		}
		for _, f := range families() {
			b.set(&nftables.Set{Name: strangerSet(i, f), KeyType: f.keyType()}, f.reach(p.Strangers))
			b.countAndDrop(to, refusedCounter(i), f.is(), []expr.Any{f.source(1), in(strangerSet(i, f))})
		}
	}
	for i, p := range b.p.Peers {
		for _, r := range p.Remote {
			if by := judges(b.p.Peers, i, r); by >= 0 && guarded(b.p.Peers[by]) {
				ranges, owner[r] = append(ranges, r), by
			}
		}
	}
	for _, f := range families() {
		elements := f.intervals(ranges, func(r netip.Prefix, e *nftables.SetElement) {
			e.VerdictData = &expr.Verdict{Kind: expr.VerdictJump, Chain: leaveChain(owner[r])}
		})
		b.set(&nftables.Set{Name: "guarded" + f.name, IsMap: true, Interval: true, KeyType: f.keyType(), DataType: nftables.TypeVerdict}, elements)
		b.rule(c, f.is(), []expr.Any{f.destination(1), &expr.Lookup{SourceRegister: 1, SetName: "guarded" + f.name, IsDestRegSet: true}})
	}
}

// ownNetwork drops what pods send into the network between nodes: what comes by it counts as a node's.
func (b *builder) ownNetwork(c *nftables.Chain) {
	if b.p.Underlay == "" {
		return
	}
	for _, f := range families() {
		vxlan := slices.Concat(f.is(), protocol(unix.IPPROTO_UDP), port(vxlanPort), []expr.Any{f.source(1)})
		b.countAndDrop(c, strangers(), vxlan, []expr.Any{inSet("own", f)})
		if len(b.p.Nodes) > 0 { // pods have addresses beside those of nodes: who is no node is a pod
			b.countAndDrop(c, strangers(), vxlan, []expr.Any{&expr.Lookup{SourceRegister: 1, SetName: "nodes" + f.name, Invert: true}})
		}
	}
}
