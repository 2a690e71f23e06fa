//go:build linux && privileged

//suite:needs presubmit cores=0.5 memory=1GiB takes=3m30s
package tunnel

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// process is a child process in its own network namespace.
type process struct {
	t      testing.TB
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *bufio.Reader
	handle *netlink.Handle
}

func startProcess(t testing.TB, role string) *process {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: network namespaces")
	}

	for _, program := range []string{"ip", "nft", "sysctl", "nsenter", "bridge"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("needs " + program + " to configure the test network")
		}
	}

	p := &process{t: t, cmd: exec.CommandContext(t.Context(), os.Args[0])}
	p.cmd.Env = append(os.Environ(), roleEnv+"="+role)
	p.cmd.Stderr = os.Stderr
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS}

	var err error
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}

	out, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	p.out = bufio.NewReader(out)
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = p.in.Close()
		_ = p.cmd.Process.Kill()
		_ = p.cmd.Wait()
	})

	ns, err := netns.GetFromPid(p.cmd.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()

	if p.handle, err = netlink.NewHandleAt(ns); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.handle.Close)

	p.command("sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0", "net.ipv6.conf.all.accept_dad=0")
	p.setLinkUp("lo")
	return p
}

// request sends a line to the process and decodes its reply.
func (p *process) request(command string, into any) {
	p.t.Helper()
	if _, err := fmt.Fprintln(p.in, command); err != nil {
		p.t.Fatal(err)
	}

	line, err := p.out.ReadString('\n')
	if err != nil {
		p.t.Fatalf("read reply: %v", err)
	}
	if err := json.Unmarshal([]byte(line), into); err != nil {
		p.t.Fatalf("decode reply %q: %v", line, err)
	}
}

func (p *process) setTopology(topo Topology) {
	p.t.Helper()
	data, err := json.Marshal(topo)
	if err != nil {
		p.t.Fatal(err)
	}
	var failure string
	p.request(string(data), &failure)
	if failure != "" {
		p.t.Errorf("node %s of %s did not apply its topology: %s", topo.Self, topo.ClusterID, failure)
	}
}

// command runs a program in the process's namespaces and returns its output.
func (p *process) command(args ...string) string {
	out, _ := exec.CommandContext(p.t.Context(), "nsenter",
		append([]string{"-t", fmt.Sprint(p.cmd.Process.Pid), "-n", "-m"}, args...)...).CombinedOutput()
	return string(out)
}

func (p *process) link(name string) netlink.Link {
	p.t.Helper()
	l, err := p.handle.LinkByName(name)
	if err != nil {
		p.t.Fatal(err)
	}
	return l
}

func (p *process) setLinkUp(name string) {
	p.t.Helper()
	if err := p.handle.LinkSetUp(p.link(name)); err != nil {
		p.t.Fatal(err)
	}
}

func (p *process) addAddr(name, prefix string) {
	p.t.Helper()
	if err := p.handle.AddrReplace(p.link(name),
		&netlink.Addr{IPNet: toIPNet(netip.MustParsePrefix(prefix)), Flags: unix.IFA_F_NODAD}); err != nil {
		p.t.Fatal(err)
	}
}

func (p *process) addRoute(dst, via, dev string) {
	p.t.Helper()
	r := &netlink.Route{Dst: toIPNet(netip.MustParsePrefix(dst)), LinkIndex: p.link(dev).Attrs().Index}
	if via != "" {
		r.Gw = netip.MustParseAddr(via).AsSlice()
	}
	if err := p.handle.RouteReplace(r); err != nil {
		p.t.Fatalf("route %s via %s: %v", dst, via, err)
	}
}

// connectVeth connects two namespaces with a veth pair.
func connectVeth(t testing.TB, a *process, nameA string, b *process, nameB string) {
	t.Helper()
	v := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: nameA}, PeerName: nameB, PeerNamespace: netlink.NsPid(b.cmd.Process.Pid)}
	if err := a.handle.LinkAdd(v); err != nil {
		t.Fatal(err)
	}
	a.setLinkUp(nameA)
	b.setLinkUp(nameB)
}

// testNetwork is a WAN that connects clusters. Each cluster has two nodes with one pod each; the first node is a
// gateway.
type testNetwork struct {
	t        *testing.T
	wan      *process
	clusters []*cluster
	external []*process // servers outside of all clusters
}

type cluster struct {
	index       int
	id          string
	nodes, pods []*process
	podCIDR     netip.Prefix // a /16
	keys        []wgtypes.Key
	topo        Topology // as its first node sees it
	onlyPort    uint16   // the only TCP port of its pods that peers reach; 0: all are open
}

// nodeAddr and podAddr number nodes and pods from 0.
func (c *cluster) nodeAddr(i int) netip.Addr {
	return netip.MustParseAddr(fmt.Sprintf("192.168.%d.%d", 10+c.index, 10+i))
}

// nodeAddr6 is known to the cluster's own network only.
func (c *cluster) nodeAddr6(i int) netip.Addr {
	return netip.MustParseAddr(fmt.Sprintf("fd99:%x::%x", c.index, 10+i))
}

func (c *cluster) podAddr(i int) netip.Addr {
	b := c.podCIDR.Addr().As4()
	return netip.AddrFrom4([4]byte{b[0], b[1], byte(i), 9})
}

func (c *cluster) podAddr6(i int) netip.Addr {
	b := c.podCIDR.Addr().As4()
	return netip.MustParseAddr(fmt.Sprintf("fd10:%x:%x::9", int(b[0])<<8|int(b[1]), i))
}

func newTestNetwork(t *testing.T, podCIDRs ...string) *testNetwork {
	t.Helper()
	w := &testNetwork{t: t, wan: startProcess(t, "node")}
	for i, cidr := range podCIDRs {
		c := &cluster{index: i, id: fmt.Sprintf("id-%d", i), podCIDR: netip.MustParsePrefix(cidr)}
		for range MaxSlots {
			key, err := wgtypes.GeneratePrivateKey()
			if err != nil {
				t.Fatal(err)
			}
			c.keys = append(c.keys, key)
		}

		w.clusters = append(w.clusters, c)
		bridge := fmt.Sprintf("br%d", i)
		if err := w.wan.handle.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: bridge}}); err != nil {
			t.Fatal(err)
		}

		w.wan.setLinkUp(bridge)
		w.wan.addAddr(bridge, fmt.Sprintf("192.168.%d.1/24", 10+i))
		for j := range 2 {
			w.addNode(c, bridge, j)
		}

		for j, n := range c.nodes {
			other := 1 - j
			n.addRoute(fmt.Sprintf("%s/24", masked(c.podAddr(other), 24)), c.nodeAddr(other).String(), "eth0")
			n.addRoute(fmt.Sprintf("%s/64", masked(c.podAddr6(other), 64)), c.nodeAddr6(other).String(), "eth0")
		}
	}

	w.wan.command("sysctl", "-qw", "net.ipv4.ip_forward=1")
	return w
}

func masked(a netip.Addr, bits int) netip.Addr { return netip.PrefixFrom(a, bits).Masked().Addr() }

func (w *testNetwork) addNode(c *cluster, bridge string, j int) {
	w.t.Helper()
	n := startProcess(w.t, "node")
	c.nodes = append(c.nodes, n)
	port := fmt.Sprintf("n%d-%d", c.index, j)
	connectVeth(w.t, w.wan, port, n, "eth0")
	if err := w.wan.handle.LinkSetMaster(w.wan.link(port), w.wan.link(bridge)); err != nil {
		w.t.Fatal(err)
	}

	n.addAddr("eth0", c.nodeAddr(j).String()+"/24")
	n.addAddr("eth0", c.nodeAddr6(j).String()+"/64")
	n.addRoute("0.0.0.0/0", fmt.Sprintf("192.168.%d.1", 10+c.index), "eth0")
	n.command("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")

	// CNI plugins masquerade packets that leave the cluster. Tunnel traffic must bypass that.
	n.command("nft", "add table ip cni; add chain ip cni post { type nat hook postrouting priority srcnat; }; "+
		fmt.Sprintf("add rule ip cni post ip saddr %s ip daddr != %s masquerade", c.podCIDR, c.podCIDR))
	pod := startProcess(w.t, "pod")
	c.pods = append(c.pods, pod)
	connectVeth(w.t, n, "pod0", pod, "eth0")

	addr := c.podAddr(j)
	addr6 := c.podAddr6(j)
	gateway := addr.Prev().String()
	n.addAddr("pod0", gateway+"/24")
	pod.addAddr("eth0", addr.String()+"/24")
	pod.addRoute("0.0.0.0/0", gateway, "eth0")
	n.addAddr("pod0", addr6.Prev().String()+"/64")
	pod.addAddr("eth0", addr6.String()+"/64")
	pod.addRoute("::/0", addr6.Prev().String(), "eth0")
	if line, err := pod.out.ReadString('\n'); err != nil || strings.TrimSpace(line) != "ready" {
		w.t.Fatalf("pod: %q %v", line, err)
	}
}

// aliasFunc returns the alias under which cluster b sees a CIDR of cluster a.
type aliasFunc func(a, b *cluster, cidr netip.Prefix) netip.Prefix

// join applies the topology on every node. slots is the number of active gateways; with two, each node holds a slot.
func (w *testNetwork) join(as aliasFunc, slots int) {
	w.t.Helper()
	for _, c := range w.clusters {
		c.topo = w.topology(c, as, slots)
		for j, n := range c.nodes {
			n.setTopology(c.nodeTopology(j))
		}
	}
}

// nodeTopology returns the topology for node j.
func (c *cluster) nodeTopology(j int) Topology {
	t := c.topo
	t.Self = t.Nodes[j].Name
	t.Slots = nil
	for k, s := range c.topo.Slots {
		if s.Holder == t.Self {
			s.PrivateKey = c.keys[k]
		}
		t.Slots = append(t.Slots, s)
	}

	t.Peers = nil
	for _, p := range c.topo.Peers {
		p.Reachable = []netip.Addr{c.podAddr(j), c.podAddr6(j)}
		if c.onlyPort != 0 {
			p.Reachable = nil
			p.Ports = []AllowedPort{{c.podAddr(j), unix.IPPROTO_TCP, c.onlyPort},
				{c.podAddr6(j), unix.IPPROTO_TCP, c.onlyPort}}
		}
		t.Peers = append(t.Peers, p)
	}

	return t
}

func (c *cluster) cidrs() []netip.Prefix {
	return []netip.Prefix{c.podCIDR, netip.PrefixFrom(c.podAddr6(0), 32).Masked(), netip.PrefixFrom(c.nodeAddr(0), 24).Masked()}
}

func (w *testNetwork) topology(c *cluster, as aliasFunc, slots int) Topology {
	t := Topology{ClusterID: c.id, Pods: c.cidrs()[:2], NodeRanges: c.cidrs()[2:], Port: 51820}
	for j := range c.nodes {
		t.Nodes = append(t.Nodes, Node{
			Name: fmt.Sprintf("node-%d", j), Addrs: []netip.Addr{c.nodeAddr(j)},
			PodCIDRs: []netip.Prefix{netip.PrefixFrom(c.podAddr(j), 24).Masked(), netip.PrefixFrom(c.podAddr6(j), 64).Masked()},
		})
	}

	for k := range slots {
		t.Slots = append(t.Slots, Slot{Holder: t.Nodes[k].Name})
	}

	for _, o := range w.clusters {
		if o == c {
			continue
		}

		p := Peer{Name: o.id, ClusterID: o.id, MTU: 1400}
		for k := range slots {
			p.Slots = append(p.Slots, PeerSlot{
				PublicKey: o.keys[k].PublicKey(), Endpoint: netip.AddrPortFrom(o.nodeAddr(k), 51820+uint16(k)),
			})
		}

		for _, r := range o.cidrs() {
			p.Remote = append(p.Remote, address.Alias{Range: r, As: as(o, c, r)})
		}

		for _, r := range c.cidrs() {
			p.Local = append(p.Local, address.Alias{Range: r, As: as(c, o, r)})
		}
		t.Peers = append(t.Peers, p)
	}

	return t
}
