//go:build linux

package probe

import (
	"errors"
	"testing"
	"time"
)

func TestMessage_RoundTrip(t *testing.T) {
	want := message{
		kind: kindRequest, flags: flagUp | flagEverUp, loss: 7, seq: 12345, size: 1420, maxMTU: 8920, mtu: 1420,
		wait: 1350 * time.Millisecond, rtt: 123 * time.Microsecond, nonce: 0xdeadbeefcafe, echo: 42,
	}
	b := make([]byte, want.size-overheadIP6)
	want.encode(b)
	got, err := parse(b, overheadIP6)
	if err != nil || got != want {
		t.Errorf("parse: %+v, %v, want %+v", got, err, want)
	}
}

func TestParse_RejectsInvalidPackets(t *testing.T) {
	good := func() []byte {
		b := make([]byte, 100)
		message{kind: kindRequest, size: 100 + overheadIP6, nonce: 1}.encode(b)
		return b
	}

	with := func(at int, value byte) []byte {
		b := good()
		b[at] = value
		return b
	}

	for name, row := range map[string]struct {
		b    []byte
		want error
	}{
		"a probe":          {good(), nil},
		"empty":            {nil, errShort},
		"truncated":        {good()[:39], errShort},
		"another protocol": {with(0, 'x'), errMagic},
		"a later version":  {with(4, 2), errVersion},
		"no kind":          {with(5, 0), errField},
		"an unknown kind":  {with(5, 4), errField},
		"loss above 100%":  {with(7, 101), errField},
		"wrong size":       {good()[:99], errField},
		"no nonce":         {with(31, 0), errField},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := parse(row.b, overheadIP6); !errors.Is(err, row.want) {
				t.Errorf("error %v, want %v", err, row.want)
			}
		})
	}
}

func FuzzParse(f *testing.F) {
	b := make([]byte, 100)
	message{kind: kindRequest, size: 100 + overheadIP6, nonce: 1}.encode(b)
	f.Add(b)
	f.Add(b[:39])

	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := parse(b, overheadIP6)
		if err != nil {
			return
		}

		encoded := make([]byte, len(b))
		m.encode(encoded)
		if got, err := parse(encoded, overheadIP6); err != nil || got != m {
			t.Errorf("%+v became %+v, %v", m, got, err)
		}
		if a := newReply(m); a.size > len(b)+overheadIP6 {
			t.Errorf("a reply of %d bytes to a request of %d", a.size, len(b)+overheadIP6)
		}
	})
}

// TestAnswersForPods: during an upgrade, an agent of an older release answers only for its node, so its pods must not
// count as unreachable.
func TestAnswersForPods(t *testing.T) {
	current := newReply(message{kind: kindRequest, seq: 1, size: headerSize + overheadIP4, nonce: 1})
	older := current
	older.flags = 0
	if !current.answersForPods() || older.answersForPods() {
		t.Errorf("this release %t, an earlier one %t", current.answersForPods(), older.answersForPods())
	}
}
