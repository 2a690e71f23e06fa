//go:build linux

package device

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"

	"golang.zx2c4.com/wireguard/tun"
)

// fakeTUN returns the same packet from every Read.
type fakeTUN struct {
	tun.Device
	packet []byte
}

func (d fakeTUN) Read(bufs [][]byte, sizes []int, offset int) (int, error) {
	sizes[0] = copy(bufs[0][offset:], d.packet)
	return 1, nil
}

// TestRead_ZeroChecksum uses a datagram whose checksum computes to zero for port 41966.
func TestRead_ZeroChecksum(t *testing.T) {
	datagram := func(protocol byte, port, checksum uint16) []byte {
		const text = "fd10:a002:1::9\nxxxxxxxxxx"
		out := slices.Concat([]byte{0x60, 0, 0, 0, 0, 8 + byte(len(text)), protocol, 64},
			netip.MustParseAddr("fd10:a200::9").AsSlice(), netip.MustParseAddr("fd10:a002:1::9").AsSlice())
		for _, word := range []uint16{7000, port, 8 + uint16(len(text)), checksum} {
			out = binary.BigEndian.AppendUint16(out, word)
		}
		return append(out, text...)
	}

	for name, row := range map[string]struct{ packet, want []byte }{
		"computes to zero":  {datagram(17, 41966, 0), datagram(17, 41966, 0xffff)},
		"checksum omitted":  {datagram(17, 41965, 0), datagram(17, 41965, 0)},
		"non-zero checksum": {datagram(17, 41965, 1), datagram(17, 41965, 1)},
		"not UDP":           {datagram(6, 41966, 0), datagram(6, 41966, 0)},
		"truncated":         {datagram(17, 41966, 0)[:47], datagram(17, 41966, 0)[:47]},
	} {
		t.Run(name, func(t *testing.T) {
			const offset = 16
			bufs := [][]byte{make([]byte, 200)}
			sizes := []int{0}
			if _, err := (&countingTUN{Device: fakeTUN{packet: row.packet}}).Read(bufs, sizes, offset); err != nil {
				t.Fatal(err)
			}
			if got := bufs[0][offset : offset+sizes[0]]; !bytes.Equal(got, row.want) {
				t.Errorf("%s: got %x, want %x", name, got, row.want)
			}
		})
	}
}
