//go:build linux && privileged

//suite:needs presubmit cores=0.5 memory=1GiB takes=25s
package device

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// namespace is an anonymous network namespace that lasts until the test ends.
type namespace struct {
	t      *testing.T
	handle netns.NsHandle
}

func newNamespace(t *testing.T) *namespace {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: network namespaces")
	}

	s := &namespace{t: t}
	created := make(chan error)
	go func() { // the locked thread exits with the goroutine
		runtime.LockOSThread()
		err := unix.Unshare(unix.CLONE_NEWNET)
		if err == nil {
			s.handle, err = netns.Get()
		}
		created <- err
	}()

	if err := <-created; err != nil {
		t.Skipf("cannot create a network namespace: %v", err)
	}
	t.Cleanup(func() { _ = s.handle.Close() })

	s.must(func() error { return setLinkUp("lo") })
	return s
}

// run runs f in the namespace, on a thread that exits afterwards.
func (s *namespace) run(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		err := netns.Set(s.handle)
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

func (s *namespace) must(f func() error) {
	s.t.Helper()
	if err := s.run(f); err != nil {
		s.t.Fatal(err)
	}
}

func setLinkUp(name string) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return netlink.LinkSetUp(link)
}

func addAddr(name, prefix string) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	a, err := netlink.ParseAddr(prefix)
	if err != nil {
		return err
	}
	a.Flags = unix.IFA_F_NODAD
	return errors.Join(netlink.AddrAdd(link, a), netlink.LinkSetUp(link))
}

// connectVeth connects two namespaces with a veth pair named eth0, with the addresses 192.0.2.1 and 192.0.2.2.
func connectVeth(t *testing.T, a, b *namespace, mtu int) {
	t.Helper()
	a.must(func() error {
		v := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0", MTU: mtu}, PeerName: "eth0", PeerMTU: uint32(mtu),
			PeerNamespace: netlink.NsFd(b.handle)}
		return errors.Join(netlink.LinkAdd(v), addAddr("eth0", "192.0.2.1/24"))
	})
	b.must(func() error { return addAddr("eth0", "192.0.2.2/24") })
}

// gateway is an open userspace device with a link, in a namespace.
type gateway struct {
	*Device
	*namespace
	name string
	key  wgtypes.Key
}

func newGateway(t *testing.T, s *namespace, name, addr string, mtu int) *gateway {
	t.Helper()
	key, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		t.Fatal(err)
	}

	g := &gateway{namespace: s, name: fmt.Sprintf("%s-%d", name, os.Getpid()%1e6), key: key}
	log := zaptest.NewLogger(t, zaptest.Level(zap.WarnLevel))
	g.Device, err = Open(Options{Name: g.name, MTU: mtu, ForceUserspace: true, Log: log, NetNS: s.run})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	})

	s.must(func() error { return addAddr(g.name, addr) })
	return g
}

// configurePeers makes two devices each other's peer, as an Engine does.
func configurePeers(t *testing.T, a, b *gateway) {
	t.Helper()
	client, err := wgctrl.New()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	for i, pair := range [][2]*gateway{{a, b}, {b, a}} {
		port := 51820
		c := wgtypes.Config{PrivateKey: &pair[0].key, ListenPort: &port, Peers: []wgtypes.PeerConfig{{
			PublicKey:  pair[1].key.PublicKey(),
			Endpoint:   &net.UDPAddr{IP: net.IPv4(192, 0, 2, byte(2-i)), Port: port},
			AllowedIPs: []net.IPNet{{IP: net.IPv4zero, Mask: net.CIDRMask(0, 32)}},
		}}}
		if err := client.ConfigureDevice(pair[0].name, c); err != nil {
			t.Fatal(err)
		}
	}
}

// transfer sends n bytes over TCP from a to b.
func transfer(t *testing.T, a, b *namespace, to string, n int64) {
	t.Helper()
	var l net.Listener
	b.must(func() (err error) {
		l, err = net.Listen("tcp", to)
		return err
	})
	defer l.Close()

	got := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			got <- err
			return
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(2 * time.Minute))
		_, err = io.CopyN(io.Discard, c, n)
		got <- err
	}()

	a.must(func() error {
		c, err := net.DialTimeout("tcp", to, 30*time.Second)
		if err != nil {
			return err
		}
		defer c.Close()

		_ = c.SetDeadline(time.Now().Add(2 * time.Minute))
		buf := make([]byte, 256<<10)
		for left := n; left > 0; left -= int64(len(buf)) {
			if _, err := c.Write(buf); err != nil {
				return err
			}
		}
		return nil
	})

	if err := <-got; err != nil {
		t.Errorf("bulk TCP: %v", err)
	}
}

func TestDevice_BulkTransferAtAnyPathMTU(t *testing.T) {
	for name, row := range map[string]struct{ outer, inner int }{
		"path MTU is sufficient": {1500, 1440},
		"path MTU is too small":  {1280, 1440},
	} {
		t.Run(name, func(t *testing.T) {
			sa := newNamespace(t)
			sb := newNamespace(t)
			connectVeth(t, sa, sb, row.outer)
			a := newGateway(t, sa, "swa", "10.5.0.1/24", row.inner)
			b := newGateway(t, sb, "swb", "10.5.0.2/24", row.inner)
			configurePeers(t, a, b)
			transfer(t, sa, sb, "10.5.0.2:5001", 64<<20)
			if mtu, err := a.PathMTU(netip.MustParseAddrPort("192.0.2.2:51820")); err != nil || mtu != row.outer-60 {
				t.Errorf("path MTU %d, %v; want %d", mtu, err, row.outer-60)
			}
			if r := b.Refused(); r != (Refused{}) {
				t.Errorf("valid packets were refused: %+v", r)
			}
		})
	}
}

func TestDevice_Lifecycle(t *testing.T) {
	s := newNamespace(t)
	g := newGateway(t, s, "swc", "10.5.0.1/24", 1420)
	socket := "/var/run/wireguard/" + g.name + ".sock"
	if _, err := os.Stat(socket); err != nil {
		t.Fatal(err)
	}
	if err := g.SetMTU(1300); err != nil {
		t.Error(err)
	}

	s.must(func() error {
		link, err := netlink.LinkByName(g.name)
		if err == nil && link.Attrs().MTU != 1300 {
			err = fmt.Errorf("MTU %d, want 1300", link.Attrs().MTU)
		}
		return err
	})

	if err := os.Remove(socket); err != nil {
		t.Fatal(err)
	}

	deadline := time.Now().Add(30 * time.Second)
	for _, err := os.Stat(socket); err != nil; _, err = os.Stat(socket) {
		if time.Now().After(deadline) {
			t.Fatal("the deleted socket was not recreated")
		}
		<-time.After(20 * time.Millisecond)
	}

	idle, err := net.Dial("unix", socket) // must not block Close
	if err != nil {
		t.Fatal(err)
	}
	defer idle.Close()

	if err := g.Close(); err != nil {
		t.Error(err)
	}

	select {
	case <-g.Done():
	default:
		t.Error("a closed device is not done")
	}

	if _, err := os.Stat(socket); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("socket after Close: %v", err)
	}

	if err := s.run(func() error {
		_, err := netlink.LinkByName(g.name)
		return err
	}); !errors.As(err, &netlink.LinkNotFoundError{}) {
		t.Errorf("link after Close: %v", err)
	}
}

func TestDevice_RetriesPortInUse(t *testing.T) {
	sa := newNamespace(t)
	sb := newNamespace(t)
	connectVeth(t, sa, sb, 1500)
	var holder *net.UDPConn
	sb.must(func() (err error) {
		holder, err = net.ListenUDP("udp4", &net.UDPAddr{Port: 51820})
		return err
	})

	a := newGateway(t, sa, "swd", "10.5.0.1/24", 1420)
	b := newGateway(t, sb, "swe", "10.5.0.2/24", 1420)
	client, err := wgctrl.New()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	port := 51820
	setPort := func() error { return client.ConfigureDevice(b.name, wgtypes.Config{ListenPort: &port}) }
	_ = setPort() // the port is in use, whether or not that is reported
	_ = holder.Close()

	deadline := time.Now().Add(30 * time.Second)
	for {
		d, err := client.Device(b.name)
		if err != nil {
			t.Fatal(err)
		}
		if d.ListenPort == port {
			break
		}
		if err := setPort(); err != nil && !errors.Is(err, syscall.EADDRINUSE) && time.Now().After(deadline) {
			t.Fatal(err)
		}
		<-time.After(50 * time.Millisecond)
	}

	configurePeers(t, a, b)
	transfer(t, sa, sb, "10.5.0.2:5001", 1<<20)
}
