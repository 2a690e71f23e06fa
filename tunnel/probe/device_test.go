//go:build linux && privileged

//suite:needs presubmit cores=0.5 memory=1GiB takes=2s
package probe

import (
	"net"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// TestProber_UsesDeviceMTUNotRouteMTU: the device's MTU is below MaxMTU and the route's MTU is lower still. Only the
// device's MTU limits the result.
func TestProber_UsesDeviceMTUNotRouteMTU(t *testing.T) {
	const (
		device = 2000
		route  = 1300
	)
	if os.Getenv("PROBE_TEST_INSIDE") == "" {
		inNewNamespace(t)
		return
	}

	lo, err := netlink.LinkByName("lo")
	if err != nil {
		t.Fatal(err)
	}

	for _, err := range []error{netlink.LinkSetMTU(lo, device), netlink.LinkSetUp(lo)} {
		if err != nil {
			t.Fatal(err)
		}
	}

	for name, addrs := range map[string][2]string{"IPv6": {"fd77::1", "fd77::2"}, "IPv4": {"10.77.0.1", "10.77.0.2"}} {
		t.Run(name, func(t *testing.T) {
			var a [2]netip.Addr
			for n, text := range addrs {
				a[n] = netip.MustParseAddr(text)
				host := &net.IPNet{IP: a[n].AsSlice(), Mask: net.CIDRMask(a[n].BitLen(), a[n].BitLen())}
				if err := netlink.AddrAdd(lo, &netlink.Addr{IPNet: host, Flags: unix.IFA_F_NODAD}); err != nil {
					t.Fatal(err)
				}

				limited := &netlink.Route{LinkIndex: lo.Attrs().Index, Dst: host, Table: unix.RT_TABLE_LOCAL,
					Type: unix.RTN_LOCAL, MTU: route, Scope: netlink.SCOPE_HOST}
				if err := netlink.RouteReplace(limited); err != nil {
					t.Fatal(err)
				}
			}

			local := New(Options{Port: 4001, remotePort: 4002})
			remote := New(Options{Port: 4002, remotePort: 4001})
			key := Key{Peer: "x"}
			local.Set([]Target{{Key: key, Local: a[0], Remote: a[1], Initiate: true, MaxMTU: 8920}})
			remote.Set([]Target{{Key: key, Local: a[1], Remote: a[0], MaxMTU: 8920}})
			startProber(t, remote)
			startProber(t, local)

			for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
				if s, _ := local.State(key); s.Up && s.MTU > device-searchPrecision && s.MTU <= device {
					return
				}
				<-time.After(50 * time.Millisecond)
			}

			s, _ := local.State(key)
			t.Errorf("state %+v, want up with nearly %d", s, device)
		})
	}
}

// inNewNamespace runs the test again in a network namespace of its own.
func inNewNamespace(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root for a network namespace")
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), "PROBE_TEST_INSIDE=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
