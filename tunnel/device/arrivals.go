//go:build linux

package device

import (
	"errors"
	"fmt"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/device"

	"github.com/spillway-dev/spillway/tunnel/internal/nfqueue"
)

// arrivalCounter counts the packets that arrive at the UDP port of a kernel device. The kernel drops most invalid
// packets without counting them, so they are derived as arrivals minus the link's received packets.
type arrivalCounter struct {
	port            uint16
	acceptedAtStart uint64 // the link's count when counting started
}

// CountingTable returns the name of the nftables table, in family inet, that counts the packets for a kernel device.
// Close deletes it, or empties it if the node has an NFQUEUE. A caller that cleans up after an earlier process must
// delete the table too.
func CountingTable(device string) string { return "spillway-count-" + device }

// CountArrivals starts counting the packets that arrive at a kernel device's UDP port. Without it, Refused knows only
// the errors that the link counts itself. Call it after configuring the port. It is idempotent, and does nothing for a
// userspace device or port 0.
func (d *Device) CountArrivals(port uint16) error {
	if !d.kernel || port == 0 {
		return nil
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	return d.netNS.run(func() error {
		if d.arrivals != nil && d.arrivals.port == port {
			if _, err := d.readArrivals(); err == nil {
				return nil
			}
		}

		accepted, _, err := d.linkCounts()
		if err != nil {
			return err
		}
		if err := d.replaceTable(port); err != nil {
			return fmt.Errorf("set up the packet counter of device %s: %w", d.name, err)
		}

		d.arrivals = &arrivalCounter{port: port, acceptedAtStart: accepted}
		d.drops.restart()
		return nil
	})
}

// linkCounts returns the number of packets of any type that the kernel device processed, and the drops that it counts
// itself.
func (d *Device) linkCounts() (accepted uint64, dropped Refused, err error) {
	link, err := netlink.LinkByName(d.name)
	if err != nil {
		return 0, dropped, fmt.Errorf("read the counters of device %s: %w", d.name, err)
	}
	s := link.Attrs().Statistics
	if s == nil {
		return 0, dropped, fmt.Errorf("read the counters of device %s: the link has no statistics", d.name)
	}
	return s.RxPackets + s.RxErrors, Refused{Sources: s.RxFrameErrors, Data: s.RxErrors - min(s.RxErrors, s.RxFrameErrors)}, nil
}

// kernelRefused returns the drop counters of a kernel device.
func (d *Device) kernelRefused(now time.Time) Refused {
	d.mu.Lock()
	defer d.mu.Unlock()

	var out Refused
	_ = d.netNS.run(func() error { // zero when the link is gone
		_, dropped, err := d.linkCounts()
		out = dropped
		if err != nil || d.arrivals == nil {
			return err
		}

		for range samplesPerRead {
			arrived, err := d.readArrivals()
			if err != nil {
				return err // the table was deleted; CountArrivals recreates it
			}

			accepted, _, err := d.linkCounts()
			if err != nil {
				return err
			}

			accepted -= d.arrivals.acceptedAtStart
			d.drops.observeGap(arrived - min(arrived, accepted))
		}

		out.Data += d.drops.dataDrops(now)
		return nil
	})
	return out
}

// samplesPerRead is the number of consecutive samples, so that a packet in flight during one is not counted as dropped.
const samplesPerRead = 3

func (d *Device) table() *nftables.Table {
	return &nftables.Table{Family: nftables.TableFamilyINet, Name: CountingTable(d.name)}
}

func (d *Device) chain(table *nftables.Table) *nftables.Chain {
	// after the firewall, whose drops must not count
	priority := nftables.ChainPriority(*nftables.ChainPriorityFilter + 100)
	return &nftables.Chain{Name: "arrivals", Table: table, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookInput, Priority: &priority}
}

// clearTable queues the deletion of the counting table, or only of its rule if its base chain must stay.
func (d *Device) clearTable(conn *nftables.Conn) {
	table := conn.AddTable(d.table()) // deleting a table that does not exist is an error
	if nfqueue.InUse() {
		conn.FlushTable(table)
	} else {
		conn.DelTable(table)
	}
}

// replaceTable recreates the counting table, which resets the counter.
func (d *Device) replaceTable(port uint16) error {
	conn, err := nftables.New()
	if err != nil {
		return err
	}

	d.clearTable(conn)
	table := conn.AddTable(d.table())
	chain := conn.AddChain(d.chain(table))
	toPort := []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_UDP}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binaryutil.BigEndian.PutUint16(port)},
	}

	// The device does not count cookie replies, so skip them here too.
	notCookie := []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 8, Len: 1},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{device.MessageCookieReplyType}},
	}
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: append(append(toPort, notCookie...), &expr.Counter{})})
	return conn.Flush()
}

// readArrivals reads the nftables counter.
func (d *Device) readArrivals() (uint64, error) {
	conn, err := nftables.New()
	if err != nil {
		return 0, err
	}

	table := d.table()
	rules, err := conn.GetRules(table, d.chain(table))
	if err != nil {
		return 0, err
	}

	for _, rule := range rules {
		for _, e := range rule.Exprs {
			if counter, ok := e.(*expr.Counter); ok {
				return counter.Packets, nil
			}
		}
	}
	return 0, errors.New("the counting table has no counter")
}

// stopCounting clears the counting table.
func (d *Device) stopCounting() error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.arrivals == nil {
		return nil
	}

	d.arrivals = nil
	conn, err := nftables.New()
	if err != nil {
		return err
	}

	d.clearTable(conn)
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("remove nftables table %s: %w", CountingTable(d.name), err)
	}
	return nil
}
