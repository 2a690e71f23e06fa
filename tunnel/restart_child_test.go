//go:build linux && privileged

package tunnel

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"
)

const idlePort = 7100

// idleConns are the TCP connections of a pod that carry data only on request. They have no keepalives.
type idleConns struct {
	accepted       chan net.Conn
	server, client []net.Conn
}

func listenIdle() (*idleConns, error) {
	addr := net.TCPAddr{Port: idlePort}
	l, err := net.ListenTCP("tcp", &addr)
	if err != nil {
		return nil, err
	}

	c := &idleConns{accepted: make(chan net.Conn, 64)}
	go func() {
		for {
			conn, err := l.AcceptTCP()
			if err != nil {
				return
			}
			_ = conn.SetKeepAlive(false)
			c.accepted <- conn
			_ = sendByte(conn)
		}
	}()
	return c, nil
}

// do runs one step. "push", "close" and "confirm" are the server's, "dial", "closed" and "reply" the client's.
func (c *idleConns) do(step string, to netip.AddrPort) error {
	switch step {
	case "dial":
		conn, err := (&net.Dialer{Timeout: time.Minute, KeepAlive: -1}).Dial("tcp", to.String())
		if err != nil {
			return err
		}
		c.client = append(c.client, conn)
		return receiveByte(conn)
	case "push":
		for len(c.accepted) > 0 {
			c.server = append(c.server, <-c.accepted)
		}
		return forEachConn(c.server, sendByte)
	case "close":
		for len(c.accepted) > 0 {
			c.server = append(c.server, <-c.accepted)
		}
		return forEachConn(c.server, net.Conn.Close)
	case "closed":
		return forEachConn(c.client, func(conn net.Conn) error {
			if err := receiveByte(conn); !errors.Is(err, io.EOF) {
				return fmt.Errorf("got %v, want the end of the connection", err)
			}
			return nil
		})
	case "reply":
		return errors.Join(forEachConn(c.client, receiveByte), forEachConn(c.client, sendByte))
	case "confirm":
		return forEachConn(c.server, receiveByte)
	}

	return fmt.Errorf("unknown step %q", step)
}

func forEachConn(conns []net.Conn, do func(net.Conn) error) error {
	for _, conn := range conns {
		if err := do(conn); err != nil {
			return err
		}
	}
	return nil
}

func sendByte(conn net.Conn) error {
	_, err := conn.Write([]byte{0})
	return err
}

func receiveByte(conn net.Conn) error {
	_ = conn.SetReadDeadline(time.Now().Add(3 * callTimeout))
	_, err := io.ReadFull(conn, make([]byte, 1))
	return err
}
