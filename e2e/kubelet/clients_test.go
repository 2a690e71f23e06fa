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

// terminals are left by each end, and one of them may end: of a hundred programs whose client leaves the terminal right away, a provider
// kills one or two itself.
const terminals = 3

// clients: when the client of an exec ends, by Ctrl-C or killed, what it ran goes on or ends exactly as with the provider directly.
func (w *world) clients(t *testing.T) {
	var marks [2][]string // by end: each way a client can go
	for i, e := range w.ends() {
		for _, run := range []struct {
			what  string
			flags []string
			args  []string
		}{
			{"that reads", []string{"-i"}, []string{"copy"}},
			{"that does not", nil, []string{"sleep", "1h"}},
		} {
			for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
				mark := fmt.Sprintf("%s-%s-%s", strings.ReplaceAll(run.what, " ", "-"), signal, e.name)
				args := append(append([]string{"exec", "tool", "-c", "main"}, run.flags...), "--", "/app")
				w.endClient(t, e, append(append(args, run.args...), strings.ReplaceAll(mark, " ", "-")), signal)
				marks[i] = append(marks[i], strings.ReplaceAll(mark, " ", "-"))
			}
		}
		for n := range terminals {
			w.leaveTerminal(t, e, fmt.Sprintf("at-a-terminal-%s-%d", e.name, n))
		}
	}
	// A reader has its end of input. What has a terminal or reads nothing is told by nobody that the client is gone.
	framework.Eventually(t, soon, "what reads has ended", func(ctx context.Context) error {
		running, err := w.away.output(ctx, "ps")
		if err != nil {
			return err
		}
		if strings.Contains(running, "that-reads") {
			return fmt.Errorf("still there: %s", running)
		}
		return nil
	})
	var went [2][]bool
	running, err := w.away.output(t.Context(), "ps")
	if err != nil {
		t.Fatal(err)
	}
	for i := range marks {
		for _, mark := range marks[i] {
			went[i] = append(went[i], strings.Contains(running, mark))
		}
		went[i] = append(went[i], strings.Count(running, "at-a-terminal-"+w.ends()[i].name) >= terminals-1)
	}
	if diff := cmp.Diff(went[1], went[0]); diff != "" {
		t.Errorf("still running (%v, most at a terminal): -provider +home:\n%s\n%s", marks[0], diff, running)
	}
}

// endClient runs kubectl until its last argument is among the container's processes, and ends it.
func (w *world) endClient(t *testing.T, e end, args []string, signal syscall.Signal) {
	t.Helper()
	cmd := w.kubectl(t, e, args...)
	in, typed := io.Pipe() // nobody types, and there is no end
	defer typed.Close()
	cmd.WaitDelay = time.Second
	cmd.Stdin = in
	said := &watched{}
	cmd.Stdout, cmd.Stderr = said, said
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	w.shows(t, args[len(args)-1], func() error {
		select {
		case err := <-done:
			done <- err
			return fmt.Errorf("kubectl %v has ended by itself: %v: %s", args, err, said)
		default:
			return nil
		}
	})
	if err := cmd.Process.Signal(signal); err != nil {
		t.Error(err)
	}
	_ = typed.Close()
	if err := <-done; err == nil {
		t.Errorf("kubectl %v has ended well", args)
	}
}

// leaveTerminal goes away from a program with a terminal, once what is typed there arrives: before, its start would be given up.
func (w *world) leaveTerminal(t *testing.T, e end, mark string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	defer cancel()
	in, typed := io.Pipe()
	defer typed.Close()
	echo, shown := io.Pipe()
	defer echo.Close()
	done := make(chan error, 1)
	go func() {
		err := e.run(ctx, webSocket, "tool", "main", remotecommand.StreamOptions{Stdin: in, Stdout: shown, Tty: true}, "copy", mark)
		_, _ = in.Close(), shown.Close() // nobody is to wait for it
		done <- err
	}()
	w.shows(t, mark, func() error { return nil })
	if _, err := io.WriteString(typed, "here\n"); err != nil {
		t.Errorf("type: %v", err)
	}
	// The terminal's echo and the program's copy: with output still on its way, an API server may drop the client's goodbye.
	if _, err := io.ReadFull(echo, make([]byte, 2*len("here\r\n"))); err != nil {
		t.Errorf("read what was typed: %v", err)
	}
	go func() { _, _ = io.Copy(io.Discard, echo) }()
	cancel()
	_ = ended(done, soon) // by our own doing
}

// shows waits until the container has a process with that in its command line. Its client says when there is nothing to wait for.
func (w *world) shows(t *testing.T, mark string, client func() error) {
	t.Helper()
	framework.Eventually(t, soon, "the program "+mark+" runs", func(ctx context.Context) error {
		running, err := w.away.output(ctx, "ps")
		if err == nil && !strings.Contains(running, mark) {
			err = errors.Join(fmt.Errorf("no %s in %s", mark, running), client())
		}
		return err
	})
}
