//go:build linux

package gateway

import (
	"errors"
	"net"
	"sync/atomic"
)

const (
	// encryptionVersion is the first byte of every encrypted message that members send. Memberlist does not
	// authenticate that byte, and panics on the missing padding when it is changed to 0. It does so in its own
	// goroutines, so the transport must drop such messages.
	encryptionVersion = 1
	// streamVersionOffset is the offset of the version in a stream, after the message's type and length.
	streamVersionOffset = 5
	// maxBuffered bounds the bytes that all open accepted streams have delivered. Memberlist buffers up to 20 MiB of
	// each stream before it checks the key. The state of 5000 members takes about 1 MiB.
	maxBuffered = 32 << 20
)

var (
	errVersion     = errors.New("message with an unsupported encryption version")
	errBufferLimit = errors.New("too many bytes are being received from the gateway pool")
)

// stream is a TCP connection to a member. It carries one message in each direction.
type stream struct {
	net.Conn
	buffered *atomic.Int64 // shared by the streams of one budget
	read     atomic.Int64  // this stream's part of buffered
}

func (s *stream) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	offset := s.read.Add(int64(n)) - int64(n)
	if s.buffered.Add(int64(n)) > maxBuffered {
		return 0, errBufferLimit
	}
	if at := streamVersionOffset - offset; at >= 0 && at < int64(n) && p[at] != encryptionVersion {
		return 0, errVersion
	}
	return n, err
}

func (s *stream) Close() error {
	s.buffered.Add(-s.read.Swap(0))
	return s.Conn.Close()
}
