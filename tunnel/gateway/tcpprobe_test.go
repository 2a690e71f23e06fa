//go:build linux

package gateway

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// TestCanConnect: the kernel accepts a connection for a stalled process and refuses it for one that exited. A probe of
// a dead node times out.
func TestCanConnect(t *testing.T) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)

	loopback := [4]byte{127, 0, 0, 1}
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: loopback}); err != nil {
		t.Fatal(err)
	}

	bound, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}

	addr := netip.AddrPortFrom(netip.AddrFrom4(loopback), uint16(bound.(*syscall.SockaddrInet4).Port))
	if canConnect(addr) {
		t.Error("connected to a closed port")
	}
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	if !canConnect(addr) {
		t.Error("cannot connect to a listener that does not call accept")
	}

	began := time.Now()
	open := canConnect(addr) // the backlog is full, so the kernel drops the SYN
	if took := time.Since(began); open || took < tcpProbeTimeout/2 {
		t.Errorf("connected=%t after %s, want a timeout", open, took)
	}
}

func TestCanConnect_IPv6(t *testing.T) {
	listener, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skipf("this machine has no IPv6: %v", err)
	}
	defer listener.Close()
	if !canConnect(netip.MustParseAddrPort(listener.Addr().String())) {
		t.Error("cannot connect to a listener")
	}
}

const probeAddrEnv = "SPILLWAY_TEST_KNOCK_AT"

// TestCanConnect_StalledCaller: a probe succeeds even if the probing process is stopped for the whole timeout.
func TestCanConnect_StalledCaller(t *testing.T) {
	if addr := os.Getenv(probeAddrEnv); addr != "" {
		probeUntilEOF(netip.MustParseAddrPort(addr))
		return
	}

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			_ = conn.Close()
		}
	}()

	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), probeAddrEnv+"="+listener.Addr().String())
	in, _ := child.StdinPipe()
	out, _ := child.StdoutPipe()
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}

	lines := bufio.NewScanner(out)
	lines.Scan() // wait for the child to start
	for range 10 {
		_ = child.Process.Signal(syscall.SIGSTOP)
		<-time.After(tcpProbeTimeout + time.Millisecond)
		_ = child.Process.Signal(syscall.SIGCONT)
		<-time.After(5 * time.Millisecond)
	}

	_ = in.Close()
	lines.Scan()
	var all, missed int
	if _, err := fmt.Sscan(lines.Text(), &all, &missed); err != nil || all == 0 || missed > 0 {
		t.Errorf("%d of %d probes failed (%v)", missed, all, err)
	}
	if err := child.Wait(); err != nil {
		t.Error(err)
	}
}

// probeUntilEOF sends TCP probes until stdin is closed, then prints the number of probes and failures.
func probeUntilEOF(addr netip.AddrPort) {
	// the product is below the listen backlog
	const (
		workers   = 8
		maxProbes = 250
	)
	var all, missed atomic.Int64
	var done atomic.Bool
	var group sync.WaitGroup
	for range workers {
		group.Go(func() {
			for n := 0; n == 0 || (n < maxProbes && !done.Load()); n++ {
				all.Add(1)
				if !canConnect(addr) {
					missed.Add(1)
				}
			}
		})
	}

	fmt.Println("probing")
	_, _ = io.Copy(io.Discard, os.Stdin)
	done.Store(true)
	group.Wait()
	fmt.Println(all.Load(), missed.Load())
}
