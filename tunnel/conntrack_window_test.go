//go:build linux && privileged

package tunnel

import (
	"io"
	"net"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"github.com/vishvananda/netns"
)

// TestReroutedFlowStaysValid: conntrack misses a part of a connection, as it does while another gateway has the slot.
// The connection keeps its entry and continues although invalid packets are dropped.
func TestReroutedFlowStaysValid(t *testing.T) {
	for _, cidr := range []string{"127.0.0.1/32", "::1/128"} {
		t.Run(cidr, func(t *testing.T) {
			node := startProcess(t, "node")
			remote := netip.MustParsePrefix(cidr)
			nft := func(script string) {
				if out := node.command("nft", script); out != "" {
					t.Fatal(out)
				}
			}
			nft(`add table inet host; add chain inet host bypass { type filter hook output priority raw; }
				add chain inet host in { type filter hook input priority 0; }; add rule inet host in ct state invalid drop`)
			roundTrip := connectInside(t, node, remote.Addr())
			nft("add rule inet host bypass notrack; add rule inet host in ct state new drop")
			roundTrip()
			nft("flush chain inet host bypass")

			peers := []PacketPeer{{Name: "west", Remote: []netip.Prefix{remote}}}
			if err := deleteStaleFlows(staleFlowsBetween(Packets{Peers: peers},
				Packets{Peers: peers, Devices: []string{DeviceName(0)}})); err != nil {
				t.Fatal(err)
			}
			roundTrip()
		})
	}
}

// connectInside moves the test into the network namespace of node, and connects two sockets there.
func connectInside(t *testing.T, node *process, addr netip.Addr) (roundTrip func()) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	ns, err := netns.GetFromPid(node.cmd.Process.Pid)
	must(err)
	defer ns.Close()

	runtime.LockOSThread() // never unlocked, so that the thread ends with the test
	must(netns.Set(ns))
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: addr.AsSlice()})
	must(err)
	defer listener.Close()

	client, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	must(err)
	t.Cleanup(func() { _ = client.Close() })

	server, err := listener.Accept()
	must(err)
	t.Cleanup(func() { _ = server.Close() })

	return func() {
		message := make([]byte, 100)
		for _, ends := range [][2]net.Conn{{client, server}, {server, client}} {
			_, err := ends[0].Write(message)
			must(err)
			must(ends[1].SetReadDeadline(time.Now().Add(20 * time.Second)))
			_, err = io.ReadFull(ends[1], message)
			must(err)
		}
	}
}
