//go:build linux

package device

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// The kernel offloads checksums to wireguard-go, which writes a computed checksum of zero as zero. In UDP that means
// "no checksum", and IPv6 drops the datagram. This affects one datagram in 65,536, and every retransmission of it. The
// checksum must be written as 0xffff (RFC 8200, section 8.1).

// Read returns outbound packets, with their UDP checksums fixed.
func (t *countingTUN) Read(bufs [][]byte, sizes []int, offset int) (int, error) {
	n, err := t.Device.Read(bufs, sizes, offset)
	for i := range n {
		fixZeroChecksum(bufs[i][offset : offset+sizes[i]])
	}
	return n, err
}

// fixZeroChecksum rewrites a zero checksum of UDP over IPv6 only if zero is the correct sum: some tunnels omit the
// checksum on purpose.
func fixZeroChecksum(packet []byte) {
	const (
		nextHeader = 6
		addresses  = 8
		udp        = 40
		checksum   = 46
	)
	if len(packet) < checksum+2 || packet[0]>>4 != 6 || packet[nextHeader] != unix.IPPROTO_UDP ||
		binary.BigEndian.Uint16(packet[checksum:]) != 0 {
		return
	}

	sum := uint64(unix.IPPROTO_UDP + len(packet) - udp)
	for i, b := range packet[addresses:] {
		sum += uint64(b) << (8 * (1 - i%2))
	}

	if sum%0xffff == 0 {
		binary.BigEndian.PutUint16(packet[checksum:], 0xffff)
	}
}
