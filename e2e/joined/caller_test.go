//go:build linux

package joined

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// roleEnvVar selects what the test binary does when it re-executes itself in another network namespace.
const roleEnvVar = "SPILLWAY_JOINED_ROLE"

// call is a request that a caller makes from its pod.
type call struct {
	Proto    string // tcp, udp, icmp, flood (Size parallel TCP connections), or another case of do
	To       netip.AddrPort
	Size     int
	Duration time.Duration // for flood
	Name     string        // the DNS name; for api, the path; for idle, the step
	Token    string        // for api
	CA       string        // for api, in PEM
	// ResolvConf is the path of the resolv.conf that lookup uses, and QType is its query type.
	ResolvConf string
	QType      uint16
	// LastRecord makes lookup return the end of a CNAME chain instead of its start.
	LastRecord bool
	// Brief makes a single, short attempt. Use it when no answer is expected.
	Brief bool
	// Timeout replaces the default of a few seconds, which suits a caller that polls.
	Timeout time.Duration
}

// callResult is the outcome of a call.
type callResult struct {
	Source string // as the server saw it; "echo" for icmp
	Error  string
	Stall  time.Duration // for a stream: its longest round trip
	Outage time.Duration // for a stream: the longest time without a UDP reply
	Bytes  int
}

// caller is a helper process in a pod's network namespace. It serves on podPort and makes calls on behalf of the test.
type caller struct {
	pod  string
	addr netip.Addr
	node string
	pid  int // host PID of the pod's own process
	in   io.WriteCloser
	out  *bufio.Reader
}

const podPort = 7000

// briefTimeout is the timeout of a Brief call. It is hundreds of times the usual latency.
const briefTimeout = 500 * time.Millisecond

func podMain() int {
	l, err := net.Listen("tcp4", fmt.Sprintf(":%d", podPort))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}

	go serveTCP(l)
	u, err := net.ListenUDP("udp4", &net.UDPAddr{Port: podPort})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}

	go serveUDP(u)
	fmt.Println("ready")
	in := json.NewDecoder(os.Stdin)
	out := json.NewEncoder(os.Stdout)
	var open stream
	var idle idleConns
	for {
		var c call
		if in.Decode(&c) != nil {
			return 0
		}

		var a callResult
		if c.Proto != "idle" {
			a = c.do(&open)
		} else if err := idle.do(c.Name, c.To); err != nil {
			a.Error = err.Error()
		}
		_ = out.Encode(a)
	}
}

// serveTCP replies with the source address and then echoes. A client that sends "flood!" receives as much data as the
// path carries.
func serveTCP(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}

		go func() {
			defer c.Close()
			fmt.Fprintln(c, c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap())
			first := make([]byte, 6)
			if _, err := io.ReadFull(c, first); err != nil {
				return
			}

			switch string(first) {
			case "flood!":
				for data := make([]byte, 65536); err == nil; {
					_, err = c.Write(data)
				}
			default:
				_, _ = c.Write(first)
				_, _ = io.Copy(c, c)
			}
		}()
	}
}

func serveUDP(u *net.UDPConn) {
	buf := make([]byte, 65536)
	for {
		n, from, err := u.ReadFromUDPAddrPort(buf)
		if err != nil {
			return
		}
		_, _ = u.WriteToUDPAddrPort(fmt.Appendf(nil, "%s\n%s", from.Addr().Unmap(), buf[:n]), from)
	}
}

func (c call) do(open *stream) callResult {
	switch c.Proto {
	case "icmp":
		return c.ping()
	case "https":
		return c.https()
	case "stream":
		return open.start(c.To)
	case "awaitstream":
		return open.await()
	case "endstream":
		return open.end()
	case "flood":
		return c.flood()
	case "dns":
		return c.resolve()
	case "lookup":
		return c.lookup()
	case "api":
		return c.api()
	}

	dialTimeout := 2 * time.Second
	ioTimeout := 700 * time.Millisecond
	tries := 5
	if c.Proto == "tcp" {
		ioTimeout = 5 * time.Second // TCP retransmits by itself
	}
	if c.Brief {
		dialTimeout = briefTimeout
		tries = 1
	}

	if c.Timeout > 0 {
		dialTimeout = c.Timeout
		tries = max(tries, int(c.Timeout/ioTimeout))
		if c.Proto == "tcp" {
			ioTimeout = max(ioTimeout, c.Timeout)
		}
	}

	conn, err := net.DialTimeout(c.Proto, c.To.String(), dialTimeout)
	if err != nil {
		return callResult{Error: err.Error()}
	}
	defer conn.Close()

	for range tries { // path MTU discovery may drop the first large UDP packets
		_ = conn.SetDeadline(time.Now().Add(ioTimeout))
		if _, err = conn.Write([]byte(strings.Repeat("x", c.Size))); err != nil {
			continue
		}

		reader := bufio.NewReaderSize(conn, 65536)
		var source string
		if source, err = reader.ReadString('\n'); err == nil {
			if _, err = io.ReadFull(reader, make([]byte, c.Size)); err == nil {
				return callResult{Source: strings.TrimSpace(source)}
			}
		}
		if c.Proto == "tcp" {
			break
		}
	}

	return callResult{Error: err.Error()}
}

// resolve looks up c.Name at the DNS server c.To.
func (c call) resolve() callResult {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	r := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, c.To.String())
	}}
	found, err := r.LookupHost(ctx, c.Name)
	if err != nil {
		return callResult{Error: err.Error()}
	}
	return callResult{Source: strings.Join(found, " ")}
}

// flood counts the bytes received on c.Size connections during c.Duration, after a warm-up of one second.
func (c call) flood() callResult {
	var bytes atomic.Int64
	var wg sync.WaitGroup
	failed := make(chan error, c.Size)
	begin := time.Now().Add(time.Second)
	for range c.Size {
		wg.Go(func() {
			conn, err := net.DialTimeout("tcp", c.To.String(), requestTimeout)
			if err != nil {
				failed <- err
				return
			}
			defer conn.Close()

			_ = conn.SetDeadline(begin.Add(c.Duration))
			_, err = conn.Write([]byte("flood!"))
			for buf := make([]byte, 65536); err == nil; {
				var n int
				n, err = conn.Read(buf)
				if time.Now().After(begin) {
					bytes.Add(int64(n))
				}
			}
			if !errors.Is(err, os.ErrDeadlineExceeded) {
				failed <- err
			}
		})
	}

	wg.Wait()
	a := callResult{Bytes: int(bytes.Load())}
	if len(failed) > 0 {
		a.Error = (<-failed).Error()
	}
	return a
}

func (c call) ping() callResult {
	conn, err := icmp.ListenPacket("ip4:icmp", "")
	if err != nil {
		return callResult{Error: err.Error()}
	}
	defer conn.Close()

	m := icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: os.Getpid() & 0xffff, Data: make([]byte, c.Size)}}
	data, err := m.Marshal(nil)
	if err != nil {
		return callResult{Error: err.Error()}
	}

	const interval = 500 * time.Millisecond
	tries := max(3, int(c.Timeout/interval))
	if c.Brief {
		tries = 1
	}

	for range tries {
		if _, err = conn.WriteTo(data, &net.IPAddr{IP: c.To.Addr().AsSlice()}); err != nil {
			continue
		}

		_ = conn.SetReadDeadline(time.Now().Add(interval))
		for buf := make([]byte, 65536); ; {
			var n int
			var from net.Addr
			if n, from, err = conn.ReadFrom(buf); err != nil {
				break
			}
			if got, _ := icmp.ParseMessage(1, buf[:n]); got != nil && got.Type == ipv4.ICMPTypeEchoReply &&
				from.String() == c.To.Addr().String() {
				return callResult{Source: "echo"}
			}
		}
	}

	return callResult{Error: err.Error()}
}

// startCaller starts a caller in a pod's network namespace.
func startCaller(t testing.TB, pod, node string, addr netip.Addr) *caller {
	t.Helper()
	pid := 0
	framework.Eventually(t, waitTimeout, "the process of pod "+pod+" runs", func(context.Context) error {
		pid = podPID(pod)
		if pid > 0 {
			return nil
		}
		return errors.New("no such process")
	})

	c := &caller{pod: pod, addr: addr, node: node, pid: pid}
	c.start(t, exec.CommandContext(t.Context(), "nsenter", "-t", strconv.Itoa(pid), "--net", os.Args[0]))
	return c
}

// start runs cmd, which must re-execute the test binary, and waits until the caller is ready.
func (c *caller) start(t testing.TB, cmd *exec.Cmd) {
	t.Helper()
	cmd.Env = append(os.Environ(), roleEnvVar+"=pod")
	cmd.Stderr = os.Stderr
	var err error
	if c.in, err = cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}

	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	c.out = bufio.NewReader(out)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = c.in.Close()
		_ = cmd.Wait()
	})

	if line, err := c.out.ReadString('\n'); err != nil || line != "ready\n" {
		t.Fatalf("caller in %s: %q %v", c.pod, line, err)
	}
}

func (c *caller) send(request call) error { return json.NewEncoder(c.in).Encode(request) }

func (c *caller) result() (callResult, error) {
	var a callResult
	line, err := c.out.ReadString('\n')
	if err != nil {
		return a, fmt.Errorf("caller in pod %s: %w", c.pod, err)
	}
	return a, json.Unmarshal([]byte(line), &a)
}

func (c *caller) call(request call) callResult {
	if err := c.send(request); err != nil {
		return callResult{Error: err.Error()}
	}
	a, err := c.result()
	if err != nil {
		return callResult{Error: errors.Join(err, errors.New(a.Error)).Error()}
	}
	return a
}
