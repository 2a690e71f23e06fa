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

// TestKnocked: the node answers for a process that accepts nothing. It refuses for one that has ended, and a dead node is not waited for.
func TestKnocked(t *testing.T) {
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
	at := netip.AddrPortFrom(netip.AddrFrom4(loopback), uint16(bound.(*syscall.SockaddrInet4).Port))
	if opens(at) {
		t.Error("open where nobody listens")
	}
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	if !opens(at) {
		t.Error("not open where a process listens and gets no time to accept")
	}
	began := time.Now()
	open := opens(at) // one connection waits, and the kernel drops what comes after it
	if took := time.Since(began); open || took < knockTime/2 {
		t.Errorf("open %t after %s where nothing answers", open, took)
	}
}

func TestKnocked_IPv6(t *testing.T) {
	listener, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skipf("this machine has no IPv6: %v", err)
	}
	defer listener.Close()
	if !opens(netip.MustParseAddrPort(listener.Addr().String())) {
		t.Error("not open where a process listens")
	}
}

const knockAt = "SPILLWAY_TEST_KNOCK_AT"

// TestKnock_WithoutTimeToRun: a process that is stopped for as long as a knock may take still learns that the other node has answered.
func TestKnock_WithoutTimeToRun(t *testing.T) {
	if at := os.Getenv(knockAt); at != "" {
		knockAgainAndAgain(netip.MustParseAddrPort(at))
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
	child.Env = append(os.Environ(), knockAt+"="+listener.Addr().String())
	in, _ := child.StdinPipe()
	out, _ := child.StdoutPipe()
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	lines.Scan() // it has begun
	for range 10 {
		_ = child.Process.Signal(syscall.SIGSTOP)
		<-time.After(knockTime + time.Millisecond)
		_ = child.Process.Signal(syscall.SIGCONT)
		<-time.After(5 * time.Millisecond)
	}
	_ = in.Close()
	lines.Scan()
	var all, missed int
	if _, err := fmt.Sscan(lines.Text(), &all, &missed); err != nil || all == 0 || missed > 0 {
		t.Errorf("%d of %d knocks missed the answer (%v)", missed, all, err)
	}
	if err := child.Wait(); err != nil {
		t.Error(err)
	}
}

// knockAgainAndAgain knocks until its input ends, and prints how often, and how often in vain.
func knockAgainAndAgain(at netip.AddrPort) {
	const knockers, most = 8, 250 // together fewer than a listener lets wait
	var all, missed atomic.Int64
	var ended atomic.Bool
	var group sync.WaitGroup
	for range knockers {
		group.Go(func() {
			for n := 0; n == 0 || n < most && !ended.Load(); n++ {
				all.Add(1)
				if !opens(at) {
					missed.Add(1)
				}
			}
		})
	}
	fmt.Println("knocking")
	_, _ = io.Copy(io.Discard, os.Stdin)
	ended.Store(true)
	group.Wait()
	fmt.Println(all.Load(), missed.Load())
}
