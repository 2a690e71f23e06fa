//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/tunnel"
)

// The guest re-executes itself once per node, because an Engine operates on the network namespace of its process.
const (
	roleEnv = "SPILLWAY_GUEST_ROLE"
	keysEnv = "SPILLWAY_GUEST_KEYS"
)

// Both clusters use the same pod CIDR, and each sees the other's under an alias. The pod is simulated by an address on
// the node.
var roles = map[string]struct{ outer, other, id, otherID, remoteAlias, localAlias string }{
	"west": {"192.0.2.1", "192.0.2.2", "id-west", "id-east", "100.72.0.0/16", "100.71.0.0/16"},
	"east": {"192.0.2.2", "192.0.2.1", "id-east", "id-west", "100.71.0.0/16", "100.72.0.0/16"},
}

const (
	podCIDR = "10.244.0.0/16"
	podIP   = "10.244.0.9"
)

// runEngine connects two single-node clusters, and checks that each pod can reach the other's alias and appears under
// its own alias.
func runEngine() (string, error) {
	var keys [2]wgtypes.Key
	for i := range keys {
		var err error
		if keys[i], err = wgtypes.GeneratePrivateKey(); err != nil {
			return "", err
		}
	}

	west, err := startNode("west", keys[0], keys[1])
	if err != nil {
		return "", err
	}
	defer west.stop()

	east, err := startNode("east", keys[1], keys[0])
	if err != nil {
		return "", err
	}
	defer east.stop()

	v := &netlink.Veth{
		LinkAttrs: netlink.LinkAttrs{Name: "eth0", Namespace: netlink.NsPid(west.cmd.Process.Pid)},
		PeerName:  "eth0", PeerNamespace: netlink.NsPid(east.cmd.Process.Pid),
	}
	if err := netlink.LinkAdd(v); err != nil {
		return "", fmt.Errorf("connect the nodes: %w", err)
	}

	for _, n := range []*node{west, east} {
		if response, err := n.send("run"); err != nil || response != "kernel" {
			return "", fmt.Errorf("run the engine: %q, %w", response, err)
		}
	}

	for _, row := range []struct {
		from     *node
		to, want string
	}{{west, "100.72.0.9", "100.71.0.9"}, {east, "100.71.0.9", "100.72.0.9"}} {
		if response, err := row.from.send("dial " + row.to); err != nil || response != row.want {
			return "", fmt.Errorf("dial %s: seen as %q, want %s; %w", row.to, response, row.want, err)
		}
	}

	if err := upgradeNodes(west, east); err != nil {
		return "", err
	}

	for _, n := range []*node{west, east} {
		if response, err := n.send("clean"); err != nil || response != "clean" {
			return "", fmt.Errorf("clean: %q, %w", response, err)
		}
	}
	return "pods of equal ranges reach each other both ways, and their connections survive an upgrade", nil
}

// node is a child process in a network namespace.
type node struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func startNode(role string, own, other wgtypes.Key) (*node, error) {
	n := &node{cmd: exec.CommandContext(context.Background(), "/proc/self/exe")}
	n.cmd.Env = []string{roleEnv + "=" + role, keysEnv + "=" + own.String() + " " + other.PublicKey().String()}
	n.cmd.Stderr = os.Stderr
	n.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}

	var err error
	if n.in, err = n.cmd.StdinPipe(); err != nil {
		return nil, err
	}

	out, err := n.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	n.out = bufio.NewReader(out)
	return n, n.cmd.Start()
}

func (n *node) send(command string) (string, error) {
	if _, err := fmt.Fprintln(n.in, command); err != nil {
		return "", err
	}
	line, err := n.out.ReadString('\n')
	return strings.TrimSpace(line), err
}

func (n *node) stop() {
	_ = n.in.Close()
	_ = n.cmd.Process.Kill()
	_ = n.cmd.Wait()
}

// nodeMain runs in the child process. It reads one command per line from stdin and prints one response for each.
func nodeMain(role string) int {
	var run engineRun
	var conn net.Conn
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		command, argument, _ := strings.Cut(in.Text(), " ")
		var response string
		var err error
		switch command {
		case "run":
			if err = errors.Join(addAddresses("lo", podIP+"/32"), addAddresses("eth0", roles[role].outer+"/24"), serve()); err == nil {
				response, err = run.start(role)
			}
		case "upgrade":
			if err = errors.Join(run.stop(), renameToLegacy()); err == nil {
				response, err = run.start(role)
				err = errors.Join(err, checkLinkDeleted(legacyDevice))
			}
		case "dial":
			if conn, err = dial(argument); err == nil {
				response, err = exchange(conn, "")
			}
		case "echo":
			response, err = exchange(conn, argument+"\n")
		case "clean":
			response = "clean"
			err = errors.Join(run.stop(), tunnel.Clean(context.Background()), checkLinkDeleted(tunnel.DeviceName(0)))
		}
		if err != nil {
			response = "error: " + strings.ReplaceAll(err.Error(), "\n", "; ")
		}
		fmt.Println(response)
	}

	return 0
}

func checkLinkDeleted(name string) error {
	if _, err := netlink.LinkByName(name); !errors.As(err, &netlink.LinkNotFoundError{}) {
		return fmt.Errorf("device %s was not deleted: %w", name, err)
	}
	return nil
}

// engineRun is the node's current Engine.
type engineRun struct{ stop func() error }

// start runs a new Engine and waits until everything is installed.
func (r *engineRun) start(role string) (string, error) {
	log, err := zap.NewDevelopment(zap.IncreaseLevel(zap.WarnLevel))
	if err != nil {
		return "", err
	}

	engine, err := tunnel.New(tunnel.Options{Log: log})
	if err != nil {
		return "", err
	}

	topo, err := topology(role)
	if err != nil {
		return "", err
	}

	engine.Set(topo)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	r.stop = func() error {
		cancel()
		return <-done
	}
	go func() { done <- engine.Run(ctx) }()

	deadline := time.After(3 * time.Minute)
	for {
		report := engine.Report()
		if report.LastRoundUnix > 0 && report.LastError == "" && len(report.Missing) == 0 && len(report.Peers) == 1 {
			if !report.Kernel {
				return "userspace", nil
			}
			return "kernel", nil
		}

		select {
		case <-time.After(50 * time.Millisecond):
		case <-deadline:
			return "", fmt.Errorf("the engine did not converge: %+v", report)
		}
	}
}

func topology(role string) (tunnel.Topology, error) {
	r := roles[role]
	own, public, _ := strings.Cut(os.Getenv(keysEnv), " ")
	key, err := wgtypes.ParseKey(own)
	if err != nil {
		return tunnel.Topology{}, err
	}

	other, err := wgtypes.ParseKey(public)
	if err != nil {
		return tunnel.Topology{}, err
	}

	cidr := netip.MustParsePrefix(podCIDR)
	return tunnel.Topology{
		ClusterID: r.id, Self: "node", Port: port,
		Nodes: []tunnel.Node{{Name: "node", Addrs: []netip.Addr{netip.MustParseAddr(r.outer)}, PodCIDRs: []netip.Prefix{cidr}}},
		Slots: []tunnel.Slot{{Holder: "node", PrivateKey: key}},
		Pods:  []netip.Prefix{cidr},
		Peers: []tunnel.Peer{{
			Name: r.otherID, ClusterID: r.otherID, MTU: 1400,
			Slots:     []tunnel.PeerSlot{{PublicKey: other, Endpoint: netip.AddrPortFrom(netip.MustParseAddr(r.other), port)}},
			Remote:    []address.Alias{{Range: cidr, As: netip.MustParsePrefix(r.remoteAlias)}},
			Local:     []address.Alias{{Range: cidr, As: netip.MustParsePrefix(r.localAlias)}},
			Reachable: []netip.Addr{netip.MustParseAddr(podIP)},
		}},
	}, nil
}

// serve starts a server that sends each client its observed source address and then echoes its input.
func serve() error {
	l, err := net.Listen("tcp", ":7000")
	if err != nil {
		return err
	}

	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			fmt.Fprintln(c, c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap())
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	return nil
}

// dial connects from the pod's address.
func dial(to string) (net.Conn, error) {
	d := net.Dialer{Timeout: 2 * time.Minute, LocalAddr: &net.TCPAddr{IP: net.ParseIP(podIP)}}
	return d.Dial("tcp", net.JoinHostPort(to, "7000"))
}
