package kubelet

import (
	"io"
	"net"
	"time"
)

// lingerTimeout is how long one side of a stream may take to read the last of it and to close, when the other has ended.
const lingerTimeout = 10 * time.Second

// callerConn is the connection of a caller that has been taken over. It keeps what either side says last from being lost: clients ping
// while they listen, and a connection that is closed with something unread in it is reset, with all that is still on its way. A container runtime
// that misses the caller's goodbye kills the program. It relies on io.Copy, which leaves the copying to WriteTo and ReadFrom.
type callerConn struct {
	net.Conn
	said chan struct{} // closed when the peer has said everything
}

func newCallerConn(c net.Conn) *callerConn {
	return &callerConn{Conn: c, said: make(chan struct{})}
}

// WriteTo hands what the caller says to the peer, until the caller ends. A peer that no longer listens may still be heard.
func (c *callerConn) WriteTo(peer io.Writer) (int64, error) {
	to := &noting{to: peer}
	n, err := io.Copy(to, struct{ io.Reader }{c.Conn})
	if to.failed {
		<-c.said
	} else if closeWrite(peer) {
		select {
		case <-c.said:
		case <-time.After(lingerTimeout):
		}
	}
	return n, err
}

// closeWrite tells the other side of a connection that nothing more comes, and says whether it could.
func closeWrite(conn io.Writer) bool {
	half, ok := conn.(interface{ CloseWrite() error })
	return ok && half.CloseWrite() == nil
}

// noting tells errors of writing from those of reading.
type noting struct {
	to     io.Writer
	failed bool
}

func (w *noting) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.failed = err != nil
	return n, err
}

// ReadFrom hands what the peer says to the caller, until the peer ends. A caller that no longer listens may still be heard.
func (c *callerConn) ReadFrom(peer io.Reader) (int64, error) {
	defer close(c.said)
	to := &noting{to: c.Conn}
	n, err := io.Copy(to, peer)
	if conn, ok := peer.(net.Conn); ok && to.failed && conn.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.Copy(io.Discard, peer)
	}
	return n, err
}

// Close says that nothing more comes, and waits for the caller to have heard it.
func (c *callerConn) Close() error {
	if closeWrite(c.Conn) {
		_ = c.SetReadDeadline(time.Now().Add(lingerTimeout))
		_, _ = io.Copy(io.Discard, struct{ io.Reader }{c.Conn}) // what comes now is for nobody
	}
	return c.Conn.Close()
}
