//go:build linux

package probe

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/internal/runtime/recovery"
	"github.com/spillway-dev/spillway/internal/runtime/recovery/recoverytest"
)

// A step of FuzzMachines is a delay in units of 10 ms, a byte that selects the sent message to reply to (0: none), and
// a header.
const stepSize = 2 + headerSize

func fuzzStep(delay, replyTo byte, m message) []byte {
	step := make([]byte, stepSize)
	step[0] = delay
	step[1] = replyTo
	m.encode(step[2:])
	return step
}

// FuzzMachines: no sequence of messages panics an initiator or a responder, at once or in a later tick, and no reply is
// larger than its request.
func FuzzMachines(f *testing.F) {
	for _, m := range []message{
		{kind: kindReply, maxMTU: 1420, nonce: 9}, {kind: kindReply, maxMTU: 1, nonce: 9}, {kind: kindHello, size: 88, nonce: 9},
		{kind: kindRequest, flags: flagUp, seq: 1, size: 1280, mtu: 1280, wait: time.Second, nonce: 9},
	} {
		for role := range uint8(3) {
			f.Add(slices.Repeat(fuzzStep(10, 1, m), 8), role)
		}
	}

	f.Fuzz(func(t *testing.T, steps []byte, role uint8) {
		a, b := addresses()
		target := Target{Local: a, Remote: b, MaxMTU: 1420}
		sample := Target{Key: Key{Slot: -1}, Local: a, Remote: b, MaxMTU: 1420}
		m := []stateMachine{newInitiator(target, 7, 0), newInitiator(sample, 7, 0), newResponder(target, 7, 0)}[role%3]
		var now time.Duration
		var sent []message
		payload := make([]byte, maxPacket)
		for ; len(steps) >= stepSize; steps = steps[stepSize:] {
			until := now + time.Duration(steps[0])*10*time.Millisecond
			for ; m.next() <= until && now <= until; now += time.Millisecond { // as Prober.tickDue paces a state machine
				now = max(now, m.next())
				sent = m.tick(now, sent)
			}

			now = max(now, until)
			copy(payload, steps[2:stepSize])
			if back := int(steps[1]); back > 0 && back <= len(sent) { // the fuzzer cannot guess what a reply must repeat
				replyTo(payload, sent[len(sent)-back])
			}

			size := int(binary.BigEndian.Uint16(payload[12:]))
			in, err := parse(payload[:min(max(size-overheadIP6, 0), maxPacket)], overheadIP6)
			if err != nil {
				continue
			}

			for _, out := range m.receive(now, in, nil) {
				if out.size > in.size {
					t.Fatalf("a reply of %d bytes to a request of %d", out.size, in.size)
				}
			}

			if s := m.state(); s.LossPercent < 0 || s.LossPercent > 100 || s.MTU <= 0 {
				t.Fatalf("state %+v", s)
			}
		}
	})
}

// replyTo makes a header refer to a message that was sent.
func replyTo(header []byte, sent message) {
	binary.BigEndian.PutUint64(header[32:], sent.nonce)
	if sent.kind == kindRequest {
		binary.BigEndian.PutUint32(header[8:], sent.seq)
		binary.BigEndian.PutUint16(header[12:], uint16(sent.size))
	}
}

// TestSocket_RecoversFromPanic: the socket is still read after a packet's handler panicked.
func TestSocket_RecoversFromPanic(t *testing.T) {
	s, err := openSocket(false, 0)
	if err != nil {
		t.Fatal(err)
	}

	reporter := recovery.New(recoverytest.Expect(t, 2), "probe")
	handled := make(chan struct{}, 2)
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.read(context.Background(), reporter, func([]packet) {
			handled <- struct{}{}
			panic("bug")
		})
	}()
	defer func() {
		s.close()
		<-done
	}()

	conn, err := net.DialUDP("udp4", nil, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: s.conn.LocalAddr().(*net.UDPAddr).Port})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	payload := make([]byte, headerSize)
	message{kind: kindRequest, size: headerSize + overheadIP4, nonce: 1}.encode(payload)
	for n := range 2 {
		if _, err := conn.Write(payload); err != nil {
			t.Fatal(err)
		}
		select {
		case <-handled:
		case <-time.After(time.Minute):
			t.Fatalf("packet %d was not handled", n)
		}
	}
}
