//go:build linux

package device

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// The kernel leaves checksums to wireguard-go, which writes one that comes to zero as zero. For UDP that says "none", and IPv6 drops such a
// datagram: one in 65 536, and the same one each time it is sent again. It has to be written as 0xffff (RFC 8200, 8.1).

// Read gives the packets that go into the device.
func (t *countingTUN) Read(bufs [][]byte, sizes []int, offset int) (int, error) {
	n, err := t.Device.Read(bufs, sizes, offset)
	for i := range n {
		mendChecksum(bufs[i][offset : offset+sizes[i]])
	}
	return n, err
}

// mendChecksum changes nothing but a zero that is the right sum of UDP over IPv6: some tunnels send no checksum on purpose.
func mendChecksum(packet []byte) {
	const nextHeader, addresses, udp, checksum = 6, 8, 40, 46
	if len(packet) < checksum+2 || packet[0]>>4 != 6 || packet[nextHeader] != unix.IPPROTO_UDP || binary.BigEndian.Uint16(packet[checksum:]) != 0 {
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
