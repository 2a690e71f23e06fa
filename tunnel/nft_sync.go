//go:build linux

package tunnel

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/tunnel/internal/nfqueue"
)

// tableSyncer keeps the nftables table up to date, and carries its drop counters across replacements of the table.
type tableSyncer struct {
	written           *Packets // nil before the first successful write
	fingerprint       string   // of the table as written
	generation        uint32
	grace             gracePeriods
	stale             staleFlows // conntrack entries waiting for deletion
	rejectUnsupported bool       // this kernel cannot reject packets

	mu          sync.Mutex
	savedCounts map[string]uint64 // guarded by mu; packets dropped by earlier tables, by peer; "" for no peer
	peers       []string          // guarded by mu; peer names by chain index
}

// writeTable writes the table in one transaction. It deletes the installed one if the kernel refuses to refill it, for
// example because a chain has another priority, or if there is neither a peer nor an NFQUEUE.
func writeTable(conn *nftables.Conn, p Packets) error {
	if installed, err := listTable(conn); err == nil && len(installed.chains) > 0 && (len(p.Peers) > 0 || nfqueue.InUse()) {
		if err := refillTable(conn, installed, p); err != nil {
			return err
		}
		if conn.Flush() == nil {
			return nil
		}
	}

	if err := replaceTable(conn, p); err != nil {
		return err
	}
	return conn.Flush()
}

// sync updates the table to match want, and reports whether it had to change anything. If the ruleset has not changed
// since the last call, it costs one netlink request.
func (s *tableSyncer) sync(want Packets) (changed bool, err error) {
	conn, err := openNftables()
	if err != nil {
		return false, err
	}

	want.PodsAnswer = s.rejectUnsupported
	unchanged := s.written != nil && reflect.DeepEqual(*s.written, want)
	if unchanged && s.verifyTable(conn) {
		return false, nil
	}

	if s.written != nil {
		s.stale.add(staleFlowsBetween(*s.written, want))
	} else {
		s.stale.add(staleFlowsBetween(installedNAT(conn), want))
	}

	// Pods change often, and need only new set elements. If that update fails, the whole table is written below.
	if !unchanged && s.written != nil && differsOnlyInPods(*s.written, want) {
		if err := s.updatePodSets(conn, want); err == nil {
			return true, s.recordWrite(conn, want)
		}
	}

	if s.written == nil && len(want.Peers) == 0 && !isTableInstalled(conn) {
		return false, nil // a node without peers needs no table
	}
	return true, s.rewriteTable(conn, want)
}

// verifyTable reports whether the kernel's table is still as it was written. A change to any table advances the
// ruleset's generation, so a new generation is recorded if the fingerprint of this table is the same.
func (s *tableSyncer) verifyTable(conn *nftables.Conn) bool {
	generation, err := rulesetGeneration()
	if err == nil && generation == s.generation {
		return true
	}

	current, err := tableFingerprint(conn)
	if err != nil || current != s.fingerprint {
		return false
	}

	s.generation = generation
	return true
}

func isTableInstalled(conn *nftables.Conn) bool {
	t, err := conn.ListTableOfFamily(tableName, nftables.TableFamilyINet)
	return err == nil && t != nil
}

// rewriteTable writes the whole table. If the kernel cannot reject packets, it writes a table without such rules.
func (s *tableSyncer) rewriteTable(conn *nftables.Conn, want Packets) error {
	s.saveCounts(conn, want)

	err := writeTable(conn, want)
	if errors.Is(err, unix.ENOENT) && !want.PodsAnswer { // for example, the nft_reject module is missing
		s.rejectUnsupported = true
		want.PodsAnswer = true
		err = writeTable(conn, want)
	}
	if err != nil {
		s.written = nil
		return fmt.Errorf("write nftables table %s: %w", tableName, err)
	}

	return s.recordWrite(conn, want)
}

// flushConntrack deletes the conntrack entries whose NAT has changed since the last call. Scanning conntrack is slow on
// a busy gateway, so call it after all changes that forwarding depends on.
func (s *tableSyncer) flushConntrack() error {
	stale := s.stale
	s.stale = staleFlows{} // no retry: it would also delete newer, correct entries
	now := time.Now()
	s.grace.start(stale.changes, now)
	if s.written != nil {
		stale.changes = append(stale.changes, s.grace.expire(s.written.Peers, now)...)
	}
	return deleteStaleFlows(stale)
}

func (s *tableSyncer) recordWrite(conn *nftables.Conn, want Packets) error {
	current, err := tableFingerprint(conn)
	if err != nil {
		return err
	}
	s.written = &want
	s.fingerprint = current
	s.generation, err = rulesetGeneration()
	return err
}

// tableFingerprint summarizes the table: its chains, rule handles, sets and the number of elements in each set.
func tableFingerprint(conn *nftables.Conn) (string, error) {
	installed, err := listTable(conn)
	if err != nil || len(installed.chains) == 0 {
		return "", err
	}

	rules, err := ruleHandles()
	if err != nil {
		return "", err
	}

	var parts []string
	for _, c := range installed.chains {
		parts = append(parts, fmt.Sprint("chain ", c.Name, rules[c.Name]))
	}

	for _, set := range installed.sets {
		elements, err := conn.GetSetElements(set)
		if err != nil {
			return "", fmt.Errorf("list nftables set %s: %w", set.Name, err)
		}
		parts = append(parts, fmt.Sprintf("set %s %d", set.Name, len(elements)))
	}

	slices.Sort(parts)
	return fmt.Sprint(parts), nil
}

// differsOnlyInPods reports whether a and b are equal except for pod addresses and ports, so that only sets need
// updating.
func differsOnlyInPods(a, b Packets) bool {
	withoutPods := func(p Packets) Packets {
		p.Peers = slices.Clone(p.Peers)
		for i := range p.Peers {
			p.Peers[i].Reachable = nil
			p.Peers[i].Ports = nil
			p.Peers[i].Twins = nil
			p.Peers[i].Strangers = nil
			p.Peers[i].OpenTwins = nil
			p.Peers[i].Offered = nil
			p.Peers[i].Offers = nil
			p.Peers[i].Opened = allowedCIDRsWithoutPods(p.Peers[i].Opened)
		}

		return p
	}
	return reflect.DeepEqual(withoutPods(a), withoutPods(b))
}

// updatePodSets replaces, in one transaction, the elements of the sets that have changed since the last write.
func (s *tableSyncer) updatePodSets(conn *nftables.Conn, want Packets) error {
	for i, p := range want.Peers {
		if err := updatePeerSets(conn, i, s.written.Peers[i], p); err != nil {
			return err
		}
	}
	return conn.Flush()
}

// updatePeerSets queues the updates of one peer's sets.
func updatePeerSets(conn *nftables.Conn, peer int, old, want PacketPeer) error {
	if err := updateAddressSets(conn, peer, old, want); err != nil {
		return err
	}

	if !slices.Equal(old.Ports, want.Ports) {
		if err := updatePortSets(conn, peer, want.Ports); err != nil {
			return err
		}
	}

	if !reflect.DeepEqual(old.Opened, want.Opened) {
		if err := updateAllowedCIDRSets(conn, peer, want); err != nil {
			return err
		}
	}

	hasExportSets := want.Guarded && want.Exchanges
	sameExports := slices.Equal(old.Offers, want.Offers) && slices.Equal(old.Offered, want.Offered)
	if !hasExportSets || sameExports {
		return nil
	}
	return updateExportSets(conn, peer, want)
}

// updateAddressSets queues the updates of a peer's sets of pod IPs.
func updateAddressSets(conn *nftables.Conn, peer int, old, want PacketPeer) error {
	for _, f := range families() {
		updates := []struct {
			name      string
			old, want []netip.Addr
		}{
			{reachableSet(peer, f), old.Reachable, want.Reachable},
			{twinSet(peer, f), old.Twins, want.Twins},
			{nonTenantSet(peer, f), old.Strangers, want.Strangers},
			{openTwinSet(peer, f), old.OpenTwins, want.OpenTwins},
		}
		for _, update := range updates {
			if slices.Equal(update.old, update.want) {
				continue
			}

			set := &nftables.Set{Table: tunnelTable(), Name: update.name, KeyType: f.keyType()}
			if err := replaceElements(conn, set, f.addrElements(update.want)); err != nil {
				return err
			}
		}
	}
	return nil
}

func updatePortSets(conn *nftables.Conn, peer int, ports []AllowedPort) error {
	for _, f := range families() {
		if err := replaceElements(conn, f.newPortSet(portSet(peer, f)), f.portElements(ports)); err != nil {
			return err
		}
		if err := replaceElements(conn, &nftables.Set{Table: tunnelTable(), Name: pingSet(peer, f), KeyType: f.keyType()},
			f.addrElements(addressesOf(ports))); err != nil {
			return err
		}
	}
	return nil
}

// replaceElements queues the replacement of all elements of a set.
func replaceElements(conn *nftables.Conn, set *nftables.Set, want []nftables.SetElement) error {
	conn.FlushSet(set)
	for part := range slices.Chunk(want, maxElementsPerMessage) {
		if err := conn.SetAddElements(set, part); err != nil {
			return err
		}
	}
	return nil
}

// saveCounts saves the drop counters of the table that is about to be replaced.
func (s *tableSyncer) saveCounts(conn *nftables.Conn, want Packets) {
	counts := s.dropCounts(conn)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.savedCounts = counts
	s.peers = nil
	for _, p := range want.Peers {
		s.peers = append(s.peers, p.Name)
	}
}

// dropCounts returns the number of packets dropped since the start, by peer. The key "" counts packets of no peer.
func (s *tableSyncer) dropCounts(conn *nftables.Conn) map[string]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	out := map[string]uint64{}
	for peer, n := range s.savedCounts {
		out[peer] = n
	}

	objects, err := conn.GetObjects(tunnelTable())
	if err != nil {
		return out // no table
	}

	counts := map[string]uint64{}
	for _, o := range objects {
		if c, ok := o.(*nftables.CounterObj); ok {
			counts[c.Name] = c.Packets
		}
	}

	out[""] += counts[unattributedCounter]
	for i, peer := range s.peers {
		out[peer] += counts[refusedCounter(i)]
	}
	return out
}
