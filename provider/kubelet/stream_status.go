package kubelet

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/moby/spdystream/spdy"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/remotecommand"
)

// statusPrefix makes a client report an error if its connection is cut before the command has ended. A command's
// result is a JSON Status on the error stream of an SPDY connection. Clients, and the API server on behalf of
// WebSocket clients, treat a connection that closes without a Status as a success. So this prefix is sent as soon as
// the error stream exists, and the peer's Status completes the JSON object. If the connection is cut earlier, even by
// the death of this process, the client fails to parse the prefix, and quotes it in its error.
const statusPrefix = `{"message":"the connection to the pod was lost before the command ended",`

// frameHeaderSize is the size of the header of every SPDY frame. In a SYN_REPLY, the stream ID follows it.
const (
	frameHeaderSize = 8
	streamIDSize    = 4
)

// statusConn is a caller's hijacked connection that sends statusPrefix if the peer agrees to a protocol with a Status.
// The first Write must be the peer's response, and precede the first Read.
type statusConn struct {
	net.Conn
	responded   bool
	active      bool
	errorStream atomic.Uint32 // the ID of the error stream; 0 while it is unknown
	frames      frameScanner
	prefixSent  bool

	readMu sync.Mutex
	reader io.Reader // guarded by readMu; nil before the first Read
}

// CloseWrite half-closes the connection.
func (c *statusConn) CloseWrite() error {
	if !closeWrite(c.Conn) {
		return errors.ErrUnsupported
	}
	return nil
}

// Read passes on what the caller sends. Its first frame must open the error stream, as that of client-go does.
func (c *statusConn) Read(p []byte) (int, error) {
	c.readMu.Lock()
	defer c.readMu.Unlock()
	if c.reader == nil {
		var first bytes.Buffer
		if c.active {
			c.errorStream.Store(readErrorStreamID(io.TeeReader(c.Conn, &first)))
		}
		c.reader = io.MultiReader(&first, c.Conn)
	}
	return c.reader.Read(p)
}

// readErrorStreamID reads one frame, and returns the ID of the error stream if the frame opens it, or else 0.
func readErrorStreamID(r io.Reader) uint32 {
	framer, err := spdy.NewFramer(io.Discard, r)
	if err != nil {
		return 0
	}
	frame, _ := framer.ReadFrame() // the peer reports a malformed frame
	if open, ok := frame.(*spdy.SynStreamFrame); ok && open.Headers.Get(corev1.StreamType) == corev1.StreamTypeError {
		return uint32(open.StreamId)
	}
	return 0
}

// Write passes on what the peer sends, with statusPrefix in place of the first byte of its Status.
func (c *statusConn) Write(p []byte) (int, error) {
	if !c.responded {
		c.responded = true
		c.active = agreesToStatus(p)
		return c.Conn.Write(p)
	}
	if !c.active {
		return c.Conn.Write(p)
	}

	out := p
	for rest := p; len(rest) > 0; {
		n, isFirstData, isEnd := c.frames.scan(rest)
		at := len(out) - len(rest)
		rest = rest[n:]
		if id := c.errorStream.Load(); id == 0 || c.frames.streamID() != id {
			continue
		}

		if isFirstData && c.prefixSent && out[at] == '{' {
			out = slices.Concat(out[:at], []byte{' '}, out[at+1:])
			c.prefixSent = false
		} else if isEnd && c.frames.isReply() {
			out = slices.Concat(out[:at+n], dataFrame(c.frames.streamID(), statusPrefix), rest)
			c.prefixSent = true
		}
	}

	if _, err := c.Conn.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}

// agreesToStatus reports whether p is exactly a response that upgrades to SPDY, for a command that ends with a Status.
func agreesToStatus(p []byte) bool {
	response, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(p)), nil)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	protocol := response.Header.Get("X-Stream-Protocol-Version")
	return response.StatusCode == http.StatusSwitchingProtocols && bytes.HasSuffix(p, []byte("\r\n\r\n")) &&
		(protocol == remotecommand.StreamProtocolV4Name || protocol == remotecommand.StreamProtocolV5Name)
}

func dataFrame(stream uint32, data string) []byte {
	return append(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, stream), uint32(len(data))), data...)
}

// frameScanner finds the boundaries of SPDY frames in a byte stream, without buffering their payload.
type frameScanner struct {
	start [frameHeaderSize + streamIDSize]byte // the first bytes of the current frame
	read  int                                  // how many bytes of the current frame were scanned
	ended bool
}

// scan consumes the first n bytes of p, which all belong to either the header or the payload of one frame. It reports
// whether they begin the payload of a data frame, and whether they end the frame.
func (s *frameScanner) scan(p []byte) (n int, isFirstData, isEnd bool) {
	if s.ended {
		*s = frameScanner{}
	}

	n = frameHeaderSize - s.read
	if n <= 0 {
		n = s.size() - s.read
		isFirstData = s.read == frameHeaderSize && s.start[0]&0x80 == 0
	}

	n = min(n, len(p))
	copy(s.start[min(s.read, len(s.start)):], p[:n])
	s.read += n
	s.ended = s.read >= frameHeaderSize && s.read == s.size()
	return n, isFirstData, s.ended
}

func (s *frameScanner) size() int {
	return frameHeaderSize + int(binary.BigEndian.Uint32(s.start[4:])&0xffffff)
}

func (s *frameScanner) isReply() bool {
	return s.start[0]&0x80 != 0 && spdy.ControlFrameType(binary.BigEndian.Uint16(s.start[2:])) == spdy.TypeSynReply
}

// streamID returns the stream of a data frame or of a SYN_REPLY, once enough of it was scanned.
func (s *frameScanner) streamID() uint32 {
	if s.isReply() {
		return binary.BigEndian.Uint32(s.start[frameHeaderSize:])
	}
	return binary.BigEndian.Uint32(s.start[:])
}
