//go:build linux

package realnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// Dial opens a TCP connection from inside the node to IP:PORT, such as a pod, a Service or another node. The connection
// closes when the node exits. ErrNotRunning means that the node is unreachable; the caller can try another node of the
// cluster.
func (ns *Nodes) Dial(ctx context.Context, node, address string) (net.Conn, error) {
	return ns.request(ctx, node, nodespec.VerbDial, address)
}

// requestTimeout bounds a control request, but not the lifetime of the connection.
const requestTimeout = 30 * time.Second

// request sends a control request to the node's init process and waits for "ok". The caller must close the connection.
func (ns *Nodes) request(ctx context.Context, node, verb, arg string) (net.Conn, error) {
	pid, err := ns.PID(node)
	if err != nil {
		return nil, err
	}

	var dialer net.Dialer
	// The path through /proc/PID/root fits in a socket address however long the lab's directory is.
	conn, err := dialer.DialContext(ctx, "unix", filepath.Join("/proc", strconv.Itoa(pid), "root", nodespec.ControlSocket))
	if err != nil {
		return nil, fmt.Errorf("reach node %s: %w", node, errors.Join(ErrNotRunning, err))
	}

	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()

	if err := errors.Join(conn.SetDeadline(time.Now().Add(requestTimeout)), roundTrip(conn, verb, arg),
		conn.SetDeadline(time.Time{})); err != nil {
		return nil, errors.Join(fmt.Errorf("%s %s on node %s: %w", verb, arg, node, err), conn.Close())
	}
	return conn, nil
}

// roundTrip writes one line and reads one. It reads byte by byte, because the data after the reply belongs to the
// caller.
func roundTrip(conn net.Conn, verb, arg string) error {
	if _, err := fmt.Fprintln(conn, verb, arg); err != nil {
		return err
	}

	var reply []byte
	for buf := make([]byte, 1); buf[0] != '\n'; {
		if _, err := conn.Read(buf); err != nil {
			return err
		}
		reply = append(reply, buf[0])
	}

	if message := string(reply[:len(reply)-1]); message != "ok" {
		return errors.New(message)
	}
	return nil
}
