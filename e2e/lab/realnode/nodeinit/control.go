//go:build linux

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// request is a command from the control socket. The supervisor sends exactly one result.
type request struct {
	verb, component string
	result          chan error
}

// serveControl listens on the control socket and forwards kill and restart requests to the supervisor.
func serveControl(requests chan<- request) error {
	if err := os.Remove(nodespec.ControlSocket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove old control socket: %w", err)
	}

	l, err := net.Listen("unix", nodespec.ControlSocket)
	if err != nil {
		return fmt.Errorf("open control socket: %w", err)
	}

	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go handleControlConn(conn, requests)
		}
	}()
	return nil
}

func handleControlConn(conn net.Conn, requests chan<- request) {
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		return
	}

	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return
	}

	verb, name, _ := strings.Cut(strings.TrimSpace(line), " ")
	if verb == nodespec.VerbDial {
		dial(conn, name)
		return
	}
	if verb != nodespec.VerbKill && verb != nodespec.VerbRestart {
		fmt.Fprintf(conn, "unknown verb %q\n", verb)
		return
	}

	r := request{verb: verb, component: name, result: make(chan error, 1)}
	requests <- r
	if err := <-r.result; err != nil {
		fmt.Fprintln(conn, err)
		return
	}
	fmt.Fprintln(conn, "ok")
}
