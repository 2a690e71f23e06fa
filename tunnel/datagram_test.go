//go:build linux && privileged

package tunnel

import (
	"net"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// TestLargeDatagrams checks the limits and the workaround in docs/reference/networking.md, "Large UDP datagrams".
func TestLargeDatagrams(t *testing.T) {
	t.Parallel()
	// testNetwork.topology sets this MTU
	const (
		mtu    = 1400
		statsD = 1432
	)
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 1)

	a := w.clusters[0]
	b := w.clusters[1]
	w.dialIdle(a, b, aliasAll) // waits for the tunnel
	v4 := podEndpoints(b, a, 1)[0]
	v6 := podEndpoints(b, a, 1)[1]
	for _, row := range []struct {
		name      string
		to        netip.AddrPort
		size      int
		discovery int
		firstLost bool
	}{
		{"the largest that fits, IPv4", v4, mtu - 28, unix.IP_PMTUDISC_WANT, false},
		{"the largest that fits, IPv6", v6, mtu - 48, unix.IP_PMTUDISC_WANT, false},
		{"larger, without path MTU discovery", v4, statsD, unix.IP_PMTUDISC_DONT, false},
		{"larger, IPv4", v4, statsD, unix.IP_PMTUDISC_WANT, true},
		{"larger, IPv6", v6, statsD, unix.IP_PMTUDISC_WANT, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			server := listenUDPInside(t, b.pods[1], unix.IP_PMTUDISC_WANT)
			client := listenUDPInside(t, a.pods[1], row.discovery)
			to := netip.AddrPortFrom(row.to.Addr(), uint16(server.LocalAddr().(*net.UDPAddr).Port))
			if got := firstReceived(t, client, server, to, row.size); (got > 0) != row.firstLost {
				t.Errorf("datagram %d arrived first, want the first one lost: %t", got, row.firstLost)
			}
		})
	}
}

// TestMSSClamping checks that TCP segments fit the tunnel without path MTU discovery.
func TestMSSClamping(t *testing.T) {
	t.Parallel()
	const mtu = 1400 // testNetwork.topology sets this MTU
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 1)
	a := w.clusters[0]
	b := w.clusters[1]
	w.dialIdle(a, b, aliasAll) // waits for the tunnel
	enterNetNS(t, a.pods[1])

	for i, headers := range []int{40, 60} { // IPv4, IPv6
		to := netip.AddrPortFrom(podEndpoints(b, a, 1)[i].Addr(), podPort)
		conn, err := net.DialTimeout("tcp", to.String(), callTimeout)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		file, err := conn.(*net.TCPConn).File()
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()

		if mss, err := unix.GetsockoptInt(int(file.Fd()), unix.IPPROTO_TCP, unix.TCP_MAXSEG); err != nil || mss > mtu-headers {
			t.Errorf("%s: MSS %d, error %v, want at most %d", to, mss, err, mtu-headers)
		}
	}
}

// enterNetNS moves the test into the network namespace of a pod.
func enterNetNS(t *testing.T, pod *process) {
	t.Helper()
	ns, err := netns.GetFromPid(pod.cmd.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	runtime.LockOSThread() // never unlocked, so that the thread ends with the test
	if err := netns.Set(ns); err != nil {
		t.Fatal(err)
	}
}

// listenUDPInside moves the test into the network namespace of a pod, and opens a socket there.
func listenUDPInside(t *testing.T, pod *process, discovery int) *net.UDPConn {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	enterNetNS(t, pod)
	conn, err := net.ListenUDP("udp", nil)
	must(err)
	t.Cleanup(func() { _ = conn.Close() })

	raw, err := conn.SyscallConn()
	must(err)
	must(raw.Control(func(fd uintptr) { must(unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, discovery)) }))
	return conn
}

// firstReceived sends numbered datagrams until one arrives, and returns its number.
func firstReceived(t *testing.T, client, server *net.UDPConn, to netip.AddrPort, size int) byte {
	t.Helper()
	data := make([]byte, size)
	for number := range byte(100) {
		data[0] = number
		if _, err := client.WriteToUDPAddrPort(data, to); err != nil {
			t.Fatal(err)
		}
		_ = server.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
		if n, err := server.Read(data); err == nil && n == size {
			return data[0]
		}
	}

	t.Fatal("no datagram arrived")
	return 0
}
