//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// A twin addresses the networks behind its home cluster as it would there. Its node rewrites the destination to the
// tenant's alias, and the source of replies back. The rewrite is stateless: a twin may connect before its IP is reported,
// and with NAT the retransmitted SYN would keep the first one's conntrack entry and never be translated.

// priorityAfterHomeAddresses lets the cluster IPs of home's Services win over a network that contains them.
const priorityAfterHomeAddresses = priorityBeforeConntrack + 5

func openTwinSet(peer int, f family) string { return fmt.Sprintf("open-twins-%d-%s", peer, f.name) }

// addTenantNetworkChains rewrites the packets of twins to and from their tenant's networks, and keeps other pods and this
// node from the aliases.
func (b *tableBuilder) addTenantNetworkChains() {
	if !slices.ContainsFunc(b.packets.Peers, func(p PacketPeer) bool { return len(p.TenantNetworks) > 0 }) {
		return
	}

	requests := b.addChain("tenant-networks", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, priorityAfterHomeAddresses)
	replies := b.addChain("tenant-replies", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, priorityAfterSNAT)
	forward := b.addChain("tenant-forward", nftables.ChainTypeFilter, nftables.ChainHookForward, priorityFilter) // after the DNAT of Services
	output := b.addChain("tenant-output", nftables.ChainTypeFilter, nftables.ChainHookOutput, priorityFilter)
	b.addRule(output, matchEstablished(), []expr.Any{accept()}) // ICMP errors about replies

	for _, link := range append([]string{b.packets.Underlay}, b.packets.Devices...) {
		if link != "" { // the sender's node has checked the packet, or the chain of its peer will
			b.addRule(requests, fromLink(link), []expr.Any{accept()})
			b.addRule(forward, fromLink(link), []expr.Any{accept()})
		}
	}

	for i, p := range b.packets.Peers {
		if len(p.TenantNetworks) == 0 {
			continue
		}

		rewrite := b.addChain(fmt.Sprintf("tenant-networks-%d", i), "", nil, 0)
		var except []netip.Prefix
		for _, n := range p.TenantNetworks {
			except = append(except, n.Except...)
		}

		for _, f := range families() {
			exceptSet := fmt.Sprintf("except-%d-%s", i, f.name)
			b.addIntervalSet(exceptSet, f, except)
			b.addRule(rewrite, f.match(), []expr.Any{f.loadDestination(1), lookup(exceptSet), &expr.Verdict{Kind: expr.VerdictReturn}})
			b.addSet(&nftables.Set{Name: openTwinSet(i, f), KeyType: f.keyType()}, f.addrElements(p.OpenTwins))
			b.addRule(requests, f.match(),
				[]expr.Any{f.loadSource(1), lookup(openTwinSet(i, f)), &expr.Verdict{Kind: expr.VerdictJump, Chain: rewrite.Name}})
			b.addRule(rewrite, f.match(), []expr.Any{f.loadDestination(1), lookupFamily("remote", f), &expr.Verdict{Kind: expr.VerdictReturn}})
		}

		for _, n := range p.TenantNetworks {
			f := familyOf(n.As.Addr())
			b.addRule(rewrite, f.matchCIDR(f.loadDestination(1), n.Range), f.storePrefix(f.daddr, n.As), []expr.Any{accept()})
			b.addRule(replies, f.match(), []expr.Any{f.loadDestination(1), lookup(openTwinSet(i, f))},
				f.matchCIDR(f.loadSource(1), n.As), f.storePrefix(f.saddr, n.Range))
			b.countAndDrop(forward, refusedCounter(i), f.matchCIDR(f.loadDestination(1), n.As),
				[]expr.Any{f.loadSource(1), &expr.Lookup{SourceRegister: 1, SetName: openTwinSet(i, f), Invert: true}})
			b.countAndDrop(output, refusedCounter(i), f.matchCIDR(f.loadDestination(1), n.As))
		}
	}
}

// storePrefix writes the address in register 1 to the given header offset, with its prefix replaced.
func (f family) storePrefix(offset uint32, prefix netip.Prefix) []expr.Any {
	first := prefix.Addr().AsSlice()
	hostBits := lastAddr(prefix).AsSlice()
	for i := range hostBits {
		hostBits[i] ^= first[i]
	}
	return []expr.Any{&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: f.size, Mask: hostBits, Xor: first}, f.storeAddress(offset)}
}
