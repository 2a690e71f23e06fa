package kubelet

import (
	"io"
	"net"
	"time"
)

// lingerTimeout is how long one side of a stream may take to read the remaining data and close, after the other side
// has finished.
const lingerTimeout = 10 * time.Second

// lingeringConn is a caller's hijacked connection that closes gracefully. Clients send pings while they read, and
// closing a connection with unread data resets it, which discards the data in flight. A container runtime that misses
// the caller's last bytes kills the process. lingeringConn relies on io.Copy delegating to WriteTo and ReadFrom.
type lingeringConn struct {
	net.Conn
	peerDone chan struct{} // closed when the peer has finished sending
}

func newLingeringConn(c net.Conn) *lingeringConn {
	return &lingeringConn{Conn: c, peerDone: make(chan struct{})}
}

// WriteTo copies from the caller to the peer until EOF. If the peer stops reading, its remaining output is still
// delivered.
func (c *lingeringConn) WriteTo(peer io.Writer) (int64, error) {
	dst := &errorTrackingWriter{dst: peer}
	n, err := io.Copy(dst, struct{ io.Reader }{c.Conn})
	if dst.failed {
		<-c.peerDone
	} else if closeWrite(peer) {
		select {
		case <-c.peerDone:
		case <-time.After(lingerTimeout):
		}
	}

	return n, err
}

// closeWrite half-closes a connection, and reports whether it succeeded.
func closeWrite(conn io.Writer) bool {
	closer, ok := conn.(interface{ CloseWrite() error })
	return ok && closer.CloseWrite() == nil
}

// errorTrackingWriter records whether its last write failed, to distinguish write errors from read errors in io.Copy.
type errorTrackingWriter struct {
	dst    io.Writer
	failed bool
}

func (w *errorTrackingWriter) Write(p []byte) (int, error) {
	n, err := w.dst.Write(p)
	w.failed = err != nil
	return n, err
}

// ReadFrom copies from the peer to the caller until EOF. If the caller stops reading, its remaining input is still
// delivered.
func (c *lingeringConn) ReadFrom(peer io.Reader) (int64, error) {
	defer close(c.peerDone)
	dst := &errorTrackingWriter{dst: c.Conn}
	n, err := io.Copy(dst, peer)
	if conn, ok := peer.(net.Conn); ok && dst.failed && conn.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.Copy(io.Discard, peer)
	}
	return n, err
}

// Close half-closes the connection, and waits up to lingerTimeout for the caller to close its side.
func (c *lingeringConn) Close() error {
	if closeWrite(c.Conn) {
		_ = c.SetReadDeadline(time.Now().Add(lingerTimeout))
		_, _ = io.Copy(io.Discard, struct{ io.Reader }{c.Conn})
	}
	return c.Conn.Close()
}
