//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/e2e/lab"
)

func serveCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "serve",
		Short:  "Own a lab until SIGTERM (started by up)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE:   func(cmd *cobra.Command, _ []string) error { return serve(cmd.Context(), cmd.InOrStdin()) },
	}
}

// messagesFD is the file descriptor of the pipe to `lab up`.
const messagesFD = 3

// startupReporter sends messages to `lab up` until it has reported readiness or an error. It implements io.Writer for
// progress output.
type startupReporter struct {
	mu   sync.Mutex // guards pipe
	pipe *os.File   // nil after the final message or a failed write
}

func (m *startupReporter) send(msg startupMessage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pipe == nil {
		return
	}
	err := json.NewEncoder(m.pipe).Encode(msg)
	if err != nil || msg.Ready || msg.Error != "" {
		_ = m.pipe.Close()
		m.pipe = nil
	}
}

func (m *startupReporter) Write(p []byte) (int, error) {
	m.send(startupMessage{Progress: string(p)})
	return len(p), nil
}

// serve starts the lab, serves its control socket, and tears the lab down when ctx is done.
func serve(ctx context.Context, in io.Reader) error {
	unix.CloseOnExec(messagesFD) // otherwise every process of the lab would keep the pipe open
	m := &startupReporter{pipe: os.NewFile(messagesFD, "messages")}
	var request serveRequest
	if err := json.NewDecoder(in).Decode(&request); err != nil {
		return fmt.Errorf("read serve request (`lab serve` is for `lab up` only): %w", err)
	}

	request.Options.Progress = m
	l, err := lab.Up(ctx, request.Options)
	if err != nil {
		m.send(startupMessage{Error: err.Error()})
		return err
	}

	err = runUntilStopped(ctx, l, m, request)
	err = errors.Join(err, l.Down(context.WithoutCancel(ctx)))
	if err != nil {
		m.send(startupMessage{Error: err.Error()})
	}
	return err
}

func runUntilStopped(ctx context.Context, l *lab.Lab, m *startupReporter, request serveRequest) error {
	if err := redirectOutput(filepath.Join(l.Dir(), "log", "lab.log")); err != nil {
		return err
	}
	if err := startSpillway(ctx, l, request); err != nil {
		return err
	}
	if request.Database {
		if err := l.RealNodes().LoadDatabaseImage(ctx); err != nil {
			return err
		}
	}

	return l.Serve(ctx, func() { m.send(startupMessage{Ready: true}) })
}

// startSpillway starts Spillway, or only loads its image, as the request specifies.
func startSpillway(ctx context.Context, l *lab.Lab, request serveRequest) error {
	inCluster := request.Options.InCluster
	o := lab.SpillwayOptions{Agents: request.Tunnel || inCluster, InCluster: inCluster}
	switch {
	case request.Spillway:
		return l.StartSpillway(ctx, o)
	case inCluster:
		return l.LoadSpillway(ctx, lab.SpillwayOptions{})
	default:
		return nil
	}
}

// redirectOutput sends this process's stdout and stderr, including panics, to a file.
func redirectOutput(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open the lab's log: %w", err)
	}
	defer f.Close()

	for _, fd := range []int{syscall.Stdout, syscall.Stderr} {
		if err := unix.Dup3(int(f.Fd()), fd, 0); err != nil {
			return fmt.Errorf("redirect the lab's output: %w", err)
		}
	}
	return nil
}
