//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/tunnel/internal/nfqueue"
)

// tableName is the name of the tunnel's nftables table, in family inet.
const tableName = "spillway"

// maxElementsPerMessage keeps the set elements of one netlink message within the 64 KiB limit of an attribute.
const maxElementsPerMessage = 500

// tableBuilder queues the whole nftables table as one transaction.
type tableBuilder struct {
	conn    *nftables.Conn
	table   *nftables.Table
	packets Packets
	stale   map[string]*nftables.Chain // the chains of the installed table that have not been added again
	err     error
}

func tunnelTable() *nftables.Table {
	return &nftables.Table{Name: tableName, Family: nftables.TableFamilyINet}
}

// replaceTable queues the replacement of the table; the caller flushes it. Without peers, the table is only deleted.
func replaceTable(conn *nftables.Conn, p Packets) error {
	b := &tableBuilder{conn: conn, table: tunnelTable(), packets: p}
	conn.AddTable(b.table) // deleting a table that does not exist is an error
	conn.DelTable(b.table)
	if len(p.Peers) == 0 {
		return nil
	}
	return b.addTable()
}

// refillTable is replaceTable for an installed table, whose chains it reuses. Package nfqueue explains why base chains
// must stay.
func refillTable(conn *nftables.Conn, installed tableContents, p Packets) (err error) {
	b := &tableBuilder{conn: conn, table: tunnelTable(), packets: p, stale: map[string]*nftables.Chain{}}
	conn.FlushTable(b.table)
	for _, set := range installed.sets {
		if !set.Anonymous {
			conn.DelSet(set)
		}
	}

	for _, object := range installed.objects {
		conn.DeleteObject(object)
	}

	for _, c := range installed.chains {
		b.stale[c.Name] = c
	}

	if len(p.Peers) > 0 {
		err = b.addTable()
	}

	for _, c := range b.stale {
		if c.Policy == nil || *c.Policy != nftables.ChainPolicyAccept || !nfqueue.InUse() { // only base chains have a policy
			conn.DelChain(c)
		} else {
			// A rule without a verdict keeps conntrack's hooks registered, even if no other table of the family uses it.
			b.addRule(c, matchEstablished())
		}
	}

	return err
}

func (b *tableBuilder) addTable() error {
	b.conn.AddTable(b.table)
	b.addSharedSets()
	b.addAPIServerChains()
	b.addPeerChains()
	b.addIngressFilter()
	b.addEgressFilter()
	b.addNATChains()
	b.addHomeAddressChains()
	b.addTenantNetworkChains()
	b.addMSSClamping()
	b.addSlotMarking()
	return b.err
}

func (b *tableBuilder) addChain(name string, kind nftables.ChainType, hook *nftables.ChainHook, priority int32) *nftables.Chain {
	c := &nftables.Chain{Name: name, Table: b.table}
	if hook != nil {
		c.Type = kind
		c.Hooknum = hook
		c.Priority = nftables.ChainPriorityRef(nftables.ChainPriority(priority))
		c.Policy = new(nftables.ChainPolicyAccept)
	}
	delete(b.stale, name)
	return b.conn.AddChain(c)
}

func (b *tableBuilder) addRule(c *nftables.Chain, parts ...[]expr.Any) {
	b.conn.AddRule(&nftables.Rule{Table: b.table, Chain: c, Exprs: slices.Concat(parts...)})
}

func (b *tableBuilder) addSet(s *nftables.Set, elements []nftables.SetElement) {
	s.Table = b.table
	first := elements[:min(len(elements), maxElementsPerMessage)]
	if err := b.conn.AddSet(s, first); err != nil && b.err == nil {
		b.err = fmt.Errorf("create set %s: %w", s.Name, err)
	}
	for part := range slices.Chunk(elements[len(first):], maxElementsPerMessage) {
		if err := b.conn.SetAddElements(s, part); err != nil && b.err == nil {
			b.err = fmt.Errorf("add elements to set %s: %w", s.Name, err)
		}
	}
}

// addSharedSets adds the sets and maps that several chains use.
func (b *tableBuilder) addSharedSets() {
	for _, f := range families() {
		var remote []netip.Prefix
		var api []nftables.SetElement
		for _, p := range b.packets.Peers {
			remote = append(remote, p.Remote...)
			if p.API.IsValid() && f.has(p.API) {
				api = append(api, nftables.SetElement{Key: p.API.AsSlice()})
			}
		}

		b.addSet(&nftables.Set{Name: "remote" + f.name, KeyType: f.keyType(), Interval: true}, f.intervalElements(remote, nil))
		b.addSet(&nftables.Set{Name: "api" + f.name, KeyType: f.keyType()}, uniqueElements(api))
		var endpoints []nftables.SetElement
		for _, e := range b.packets.API {
			if f.has(e.Addr()) {
				endpoints = append(endpoints, nftables.SetElement{Key: e.Addr().AsSlice()})
			}
		}

		b.addSet(&nftables.Set{Name: "endpoints" + f.name, KeyType: f.keyType()}, uniqueElements(endpoints))
		b.addSet(&nftables.Set{Name: "machines" + f.name, KeyType: f.keyType()}, f.externalAddrElements(b.packets.Peers))
		b.addSet(&nftables.Set{Name: "own" + f.name, KeyType: f.keyType(), Interval: true}, f.intervalElements(b.packets.Own, nil))
		b.addSet(&nftables.Set{Name: "nodes" + f.name, KeyType: f.keyType()}, f.addrElements(b.packets.Nodes))
		b.addSet(&nftables.Set{Name: "self" + f.name, KeyType: f.keyType()}, f.addrElements(b.packets.Self))

		b.addSet(&nftables.Set{Name: "node" + f.name, IsMap: true, Interval: true, KeyType: f.keyType(), DataType: f.keyType()},
			b.nodeAliasElements(f))
	}
}

func uniqueElements(elements []nftables.SetElement) []nftables.SetElement {
	slices.SortFunc(elements, func(a, b nftables.SetElement) int { return slices.Compare(a.Key, b.Key) })
	return slices.CompactFunc(elements, func(a, b nftables.SetElement) bool { return slices.Equal(a.Key, b.Key) })
}

func (f family) keyType() nftables.SetDatatype {
	if f.size == 4 {
		return nftables.TypeIPAddr
	}
	return nftables.TypeIP6Addr
}

// intervalElements returns the elements of an interval set. value, if not nil, fills in the data of each CIDR. A CIDR
// inside another is skipped, because the kernel rejects overlaps.
func (f family) intervalElements(cidrs []netip.Prefix, value func(netip.Prefix, *nftables.SetElement)) []nftables.SetElement {
	cidrs = slices.DeleteFunc(slices.Clone(cidrs), func(p netip.Prefix) bool { return !f.has(p.Addr()) })
	slices.SortFunc(cidrs, netip.Prefix.Compare)
	var out []nftables.SetElement
	var last netip.Addr // last address of the previous CIDR
	for _, p := range cidrs {
		if last.IsValid() && p.Addr().Compare(last) <= 0 {
			continue
		}

		last = lastAddr(p)
		e := nftables.SetElement{Key: p.Masked().Addr().AsSlice()}
		if value != nil {
			value(p, &e)
		}

		out = append(out, e)
		if next := last.Next(); next.IsValid() {
			out = append(out, nftables.SetElement{Key: next.AsSlice(), IntervalEnd: true})
		}
	}

	return out
}

func lastAddr(p netip.Prefix) netip.Addr {
	b := p.Masked().Addr().AsSlice()
	for i := p.Bits(); i < len(b)*8; i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}

func peerChain(i int) string              { return fmt.Sprintf("peer-%d", i) }
func reachableSet(i int, f family) string { return fmt.Sprintf("reach-%d-%s", i, f.name) }
func refusedCounter(i int) string         { return fmt.Sprintf("refused-%d", i) }

// unattributedCounter counts dropped packets that belong to no peer.
const unattributedCounter = "refused-strangers"

func (f family) addrElements(a []netip.Addr) []nftables.SetElement {
	var out []nftables.SetElement
	for _, addr := range a {
		if f.has(addr) {
			out = append(out, nftables.SetElement{Key: addr.AsSlice()})
		}
	}
	return uniqueElements(out)
}

func (b *tableBuilder) countAndDrop(c *nftables.Chain, counter string, matches ...[]expr.Any) {
	b.addRule(c, append(matches, []expr.Any{&expr.Objref{Type: unix.NFT_OBJECT_COUNTER, Name: counter}, drop()})...)
}

func (b *tableBuilder) addMSSClamping() {
	c := b.addChain("clamp-mss", "", nil, 0)
	b.addRule(b.addChain("segments", nftables.ChainTypeFilter, nftables.ChainHookForward, -150),
		matchSYN(), []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: c.Name}})
	for _, f := range families() {
		b.addRule(c, f.match(), []expr.Any{f.loadDestination(1), lookupFamily("remote", f)}, clampMSS())
		b.addRule(c, f.match(), []expr.Any{f.loadSource(1), lookupFamily("remote", f)}, clampMSS())
	}
}

// addSlotMarking marks packets to peers that have several slots with the slot of their flow.
func (b *tableBuilder) addSlotMarking() {
	maxSlots := 0
	for _, p := range b.packets.Peers {
		maxSlots = max(maxSlots, p.Slots)
	}
	if maxSlots < 2 {
		return
	}

	var slots []nftables.SetElement
	for k := range maxSlots {
		c := b.addChain(fmt.Sprintf("slot-%d", k), "", nil, 0)
		b.addRule(c, setSlotMark(k))
		slots = append(slots, nftables.SetElement{
			Key: binaryutil.NativeEndian.PutUint32(uint32(k)), VerdictData: &expr.Verdict{Kind: expr.VerdictGoto, Chain: c.Name},
		})
	}
	b.addSet(&nftables.Set{Name: "slots", IsMap: true, KeyType: nftables.TypeMark, KeyByteOrder: binaryutil.NativeEndian,
		DataType: nftables.TypeVerdict}, slots)

	flows := b.addChain("flows", "", nil, 0)
	b.keepNetworkRepliesHere(flows)
	for _, f := range families() {
		// Replies of the API server leave by this gateway: their source is not translated back yet, so their hash would
		// be wrong.
		b.addRule(flows, f.match(), b.matchAPIPort(), []expr.Any{f.loadDestination(1), lookupFamily("remote", f)}, jumpTo(acceptAPIChain))
		// A packet with a peer's source address is masqueraded here, because another gateway could hash it back.
		b.addRule(flows, f.match(), []expr.Any{f.loadSource(1), lookupFamily("remote", f), accept()})
		for n := 2; n <= maxSlots; n++ {
			for _, first := range []bool{true, false} {
				b.addFlowHashing(flows, f, n, first)
			}
		}
	}

	const priorityAfterDNAT = -90 // Service IPs have been translated to endpoints
	jump := []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: flows.Name}}
	b.addRule(b.addChain("flows-forwarded", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, priorityAfterDNAT), jump)
	b.addRule(b.addChain("flows-own", nftables.ChainTypeRoute, nftables.ChainHookOutput, priorityAfterDNAT), jump)
}

// addFlowHashing adds the rules that hash a flow to a slot, for the peers with the given values of Slots and First.
// These peers use the same hash, so they share one set of CIDRs and its rules.
func (b *tableBuilder) addFlowHashing(flows *nftables.Chain, f family, slots int, first bool) {
	var cidrs []netip.Prefix
	for _, p := range b.packets.Peers {
		if p.Slots == slots && p.First == first {
			cidrs = append(cidrs, p.Remote...)
		}
	}
	elements := f.intervalElements(cidrs, nil)
	if len(elements) == 0 {
		return
	}

	name := fmt.Sprintf("flows-%d-%t-%s", slots, first, f.name)
	b.addSet(&nftables.Set{Name: name, KeyType: f.keyType(), Interval: true}, elements)

	choose := []expr.Any{&expr.Lookup{SourceRegister: 1, SetName: "slots", IsDestRegSet: true}}
	for _, proto := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
		b.addRule(flows, f.match(), matchProtocol(proto), []expr.Any{f.loadDestination(1), lookup(name)},
			f.flowHash(true, first, slots), choose)
	}
	b.addRule(flows, f.match(), []expr.Any{f.loadDestination(1), lookup(name)}, f.flowHash(false, first, slots), choose)
}
