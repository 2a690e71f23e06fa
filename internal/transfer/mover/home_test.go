//go:build linux

package mover

import (
	"context"
	"io"
	"net"
	"os"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func listen(t testing.TB) net.Listener {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	return listener
}

// controller commands the mover at home.
type controller struct {
	t      testing.TB
	client *Client
}

func newController(t testing.TB, address string, keys Keys) controller {
	client, err := NewClient(address, keys)
	must(t, err)
	return controller{t, client}
}

func (c controller) configure(settings Settings) {
	c.t.Helper()
	_, err := c.client.Configure(c.t.Context(), settings)
	must(c.t, err)
}

// await fails at once on a fatal error that the condition does not accept.
func (c controller) await(what string, condition func(*Status) bool) (status *Status) {
	c.t.Helper()
	eventually(c.t, what, func() bool {
		var err error
		status, err = c.client.Status(c.t.Context())
		must(c.t, err)
		met := condition(status)
		if !met && status.Fatal {
			c.t.Fatalf("waiting until %s: %s", what, status.Error)
		}
		return met
	})
	return status
}

func (c controller) finalRound(nonce string) *Status {
	c.t.Helper()
	must(c.t, c.client.StartFinalRound(c.t.Context(), nonce))
	return c.await("the final round is verified", func(s *Status) bool { return s.Current.IsVerified(nonce) })
}

// transfer runs both movers of two volumes over TCP.
type transfer struct {
	controller
	sources, targets                     [2]tree
	home, remote                         Config
	homeKeys, remoteKeys, controllerKeys Keys
	silence                              time.Duration
	remoteAddress                        string
	stopHome, stopRemote                 func()
}

func newTransfer(t *testing.T, homeRole Role) *transfer {
	x := &transfer{
		controller: controller{t: t}, silence: time.Minute,
		sources: [2]tree{newTree(t), newTree(t)}, targets: [2]tree{newTree(t), newTree(t)},
	}
	x.homeKeys, x.remoteKeys, x.controllerKeys = NewKeys()

	x.home = Config{Role: Sender, Volumes: []string{x.sources[0].root, x.sources[1].root}}
	x.remote = Config{Role: Receiver, Volumes: []string{x.targets[0].root, x.targets[1].root}}
	if homeRole == Receiver {
		x.home, x.remote = x.remote, x.home
	}

	x.home.Home = true
	x.sources[0].write("f", noise(1, 2*mib))
	x.sources[1].write("d/f", noise(2, mib))
	return x
}

func (x *transfer) run(config Config, keys Keys) (address string, stop func()) {
	m := newTestMover(x.t, config, keys)
	listener := listen(x.t)
	m.timing.silence = x.silence
	ctx, cancel := context.WithCancel(x.t.Context())
	done := make(chan error)
	go func() { done <- m.run(ctx, listener) }()
	stop = sync.OnceFunc(func() {
		cancel()
		must(x.t, <-done)
		m.close()
	})

	x.t.Cleanup(stop)
	return listener.Addr().String(), stop
}

func (x *transfer) startRemote() { x.remoteAddress, x.stopRemote = x.run(x.remote, x.remoteKeys) }

func (x *transfer) startHome() {
	var address string
	address, x.stopHome = x.run(x.home, x.homeKeys)
	x.controller = newController(x.t, address, x.controllerKeys)
}

func (x *transfer) start(limit int64) {
	x.startRemote()
	x.startHome()
	x.configure(Settings{PeerAddress: x.remoteAddress, BandwidthLimit: limit})
}

func (x *transfer) expectEqual() {
	x.t.Helper()
	expectEqual(x.t, x.sources[0], x.targets[0])
	expectEqual(x.t, x.sources[1], x.targets[1])
}

func hasFinished(s *Status) bool { return len(s.Finished) > 0 }

func TestMovers_RunRoundsUntilTheFinalOne(t *testing.T) {
	inBothDirections(t, func(t *testing.T, role Role) {
		x := newTransfer(t, role)
		x.start(0)
		s := x.await("three rounds have finished", func(s *Status) bool { return len(s.Finished) >= 3 })
		last := s.Finished[len(s.Finished)-1]
		if !s.Connected || !s.Checked || s.SentBytes != 3*mib || s.Error != "" || s.BytesPerSecond <= 0 ||
			last.TotalBytes != 3*mib || last.CopiedBytes != 3*mib || last.SentBytes != 0 || last.SourceDigest != "" {
			t.Errorf("status = %+v", s)
		}
		x.sources[1].write("new", []byte("1"))
		first := x.finalRound("a")
		x.expectEqual()

		// Neither the same nonce nor a new session starts another round.
		x.sources[1].write("late", []byte("2"))
		x.stopRemote()
		x.await("the session has ended", func(s *Status) bool { return !s.Connected })
		x.startRemote()
		x.configure(Settings{PeerAddress: x.remoteAddress})
		x.await("there is a new session", func(s *Status) bool { return s.Connected })
		if again := x.finalRound("a"); again.Current != first.Current || again.Error != "" {
			t.Errorf("status = %+v, want the round %+v", again, first.Current)
		}
		if _, err := os.Stat(x.targets[1].path("late")); err == nil {
			t.Error("the target was written after the final round")
		}

		if second := x.finalRound("b"); second.Current.SourceDigest == first.Current.SourceDigest {
			t.Error("the digest has not changed with the data")
		}
		x.expectEqual()
	})
}

// At one byte per second, a round cannot end while the limit applies.
func TestMovers_LimitTheBandwidthUntilItIsLifted(t *testing.T) {
	for name, lift := range map[string]func(*transfer){
		"by a setting": func(x *transfer) {
			x.configure(Settings{PeerAddress: x.remoteAddress})
			x.await("a round ends", hasFinished)
		},
		"by a final round": func(x *transfer) { x.finalRound("a") },
	} {
		t.Run(name, func(t *testing.T) {
			inBothDirections(t, func(t *testing.T, role Role) {
				x := newTransfer(t, role)
				x.start(1)
				s := x.await("the round has run for a while", func(s *Status) bool {
					return (s.Current.CopiedBytes > 0 && s.Current.Duration > 500*time.Millisecond) || hasFinished(s)
				})
				if s.SentBytes != 0 {
					t.Errorf("sent %d bytes", s.SentBytes)
				}

				lift(x)
				x.expectEqual()
			})
		})
	}
}

// At one byte per second, a round cannot read a block either.
func TestMovers_ReadNothingWhilePausedOrLimited(t *testing.T) {
	for name, settings := range map[string]Settings{"paused": {Paused: true}, "limited": {ReadLimit: 1}} {
		t.Run(name, func(t *testing.T) {
			inBothDirections(t, func(t *testing.T, role Role) {
				x := newTransfer(t, role)
				settings := settings
				x.start(0)
				x.await("a round ends", hasFinished)
				settings.PeerAddress = x.remoteAddress
				x.configure(settings)

				var last Round
				since := time.Now()
				s := x.await("the rounds stand still", func(s *Status) bool {
					if s.Current.Number != last.Number || s.Current.CopiedBytes != last.CopiedBytes {
						last = s.Current
						since = time.Now()
					}
					return time.Since(since) > time.Second
				})
				if settings.Paused && len(s.Finished) > 0 {
					t.Error("a round from before the pause still predicts the final one")
				}

				x.configure(Settings{PeerAddress: x.remoteAddress})
				x.await("another round ends", func(s *Status) bool { return hasFinished(s) && s.Current.Number > last.Number })
				x.configure(settings)
				x.finalRound("a")
				x.expectEqual()
			})
		})
	}
}

func TestMovers_RecoverFromARestart(t *testing.T) {
	inBothDirections(t, func(t *testing.T, role Role) {
		x := newTransfer(t, role)
		x.start(0)
		x.await("a round ends", hasFinished)
		x.stopRemote()
		if s := x.await("there is an error", func(s *Status) bool { return s.Error != "" }); s.Connected || hasFinished(s) {
			t.Errorf("status = %+v", s)
		}
		x.startRemote()
		x.configure(Settings{PeerAddress: x.remoteAddress})
		x.await("a round ends without an error", func(s *Status) bool { return hasFinished(s) && s.Error == "" })

		x.stopHome()
		x.startHome()
		must(t, x.client.StartFinalRound(t.Context(), "a")) // before the address is known
		x.configure(Settings{PeerAddress: x.remoteAddress})
		if s := x.finalRound("a"); s.SentBytes != 0 {
			t.Errorf("sent %d bytes again", s.SentBytes)
		}
		x.expectEqual()
	})
}

// dropping loses everything after its budget, and never closes.
type dropping struct {
	io.Reader
	budget *atomic.Int64
	done   <-chan struct{}
}

func (d dropping) Read(p []byte) (int, error) {
	n, err := d.Reader.Read(p)
	if d.budget.Add(-int64(n)) < 0 {
		<-d.done
	}
	return n, err
}

func TestMovers_RecoverFromADeadTunnelInTheFinalRound(t *testing.T) {
	inBothDirections(t, func(t *testing.T, role Role) {
		x := newTransfer(t, role)
		x.sources[0].write("large", noise(3, 24*mib)) // more than the sockets buffer
		x.startRemote()
		x.silence = 2 * time.Second // only at home: the other end must give up its session for the new one
		x.startHome()

		tunnel := listen(t)
		go func() {
			for bytes := int64(mib); ; bytes = 1 << 40 {
				in, err := tunnel.Accept()
				if err != nil {
					return
				}

				out, err := net.Dial("tcp", x.remoteAddress)
				if err != nil {
					return
				}

				context.AfterFunc(t.Context(), func() {
					cut(in)
					cut(out)
				})
				budget := &atomic.Int64{}
				budget.Store(bytes)
				go func() { _, _ = io.Copy(in, dropping{out, budget, t.Context().Done()}) }()
				go func() { _, _ = io.Copy(out, dropping{in, budget, t.Context().Done()}) }()
			}
		}()

		must(t, x.client.StartFinalRound(t.Context(), "a"))
		x.configure(Settings{PeerAddress: tunnel.Addr().String()})
		if s := x.finalRound("a"); s.Current.Number < 2 || s.Error != "" {
			t.Errorf("status = %+v, want a repeated round", s)
		}
		x.expectEqual()
	})
}

func TestMovers_StopAfterAFatalErrorUntilANewNonce(t *testing.T) {
	inBothDirections(t, func(t *testing.T, role Role) {
		x := newTransfer(t, role)
		x.sources[1].mkdir(strings.Repeat("d/", maxDepth))
		x.start(0)
		x.await("the error is fatal", func(s *Status) bool { return s.Fatal })
		x.sources[1].remove("d/d")

		s := x.await("there is a new session", func(s *Status) bool { return s.Connected })
		if !s.Fatal || s.Checked || s.Current.Number != 1 || !strings.Contains(s.Error, "nested directories") {
			t.Errorf("status = %+v", s)
		}

		x.finalRound("a")
		x.expectEqual()
	})
}

func TestMovers_RefuseEachOtherIfTheyDoNotMatch(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"the same role":  func(c *Config) { c.Role = Sender },
		"a volume fewer": func(c *Config) { c.Volumes = c.Volumes[:1] },
	} {
		t.Run(name, func(t *testing.T) {
			x := newTransfer(t, Sender)
			change(&x.remote)
			x.start(0)
			x.await("they refuse", func(s *Status) bool { return s.Fatal && strings.Contains(s.Error, "do not match") })
		})
	}
}

func TestMovers_AcceptOnlyPinnedKeys(t *testing.T) {
	other, _, _ := NewKeys()
	for name, change := range map[string]func(*transfer){
		"home has another key":     func(x *transfer) { x.remoteKeys[peerKey] = other[peerKey] },
		"the peer has another key": func(x *transfer) { x.remoteKeys[ownKey] = other[ownKey] },
	} {
		t.Run(name, func(t *testing.T) {
			x := newTransfer(t, Sender)
			change(x)
			x.start(0)
			if s := x.await("there is a result", func(s *Status) bool { return s.Error != "" || s.Connected }); s.Connected {
				t.Errorf("status = %+v", s)
			}
		})
	}

	t.Run("the peer's mover cannot command", func(t *testing.T) {
		x := newTransfer(t, Sender)
		x.startHome()
		if _, err := newController(t, x.client.address, x.remoteKeys).client.Status(t.Context()); err == nil {
			t.Error("it got the status")
		}
	})

	t.Run("idle connections do not keep home out", func(t *testing.T) {
		x := newTransfer(t, Sender)
		x.startRemote()
		x.startHome()
		for range 2 * maxHandshakes {
			conn, err := net.Dial("tcp", x.remoteAddress)
			must(t, err)
			defer cut(conn)
		}

		x.configure(Settings{PeerAddress: x.remoteAddress})
		x.finalRound("a")
	})
}

func TestPauseAfter(t *testing.T) {
	for name, row := range map[string]struct {
		seconds []time.Duration
		want    time.Duration
	}{
		"the first round":             {[]time.Duration{60}, 0},
		"rounds get shorter":          {[]time.Duration{60, 20, 19}, 0},
		"a round was no shorter":      {[]time.Duration{60, 20, 20}, 40},
		"an earlier one was":          {[]time.Duration{20, 21, 19}, 38},
		"short rounds pause a little": {[]time.Duration{1, 1}, 5},
	} {
		t.Run(name, func(t *testing.T) {
			var rounds []Round
			for _, s := range row.seconds {
				rounds = append(rounds, Round{Duration: s * time.Second})
			}
			if got := pauseAfter(rounds, 5*time.Second); got != row.want*time.Second {
				t.Errorf("%s: pause = %v, want %v", name, got, row.want*time.Second)
			}
		})
	}
}

func TestThrottle_KeepsTheRate(t *testing.T) {
	var bucket throttle
	begin := time.Unix(1000, 0)
	now := begin
	for range 10 * mib / blockSize {
		for delay := bucket.delay(now, blockSize, mib); delay > 0; delay = bucket.delay(now, 0, mib) {
			now = now.Add(delay)
		}
	}

	if got := now.Sub(begin).Round(time.Millisecond); got != 10*time.Second-throttleStep {
		t.Errorf("10 MiB at 1 MiB/s take %v of virtual time", got)
	}
}

func TestConfig_ArgsAreItsFlags(t *testing.T) {
	want := Config{Role: Receiver, Home: true, Restricted: true, Volumes: []string{"/a,b", "/c"}, KeysDir: "/k", Listen: ":1"}
	var got Config
	flags := pflag.NewFlagSet("mover", pflag.ContinueOnError)
	got.AddFlags(flags)
	must(t, flags.Parse(want.Args()[1:]), got.Validate())
	if !reflect.DeepEqual(got, want) {
		t.Errorf("config = %+v, want %+v", got, want)
	}
}
