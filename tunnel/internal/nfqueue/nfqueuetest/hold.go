//go:build linux

package nfqueuetest

import (
	"net"
	"os"
	"strings"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// HoldPacket puts a packet into queue 0, and returns a function that reports whether it is still there. The caller
// must be locked to a thread in a network namespace of the test, whose loopback link is up.
func HoldPacket(t *testing.T) (isQueued func() bool) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	engine, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	must(err)
	t.Cleanup(func() { _ = engine.Close() })
	// from linux/netfilter/nfnetlink_queue.h
	const (
		msgConfig   = 2
		attrCommand = 1
		commandBind = 1
		attrParams  = 2
		copyMeta    = 1
	)
	bind, err := netlink.MarshalAttributes([]netlink.Attribute{
		{Type: attrCommand, Data: []byte{commandBind, 0, 0, 0}}, {Type: attrParams, Data: []byte{0, 0, 0, 0, copyMeta}},
	})
	must(err)
	_, err = engine.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_QUEUE<<8 | msgConfig, Flags: netlink.Request | netlink.Acknowledge},
		Data:   append(make([]byte, 4), bind...), // nfgenmsg
	})
	must(err)

	to := &net.UDPAddr{IP: net.IP{127, 0, 0, 9}, Port: 9}
	conn, err := nftables.New()
	must(err)
	table := conn.AddTable(&nftables.Table{Name: "policies", Family: nftables.TableFamilyIPv4})
	chain := conn.AddChain(&nftables.Chain{Name: "output", Table: table, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityFilter})
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 16, Len: 4},
		&expr.Cmp{Register: 1, Data: to.IP},
		&expr.Target{Name: "NFQUEUE", Info: new(make(xt.Unknown, 8))}, // not every kernel has nftables' own queue
	}})
	must(conn.Flush())
	client, err := net.DialUDP("udp4", nil, to)
	must(err)
	defer client.Close()
	_, err = client.Write([]byte("query"))
	must(err)

	isQueued = func() bool {
		queues, err := os.ReadFile("/proc/thread-self/net/netfilter/nfnetlink_queue")
		must(err)
		return strings.Fields(string(queues))[2] == "1" // after the queue's number and the netlink port
	}
	if !isQueued() {
		t.Fatal("the packet is not queued")
	}
	return isQueued
}
