// Package netbench measures the network between two processes: TCP throughput in both directions, and TCP and UDP
// round-trip times.
//
//	server, err := netbench.Listen(ctx, ":5201")       // server
//	go server.Serve(ctx)
//	result, err := netbench.Run(ctx, netbench.Options{  // client
//		Target: server.Addr(), Duration: 5 * time.Second, Count: 1000,
//	})
//
// The protocol uses the same port number for TCP and UDP. A TCP connection starts with a header: eight bytes of magic,
// one byte for the mode, and four bytes for the duration in milliseconds. Datagrams also start with the magic and are
// echoed unchanged, so a forged source address gains no amplification.
package netbench

import (
	"encoding/binary"
	"errors"
	"io"
	"time"
)

// DefaultPort is the default TCP and UDP port of a server.
const DefaultPort = 5201

const (
	magic       = "swbench1"
	headerSize  = len(magic) + 1 + 4
	messageSize = 64 // bytes per round trip; as small as a typical request

	maxDuration = 5 * time.Minute // limits how long a server sends
)

// Modes of a connection, from the client's point of view.
const (
	modeUp   byte = 'u' // the client sends, and the server replies with the number of bytes received
	modeDown byte = 'd' // the server sends for the duration
	modeEcho byte = 'e' // the server echoes messages of messageSize
)

var errBadMagic = errors.New("not a netbench client")

func writeHeader(w io.Writer, mode byte, d time.Duration) error {
	header := append([]byte(magic), mode)
	header = binary.BigEndian.AppendUint32(header, uint32(d.Milliseconds()))
	_, err := w.Write(header)
	return err
}

func readHeader(r io.Reader) (mode byte, d time.Duration, err error) {
	header := make([]byte, headerSize)
	if _, err := io.ReadFull(r, header); err != nil {
		return 0, 0, err
	}
	if string(header[:len(magic)]) != magic {
		return 0, 0, errBadMagic
	}
	d = time.Duration(binary.BigEndian.Uint32(header[len(magic)+1:])) * time.Millisecond
	return header[len(magic)], min(d, maxDuration), nil
}
