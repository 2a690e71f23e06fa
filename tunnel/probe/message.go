//go:build linux

package probe

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// kind is the type of a message.
type kind uint8

const (
	kindRequest kind = 1 // sent by the initiator; the reply has the same size
	kindReply   kind = 2
	kindHello   kind = 3 // sent by a responder that gets no requests, so that the tunnel establishes a path
)

// flags carry the sender's view of the path.
type flags uint8

const (
	flagUp flags = 1 << iota
	flagEverUp
	flagLargeLost
	flagUndecided      // the initiator just started and has no result yet
	flagAnswersForPods // the agent also answers for the pods on its node; older releases do not
)

// message is the header of a probe packet. The sender pads the packet to size.
type message struct {
	kind   kind
	flags  flags
	loss   uint8  // percent
	seq    uint32 // sequence number of the request
	size   int    // size of the whole packet, including IP and UDP headers
	maxMTU int    // MTU of the sender's device; 0 if unspecified
	mtu    int    // largest confirmed packet size
	wait   time.Duration
	rtt    time.Duration
	// nonce identifies the sender's session. echo is the receiver's nonce, or 0 if the sender does not know it yet. An
	// off-path attacker cannot guess it, and so cannot forge a trusted message.
	nonce, echo uint64
}

const (
	magic       = 0x53775062 // "SwPb"
	version     = 1
	headerSize  = 40
	overheadIP4 = 20 + 8
	overheadIP6 = 40 + 8
)

var (
	errShort   = errors.New("packet is shorter than a probe header")
	errMagic   = errors.New("packet is not a probe")
	errVersion = errors.New("unknown probe version")
	errField   = errors.New("probe has an invalid field")
)

// encode writes m into the first headerSize bytes of b:
//
//	 0 magic (4) version (1) kind (1) flags (1) loss (1)
//	 8 seq (4) size (2) max (2)
//	16 mtu (2) wait, ms (2) rtt, µs (4)
//	24 nonce (8) echo (8)
func (m message) encode(b []byte) {
	binary.BigEndian.PutUint32(b, magic)
	b[4] = version
	b[5] = byte(m.kind)
	b[6] = byte(m.flags)
	b[7] = m.loss
	binary.BigEndian.PutUint32(b[8:], m.seq)
	binary.BigEndian.PutUint16(b[12:], uint16(m.size))
	binary.BigEndian.PutUint16(b[14:], uint16(min(m.maxMTU, 0xffff)))
	binary.BigEndian.PutUint16(b[16:], uint16(min(m.mtu, 0xffff)))
	binary.BigEndian.PutUint16(b[18:], uint16(min(m.wait.Milliseconds(), 0xffff)))
	binary.BigEndian.PutUint32(b[20:], uint32(min(m.rtt.Microseconds(), 0xffffffff)))
	binary.BigEndian.PutUint64(b[24:], m.nonce)
	binary.BigEndian.PutUint64(b[32:], m.echo)
}

// parse decodes the payload of a UDP packet whose IP and UDP headers take overhead bytes. It rejects invalid headers.
func parse(b []byte, overhead int) (message, error) {
	if len(b) < headerSize {
		return message{}, errShort
	}
	if binary.BigEndian.Uint32(b) != magic {
		return message{}, errMagic
	}
	if b[4] != version {
		return message{}, fmt.Errorf("%w: %d", errVersion, b[4])
	}

	m := message{
		kind:   kind(b[5]),
		flags:  flags(b[6]),
		loss:   b[7],
		seq:    binary.BigEndian.Uint32(b[8:]),
		size:   int(binary.BigEndian.Uint16(b[12:])),
		maxMTU: int(binary.BigEndian.Uint16(b[14:])),
		mtu:    int(binary.BigEndian.Uint16(b[16:])),
		wait:   time.Duration(binary.BigEndian.Uint16(b[18:])) * time.Millisecond,
		rtt:    time.Duration(binary.BigEndian.Uint32(b[20:])) * time.Microsecond,
		nonce:  binary.BigEndian.Uint64(b[24:]),
		echo:   binary.BigEndian.Uint64(b[32:]),
	}

	unknownKind := m.kind < kindRequest || m.kind > kindHello
	lacksNonce := m.nonce == 0 && m.kind != kindReply
	if unknownKind || lacksNonce || m.loss > 100 || m.size != len(b)+overhead {
		return message{}, errField
	}
	return m, nil
}

// newReply returns a reply to req that carries no state. It has the size of the request, to prevent amplification.
func newReply(req message) message {
	return message{kind: kindReply, flags: flagAnswersForPods, seq: req.seq, size: req.size, echo: req.nonce}
}

func (m message) answersForPods() bool { return m.kind == kindReply && m.flags&flagAnswersForPods != 0 }
