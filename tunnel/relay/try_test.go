//go:build linux

package relay

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.zx2c4.com/wireguard/tun/tuntest"
)

// sendPackets sends n packets from a to b, 10 ms apart, and returns how many arrive.
func sendPackets(t *testing.T, a, b *testDevice, n int) int {
	t.Helper()
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()

	sent := 0
	got := 0
	for deadline := time.After(timeout); ; {
		select {
		case <-b.tun.Inbound:
			got++
			if sent == n && got >= n {
				deadline = time.After(300 * time.Millisecond) // an earlier packet may have been counted
			}
		case <-ticker.C:
			if sent < n {
				a.tun.Outbound <- tuntest.Ping(b.addr, a.addr)
				sent++
			}
		case <-deadline:
			return got
		}
	}
}

func silentPort(t *testing.T) netip.AddrPort {
	t.Helper()
	return listenUDP(t).LocalAddr().(*net.UDPAddr).AddrPort()
}

func TestTry_BlockedUDPLosesNoPackets(t *testing.T) {
	a := newTestDevice(t, "10.0.0.1")
	b := newTestDevice(t, "10.0.0.2")
	addr, _ := startServer(t, "127.0.0.1:0", b.listenAddr())
	c := startClient(t, addr, a.listenAddr())
	b.addPeer(a, netip.AddrPort{})
	a.addPeer(b, c.LocalAddr())
	a.pingUntilReceived(b)

	done := make(chan error, 1)
	go func() {
		_, err := c.Try(t.Context(), []netip.AddrPort{silentPort(t), netip.MustParseAddrPort("127.0.0.1:9")})
		done <- err
	}()
	if got := sendPackets(t, a, b, 100); got < 100 { // a late packet of pingUntilReceived may add one
		t.Errorf("%d of 100 packets arrived", got)
	}
	if err := <-done; !errors.Is(err, errNoAnswer) {
		t.Errorf("got %v, want errNoAnswer", err)
	}
	if got := sendPackets(t, a, b, 10); got != 10 {
		t.Errorf("%d of 10 packets arrived after the try", got)
	}
}

// startReplies sends packets from b to a, 10 ms apart, until the returned function is called.
func startReplies(b, a *testDevice) (stop func()) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(10 * time.Millisecond)
		defer ticker.Stop()

		for {
			select {
			case <-done:
				return
			case <-a.tun.Inbound:
			case <-ticker.C:
				b.tun.Outbound <- tuntest.Ping(a.addr, b.addr)
			}
		}
	})

	return func() {
		close(done)
		wg.Wait()
	}
}

// TestTry_OpenUDPIsFoundWithoutLoss: until WireGuard is reconfigured, traffic uses the trial's socket. Renew returns to
// the relay.
func TestTry_OpenUDPIsFoundWithoutLoss(t *testing.T) {
	a := newTestDevice(t, "10.0.0.1")
	b := newTestDevice(t, "10.0.0.2")
	addr, stop := startServer(t, "127.0.0.1:0", b.listenAddr())
	c := startClient(t, addr, a.listenAddr())
	b.addPeer(a, netip.AddrPort{})
	a.addPeer(b, c.LocalAddr())
	a.pingUntilReceived(b)
	b.pingUntilReceived(a)

	found := make(chan int, 1)
	go func() {
		i, err := c.Try(t.Context(), []netip.AddrPort{silentPort(t), b.listenAddr()})
		if err != nil {
			t.Error(err)
		}
		found <- i
	}()

	stopReplies := startReplies(b, a)
	if got := sendPackets(t, a, b, 50); got < 50 {
		t.Errorf("%d of 50 packets arrived", got)
	}
	if i := <-found; i != 1 {
		t.Errorf("Try returned address %d, want 1", i)
	}

	stopReplies()
	stop() // the relay is not needed now
	if got := sendPackets(t, a, b, 10); got != 10 {
		t.Errorf("%d of 10 packets arrived over UDP", got)
	}

	_, _ = startServer(t, addr, b.listenAddr())
	c.Renew()
	if c.trial.Load() != nil {
		t.Error("the trial outlived Renew")
	}

	a.pingUntilReceived(b)
	b.pingUntilReceived(a)
}

func TestRenew_Reconnects(t *testing.T) {
	a := newTestDevice(t, "10.0.0.1")
	b := newTestDevice(t, "10.0.0.2")
	addr, _ := startServer(t, "127.0.0.1:0", b.listenAddr())
	c := startClient(t, addr, a.listenAddr())
	b.addPeer(a, netip.AddrPort{})
	a.addPeer(b, c.LocalAddr())
	a.pingUntilReceived(b)

	before := c.connected.Load()
	c.Renew()
	a.pingUntilReceived(b)
	if after := c.connected.Load(); after == before {
		t.Error("the connection was not replaced")
	}
}

func TestClient_CloseCancelsTry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := Dial(Options{Server: "127.0.0.1:9", WireGuard: silentPort(t)})
		if err != nil {
			t.Fatal(err)
		}

		done := make(chan error, 1)
		go func() {
			_, err := c.Try(t.Context(), []netip.AddrPort{silentPort(t)})
			done <- err
		}()
		_ = c.Close()
		_ = c.Close()

		began := time.Now()
		if err := <-done; !errors.Is(err, errNoAnswer) {
			t.Error(err)
		}
		if waited := time.Since(began); waited != 0 {
			t.Errorf("Try kept running for %s", waited)
		}
	})
}

// FuzzReadFrame: no stream makes readFrame overflow its buffer, or hasBufferedFrame report an incomplete frame.
func FuzzReadFrame(f *testing.F) {
	f.Add([]byte{0, 1, 7, 0, 2, 7, 7}, uint8(3))
	f.Add([]byte{0, 0}, uint8(1))
	f.Add([]byte{0xff, 0xff, 1, 2, 3}, uint8(2))
	f.Fuzz(func(t *testing.T, stream []byte, chunk uint8) {
		source := bytes.NewReader(stream)
		r := bufio.NewReaderSize(&chunkedReader{source, int(chunk) + 1}, streamBuffer)
		buf := make([]byte, maxDatagram)
		var rewritten bytes.Buffer

		w := bufio.NewWriter(&rewritten)
		for {
			waiting := hasBufferedFrame(r)
			left := source.Len()
			n, err := readFrame(r, buf)
			if waiting && source.Len() != left {
				t.Fatal("hasBufferedFrame was true, but readFrame read from the stream")
			}
			if err != nil {
				break
			}
			if n <= 0 || n > maxDatagram {
				t.Fatalf("frame of %d bytes", n)
			}

			if err := writeFrame(w, buf[:n]); err != nil {
				t.Fatal(err)
			}
		}

		_ = w.Flush()
		if !bytes.HasPrefix(stream, rewritten.Bytes()) {
			t.Fatalf("read % x out of % x", rewritten.Bytes(), stream)
		}
	})
}

// chunkedReader returns at most n bytes per Read.
type chunkedReader struct {
	r io.Reader
	n int
}

func (c *chunkedReader) Read(p []byte) (int, error) { return c.r.Read(p[:min(c.n, len(p))]) }
