//go:build linux

package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"k8s.io/client-go/tools/remotecommand"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// ttySessions is the number of TTY sessions to abandon through each endpoint. One of their processes may exit: even
// without Spillway, the provider kills one or two in a hundred when the client disconnects immediately.
const ttySessions = 3

// testClientExit checks that when an exec client is interrupted or killed, the remote process survives or exits exactly
// as it does with a direct connection to the provider.
func (f *fixture) testClientExit(t *testing.T) {
	var markers [2][]string // per endpoint, one marker for each way in which a client exits
	for i, e := range f.endpoints() {
		for _, run := range []struct {
			name  string
			flags []string
			args  []string
		}{
			{"that reads", []string{"-i"}, []string{"copy"}},
			{"that does not", nil, []string{"sleep", "1h"}},
		} {
			for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
				marker := fmt.Sprintf("%s-%s-%s", strings.ReplaceAll(run.name, " ", "-"), signal, e.name)
				args := append(append([]string{"exec", "tool", "-c", "main"}, run.flags...), "--", "/app")
				f.signalClient(t, e, append(append(args, run.args...), strings.ReplaceAll(marker, " ", "-")), signal)
				markers[i] = append(markers[i], strings.ReplaceAll(marker, " ", "-"))
			}
		}

		for n := range ttySessions {
			f.abandonTTY(t, e, fmt.Sprintf("at-a-terminal-%s-%d", e.name, n))
		}
	}

	// A process that reads stdin gets EOF. One that has a TTY or does not read never learns that the client is gone.
	framework.Eventually(t, waitTimeout, "the processes that read stdin have exited", func(ctx context.Context) error {
		running, err := f.provider.output(ctx, "ps")
		if err != nil {
			return err
		}
		if strings.Contains(running, "that-reads") {
			return fmt.Errorf("still running: %s", running)
		}
		return nil
	})

	var survived [2][]bool
	running, err := f.provider.output(t.Context(), "ps")
	if err != nil {
		t.Fatal(err)
	}

	for i := range markers {
		for _, marker := range markers[i] {
			survived[i] = append(survived[i], strings.Contains(running, marker))
		}
		survived[i] = append(survived[i], strings.Count(running, "at-a-terminal-"+f.endpoints()[i].name) >= ttySessions-1)
	}

	if diff := cmp.Diff(survived[1], survived[0]); diff != "" {
		t.Errorf("still running (%v, most TTY sessions): -provider +home:\n%s\n%s", markers[0], diff, running)
	}
}

// signalClient runs kubectl until its last argument appears in the container's process list, and then sends it signal.
func (f *fixture) signalClient(t *testing.T, e endpoint, args []string, signal syscall.Signal) {
	t.Helper()
	cmd := f.kubectl(t, e, args...)
	in, stdin := io.Pipe() // stdin stays open and empty
	defer stdin.Close()

	cmd.WaitDelay = time.Second
	cmd.Stdin = in
	output := &syncBuffer{}
	cmd.Stdout = output
	cmd.Stderr = output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	f.waitForProcess(t, args[len(args)-1], func() error {
		select {
		case err := <-done:
			done <- err
			return fmt.Errorf("kubectl %v exited early: %v: %s", args, err, output)
		default:
			return nil
		}
	})

	if err := cmd.Process.Signal(signal); err != nil {
		t.Error(err)
	}

	_ = stdin.Close()
	if err := <-done; err == nil {
		t.Errorf("kubectl %v succeeded despite the signal", args)
	}
}

// abandonTTY disconnects from a process that has a TTY. It first waits for input to be echoed, because an earlier
// disconnect would abort the process's start.
func (f *fixture) abandonTTY(t *testing.T, e endpoint, marker string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	in, stdin := io.Pipe()
	defer stdin.Close()

	echo, stdout := io.Pipe()
	defer echo.Close()

	done := make(chan error, 1)
	go func() {
		err := e.run(ctx, webSocketProtocol, "tool", "main",
			remotecommand.StreamOptions{Stdin: in, Stdout: stdout, Tty: true}, "copy", marker)
		// unblock the reader and the writer
		_ = in.Close()
		_ = stdout.Close()
		done <- err
	}()

	f.waitForProcess(t, marker, func() error { return nil })
	if _, err := io.WriteString(stdin, "here\n"); err != nil {
		t.Errorf("write to stdin: %v", err)
	}

	// Read both the TTY's echo and the process's output. While output is in flight, an API server may drop the client's
	// close message.
	if _, err := io.ReadFull(echo, make([]byte, 2*len("here\r\n"))); err != nil {
		t.Errorf("read the echo: %v", err)
	}

	go func() { _, _ = io.Copy(io.Discard, echo) }()
	cancel()
	_ = waitForResult(done, waitTimeout) // canceled above
}

// waitForProcess waits until the container has a process with marker in its command line. clientErr adds the client's
// failure, if any, to the error.
func (f *fixture) waitForProcess(t *testing.T, marker string, clientErr func() error) {
	t.Helper()
	framework.Eventually(t, waitTimeout, "the program "+marker+" runs", func(ctx context.Context) error {
		running, err := f.provider.output(ctx, "ps")
		if err == nil && !strings.Contains(running, marker) {
			err = errors.Join(fmt.Errorf("no %s in %s", marker, running), clientErr())
		}
		return err
	})
}
