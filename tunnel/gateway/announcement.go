//go:build linux

package gateway

import (
	"encoding/binary"
	"errors"
)

// MaxSlots is the number of slots that an announcement can claim.
const MaxSlots = 8

// announcement is the state that a member publishes about itself. It fits in memberlist's 512 bytes of metadata.
type announcement struct {
	session uint32 // random ID of the process
	version uint32 // incremented on each change within the session
	gateway bool
	leaving bool           // asks other gateways to take over the slots
	claims  map[int]uint64 // slot → epoch
}

const (
	announcementVersion    = 1
	announcementHeaderSize = 11
	claimSize              = 9
)

var errMalformed = errors.New("malformed gateway pool message")

// encode returns the wire format, with sizes in bytes: format version (1), flags (1), session (4), version (4), claim
// count (1), then slot (1) and epoch (8) for each claim.
func (a announcement) encode() []byte {
	b := make([]byte, announcementHeaderSize, announcementHeaderSize+claimSize*len(a.claims))
	b[0] = announcementVersion
	if a.gateway {
		b[1] |= 1
	}
	if a.leaving {
		b[1] |= 2
	}

	binary.BigEndian.PutUint32(b[2:], a.session)
	binary.BigEndian.PutUint32(b[6:], a.version)
	for slot := range MaxSlots {
		if epoch, ok := a.claims[slot]; ok {
			b[10]++
			b = append(b, byte(slot))
			b = binary.BigEndian.AppendUint64(b, epoch)
		}
	}
	return b
}

func decodeAnnouncement(b []byte) (announcement, error) {
	if len(b) < announcementHeaderSize || b[0] != announcementVersion || len(b) != announcementHeaderSize+claimSize*int(b[10]) {
		return announcement{}, errMalformed
	}

	a := announcement{
		session: binary.BigEndian.Uint32(b[2:]), version: binary.BigEndian.Uint32(b[6:]),
		gateway: b[1]&1 != 0, leaving: b[1]&2 != 0, claims: map[int]uint64{},
	}
	for b = b[announcementHeaderSize:]; len(b) > 0; b = b[claimSize:] {
		if b[0] >= MaxSlots {
			return announcement{}, errMalformed
		}
		a.claims[int(b[0])] = binary.BigEndian.Uint64(b[1:])
	}

	return a, nil
}

// encodeHolders returns the wire format, with sizes in bytes: count (1), then epoch (8), name length (1) and name for
// each holder.
func encodeHolders(holders []Holder) []byte {
	b := []byte{byte(len(holders))}
	for _, h := range holders {
		name := h.Node[:min(len(h.Node), 255)]
		b = binary.BigEndian.AppendUint64(b, h.Epoch)
		b = append(b, byte(len(name)))
		b = append(b, name...)
	}
	return b
}

func decodeHolders(b []byte) ([]Holder, error) {
	if len(b) == 0 || b[0] > MaxSlots {
		return nil, errMalformed
	}

	holders := make([]Holder, b[0])
	b = b[1:]
	for n := range holders {
		if len(b) < 9 || len(b) < 9+int(b[8]) {
			return nil, errMalformed
		}
		end := 9 + int(b[8])
		holders[n] = Holder{Epoch: binary.BigEndian.Uint64(b), Node: string(b[9:end])}
		b = b[end:]
	}

	return holders, nil
}

// message is an application message between members, carried as a memberlist user message.
type message struct {
	kind         byte
	from         string // the sender
	target       string // msgPingRequest, msgPingAck: the member to ping
	announcement []byte // msgAnnouncement: the encoded announcement
}

const (
	msgAnnouncement byte = 1 // sent directly to every member, because gossip is slower
	msgPingRequest  byte = 2 // asks the receiver to ping target (an indirect ping)
	msgPingAck      byte = 3 // the sender reached target
	msgHeartbeat    byte = 4 // the sender is alive; chart 0.2 ignores it
)

func (m message) encode() []byte {
	b := []byte{m.kind, byte(len(m.from)), byte(len(m.target))}
	b = append(b, m.from...)
	b = append(b, m.target...)
	return append(b, m.announcement...)
}

func decodeMessage(b []byte) (message, error) {
	if len(b) < 3 || len(b) < 3+int(b[1])+int(b[2]) || b[0] < msgAnnouncement || b[0] > msgHeartbeat {
		return message{}, errMalformed
	}
	fromEnd := 3 + int(b[1])
	targetEnd := 3 + int(b[1]) + int(b[2])
	return message{kind: b[0], from: string(b[3:fromEnd]), target: string(b[fromEnd:targetEnd]),
		announcement: append([]byte(nil), b[targetEnd:]...)}, nil
}
