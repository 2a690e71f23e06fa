//go:build linux

package relay

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

const (
	// maxDatagram exceeds the largest WireGuard datagram on common links, including those with jumbo frames.
	maxDatagram = 16 << 10
	headerSize  = 2
	// streamBuffer holds about four TLS records, to minimize system calls.
	streamBuffer = 64 << 10
)

// errFrameLength means that the other side does not speak the relay protocol.
var errFrameLength = errors.New("invalid frame length")

// writeFrame writes a datagram as one frame.
func writeFrame(w *bufio.Writer, datagram []byte) error {
	var header [headerSize]byte
	binary.BigEndian.PutUint16(header[:], uint16(len(datagram)))
	if _, err := w.Write(header[:]); err != nil {
		return err
	}
	_, err := w.Write(datagram)
	return err
}

// readFrame reads the next datagram into buf, which must hold maxDatagram bytes.
func readFrame(r *bufio.Reader, buf []byte) (int, error) {
	var header [headerSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return 0, err
	}
	n := int(binary.BigEndian.Uint16(header[:]))
	if n == 0 || n > maxDatagram {
		return 0, fmt.Errorf("%w: %d", errFrameLength, n)
	}
	_, err := io.ReadFull(r, buf[:n])
	return n, err
}

// hasBufferedFrame reports whether the next frame can be read from r without blocking.
func hasBufferedFrame(r *bufio.Reader) bool {
	if r.Buffered() < headerSize {
		return false
	}
	header, err := r.Peek(headerSize)
	return err == nil && r.Buffered() >= headerSize+int(binary.BigEndian.Uint16(header))
}
