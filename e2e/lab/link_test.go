//go:build linux

package lab

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// newEchoLink returns a Link in front of an echo server.
func echo(t *testing.T) *Link {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })

	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()

	l, err := newLink(context.Background(), "127.0.0.1", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.close)
	return l
}

func dial(t *testing.T, l *Link) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", l.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// roundTripTimeout bounds a round trip that is expected to succeed.
const roundTripTimeout = time.Minute

// roundTrip sends one byte and waits for its echo.
func roundTrip(c net.Conn, timeout time.Duration) (time.Duration, error) {
	begun := time.Now()
	_ = c.SetDeadline(begun.Add(timeout))
	if _, err := c.Write([]byte("x")); err != nil {
		return 0, err
	}
	_, err := io.ReadFull(c, make([]byte, 1))
	return time.Since(begun), err
}

func TestLink_Slow(t *testing.T) {
	l := echo(t)
	c := dial(t, l)
	if _, err := roundTrip(c, roundTripTimeout); err != nil {
		t.Errorf("fast: %v", err)
	}
	if err := l.Slow(100 * time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if took, err := roundTrip(c, roundTripTimeout); err != nil || took < 100*time.Millisecond {
		t.Errorf("an open connection on a slow link: %s, %v", took, err)
	}
	if took, err := roundTrip(dial(t, l), roundTripTimeout); err != nil || took < 200*time.Millisecond {
		t.Errorf("a new connection on a slow link, first trip: %s, %v", took, err)
	}

	if err := errors.Join(l.Slow(time.Hour), l.Restore()); err != nil { // a remaining delay would exceed the timeout
		t.Fatal(err)
	}
	if _, err := roundTrip(c, roundTripTimeout); err != nil {
		t.Errorf("restored: %v", err)
	}
	if err := l.Slow(-1); err == nil {
		t.Error("a negative round trip time was accepted")
	}
}

// TestLink_SlowDoesNotLimitBandwidth checks that delay does not limit bandwidth. Delaying the 512 chunks sequentially
// would take over two minutes.
func TestLink_SlowDoesNotLimitBandwidth(t *testing.T) {
	l := echo(t)
	if err := l.Slow(500 * time.Millisecond); err != nil {
		t.Fatal(err)
	}

	c := dial(t, l)
	sent := bytes.Repeat([]byte("0123456789abcdef"), 2<<20) // 32 MiB
	_ = c.SetDeadline(time.Now().Add(roundTripTimeout))
	go func() {
		_, _ = c.Write(sent)
		_ = c.(*net.TCPConn).CloseWrite()
	}()

	got, err := io.ReadAll(c)
	if err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("got %d of %d bytes, equal %v: %v", len(got), len(sent), bytes.Equal(got, sent), err)
	}
}

func TestLink_Refuse(t *testing.T) {
	l := echo(t)
	c := dial(t, l)
	if _, err := roundTrip(c, roundTripTimeout); err != nil {
		t.Fatal(err)
	}
	if err := l.Cut(Refuse); err != nil {
		t.Fatal(err)
	}
	if _, err := roundTrip(c, roundTripTimeout); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("open connection: %v, want it closed", err)
	}
	if _, err := net.Dial("tcp", l.Addr()); err == nil {
		t.Error("a new connection was accepted")
	}

	if got := l.State().Cut; got != Refuse {
		t.Errorf("state: %q", got)
	}
	if err := l.Restore(); err != nil {
		t.Fatal(err)
	}
	if _, err := roundTrip(dial(t, l), roundTripTimeout); err != nil {
		t.Errorf("restored: %v", err)
	}
}

func TestLink_Blackhole(t *testing.T) {
	l := echo(t)
	c := dial(t, l)
	if _, err := roundTrip(c, roundTripTimeout); err != nil {
		t.Fatal(err)
	}
	if err := l.Cut(Blackhole); err != nil {
		t.Fatal(err)
	}

	for name, conn := range map[string]net.Conn{"open": c, "new": dial(t, l)} {
		t.Run(name, func(t *testing.T) {
			if _, err := roundTrip(conn, 100*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("%s connection: %v, want no data", name, err)
			}
		})
	}

	if err := l.Restore(); err != nil {
		t.Fatal(err)
	}

	_ = c.SetDeadline(time.Now().Add(roundTripTimeout))
	if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
		t.Errorf("data sent during the blackhole: %v, want it delivered after Restore", err)
	}
	if err := l.Cut("half"); err == nil {
		t.Error("an unknown cut mode was accepted")
	}
}

// TestLink_CutChanges switches from Blackhole to Refuse and back.
func TestLink_CutChanges(t *testing.T) {
	l := echo(t)
	for _, mode := range []CutMode{Blackhole, Refuse, Refuse, Blackhole, Blackhole} {
		if err := l.Cut(mode); err != nil {
			t.Fatal(err)
		}
	}

	c := dial(t, l)
	if err := l.Restore(); err != nil {
		t.Fatal(err)
	}
	if _, err := roundTrip(c, roundTripTimeout); err != nil {
		t.Error(err)
	}
}
