//go:build linux && privileged

package tunnel

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/zap"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// roleEnv selects the role of a child process. The test binary runs itself once per network namespace, because
// wireguard-go opens its sockets in the namespace of its process.
const roleEnv = "SPILLWAY_TUNNEL_TEST_ROLE"

func TestMain(m *testing.M) {
	role := map[string]func() int{"node": nodeMain, "pod": podMain}[os.Getenv(roleEnv)]
	if role == nil {
		os.Exit(m.Run())
	}
	// Bring loopback up before the first socket. Go probes for IPv6 once, on loopback, and listens only on IPv4 if that
	// fails.
	if err := netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}); err != nil {
		os.Exit(fail(err))
	}
	os.Exit(role())
}

// nodeMain runs an Engine. Each line of stdin is a Topology or a command, and gets one line of JSON in reply.
func nodeMain() int {
	// Mount a private /run: the configuration sockets of devices with the same name would collide.
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		return fail(err)
	}
	if err := syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil {
		return fail(err)
	}

	log, err := zap.NewDevelopment(zap.IncreaseLevel(zap.WarnLevel), zap.AddStacktrace(zap.ErrorLevel))
	if err != nil {
		return fail(err)
	}
	if err := serveTCP(); err != nil { // stands in for an API server in some tests
		return fail(err)
	}

	engine, stop, err := runEngine(log)
	if err != nil {
		return fail(err)
	}

	var legacy legacyAgent
	in := bufio.NewReader(os.Stdin)
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			stop()
			return 0
		}

		if target, is := strings.CutPrefix(strings.TrimSpace(line), "ping "); is {
			got, err := probeRequest{"icmp", netip.AddrPortFrom(netip.MustParseAddr(target), 0), 10, false}.do()
			if err != nil {
				got = err.Error()
			}
			writeReply(got)
			continue
		}

		if step, is := strings.CutPrefix(line, "upgrade "); is {
			writeReply(fmt.Sprint(legacy.handle(step, log)))
			continue
		}

		line = strings.TrimSpace(line)
		switch line {
		case "report":
			writeReply(engine.Report())
		case "cost": // CPU time of an idle reconcile
			before := cpuTime()
			done := reconcileCount(engine)
			for range 5 { // a large cluster rarely resyncs by itself
				<-time.After(time.Second)
				engine.Check()
			}
			<-time.After(time.Second)
			writeReply((cpuTime() - before).Microseconds() / int64(reconcileCount(engine)-done))
		case "strip": // remove all WireGuard peers, as another program might
			noPeers := wgtypes.Config{ReplacePeers: true}
			writeReply(fmt.Sprint(engine.wg.ConfigureDevice(DeviceName(0), noPeers)))
		case "foreign":
			routes, err := ForeignRoutes()
			if err != nil {
				return fail(err)
			}
			writeReply(routes)
		case "successor": // the CIDRs whose conntrack entries the next agent on this node would delete
			stop()
			var next tableSyncer
			if _, err := next.sync(engine.planned.Packets); err != nil {
				return fail(err)
			}

			for _, c := range next.stale.changes {
				if !c.untranslatedOnly {
					next.stale.cidrs = append(next.stale.cidrs, c.remote)
				}
			}
			writeReply(next.stale.cidrs)
		case "restart":
			stop()
			if engine, stop, err = runEngine(log); err != nil {
				return fail(err)
			}
			writeReply("")
		case "clean":
			stop()
			if err := Clean(context.Background()); err != nil {
				writeReply(err.Error())
				continue
			}
			writeReply("")
		default:
			var t Topology
			if err := json.Unmarshal([]byte(line), &t); err != nil {
				return fail(err)
			}
			engine.Set(t)
			writeReply(waitForApplied(engine))
		}
	}
}

// runEngine starts an Engine. stop waits for it to exit.
func runEngine(log *zap.Logger) (engine *Engine, stop func(), err error) {
	if engine, err = New(Options{Log: log, Interval: time.Second, Userspace: true}); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = engine.Run(ctx) })
	return engine, func() {
		cancel()
		wg.Wait()
	}, nil
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func reconcileCount(e *Engine) uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.status.reconciles
}

// waitForApplied returns "" once the Topology is applied. It returns the last error after 30 s, and waits up to three
// minutes for the first reconcile.
func waitForApplied(engine *Engine) string {
	start := time.Now()
	for {
		engine.mu.Lock()
		applied := engine.topo == engine.status.applied
		err := engine.status.err
		engine.mu.Unlock()

		if applied {
			return ""
		}
		if waited := time.Since(start); waited > 3*time.Minute || (err != nil && waited > 30*time.Second) {
			return fmt.Sprint(err)
		}
		<-time.After(5 * time.Millisecond)
	}
}

func fail(err error) int {
	fmt.Fprintln(os.Stderr, err)
	return 1
}

func writeReply(v any) {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	fmt.Println(string(data))
}

// probeRequest asks a pod to send traffic.
type probeRequest struct {
	Proto   string // tcp, udp, icmp or stream
	To      netip.AddrPort
	Size    int
	NoRetry bool // the path is known to be up, so a lost packet counts as filtered
}

// podMain runs an echo server on TCP and UDP port 7000 that prefixes its reply with the client's address. It also
// executes the probe requests from stdin.
func podMain() int {
	for _, serve := range []func() error{serveTCP, serveUDP} {
		if err := serve(); err != nil {
			return fail(err)
		}
	}

	idle, err := listenIdle()
	if err != nil {
		return fail(err)
	}

	fmt.Println("ready")
	in := json.NewDecoder(os.Stdin)
	streams := echoStreams{}
	for {
		var c probeRequest
		if err := in.Decode(&c); err != nil {
			return 0
		}
		if c.Proto == "stream" {
			writeReply(fmt.Sprint(streams.check(c.To)))
			continue
		}
		if step, is := strings.CutPrefix(c.Proto, "idle "); is {
			writeReply(fmt.Sprint(idle.do(step, c.To)))
			continue
		}

		source, err := c.do()
		if err != nil {
			source = "error: " + err.Error()
		}
		writeReply(source)
	}
}

const podPort = 7000

// callTimeout bounds a call that is expected to succeed.
const callTimeout = 15 * time.Second

func serveTCP() error {
	l, err := net.Listen("tcp", fmt.Sprintf(":%d", podPort))
	if err != nil {
		return err
	}

	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				fmt.Fprintln(c, c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap())
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	return nil
}

func serveUDP() error {
	c, err := net.ListenUDP("udp", &net.UDPAddr{Port: podPort})
	if err != nil {
		return err
	}

	go func() {
		buf := make([]byte, 65536)
		for {
			n, from, err := c.ReadFromUDPAddrPort(buf)
			if err != nil {
				return
			}
			_, _ = c.WriteToUDPAddrPort([]byte(fmt.Sprintf("%s\n%s", from.Addr().Unmap(), buf[:n])), from)
		}
	}()
	return nil
}

// do sends the probe and returns the source address that the server saw.
func (c probeRequest) do() (string, error) {
	if c.Proto == "icmp" {
		return c.ping()
	}

	timeout := callTimeout
	tries := 1
	switch {
	case c.NoRetry:
		timeout = 200 * time.Millisecond
	case c.Proto == "udp":
		tries = 20
		timeout /= time.Duration(tries)
	}

	conn, err := net.DialTimeout(c.Proto, c.To.String(), timeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()

	payload := []byte(strings.Repeat("x", c.Size))
	// UDP is retried with a short timeout: the first large datagram may be lost to path MTU discovery.
	for range tries {
		_ = conn.SetDeadline(time.Now().Add(timeout))
		if _, err = conn.Write(payload); err != nil {
			continue
		}

		reader := bufio.NewReaderSize(conn, 65536)
		var source string
		if source, err = reader.ReadString('\n'); err == nil {
			if _, err = io.ReadFull(reader, make([]byte, c.Size)); err == nil {
				return strings.TrimSpace(source), nil
			}
		}
	}

	return "", err
}

// ping returns "echo" instead of a source address. An echo reply shows that both directions work.
func (c probeRequest) ping() (string, error) {
	network := "ip4:icmp"
	proto := 1
	kind := icmp.Type(ipv4.ICMPTypeEcho)
	if c.To.Addr().Is6() {
		network = "ip6:ipv6-icmp"
		proto = 58
		kind = ipv6.ICMPTypeEchoRequest
	}

	conn, err := icmp.ListenPacket(network, "")
	if err != nil {
		return "", err
	}
	defer conn.Close()

	m := icmp.Message{Type: kind, Body: &icmp.Echo{ID: os.Getpid() & 0xffff, Seq: 1, Data: make([]byte, c.Size)}}
	data, err := m.Marshal(nil)
	if err != nil {
		return "", err
	}

	const interval = 500 * time.Millisecond
	tries := int(callTimeout / interval)
	if c.NoRetry {
		tries = 1
	}

	for range tries {
		if _, err = conn.WriteTo(data, &net.IPAddr{IP: c.To.Addr().AsSlice()}); err != nil {
			continue
		}

		_ = conn.SetReadDeadline(time.Now().Add(interval))
		buf := make([]byte, 65536)
		for {
			var n int
			var from net.Addr
			if n, from, err = conn.ReadFrom(buf); err != nil {
				break
			}

			got, parseErr := icmp.ParseMessage(proto, buf[:n])
			if parseErr == nil && from.String() == c.To.Addr().String() &&
				(got.Type == ipv4.ICMPTypeEchoReply || got.Type == ipv6.ICMPTypeEchoReply) {
				return "echo", nil
			}
		}
	}

	return "", err
}
