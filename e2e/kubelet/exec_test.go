//go:build linux

package kubelet

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/remotecommand"
	utilexec "k8s.io/client-go/util/exec"
)

const largeStreamBytes = 64 << 20

func (f *fixture) testExec(t *testing.T) {
	for _, protocol := range protocols() {
		t.Run(protocol, func(t *testing.T) {
			t.Run("outputs and exit code", func(t *testing.T) { f.testExitCodes(t, protocol) })
			t.Run("terminal", func(t *testing.T) { f.testTTY(t, protocol) })
			t.Run("half-close", func(t *testing.T) { f.testHalfClose(t, protocol) })
			t.Run("64 MiB in", func(t *testing.T) { f.testLargeInput(t, protocol) })
			t.Run("64 MiB out", func(t *testing.T) { f.testLargeOutput(t, protocol) })
		})
	}
}

func (f *fixture) testExitCodes(t *testing.T, protocol string) {
	for _, code := range []string{"0", "3", "255"} {
		var errs []string
		for _, e := range f.endpoints() {
			var out, stderr bytes.Buffer
			err := e.run(t.Context(), protocol, "tool", "main", remotecommand.StreamOptions{Stdout: &out, Stderr: &stderr},
				"say", "yes", "no", code)
			if out.String() != "yes\n" || stderr.String() != "no\n" {
				t.Errorf("%s: out %q, err %q", e.name, out.String(), stderr.String())
			}

			var exit utilexec.CodeExitError
			if (err == nil) != (code == "0") || (err != nil && !errors.As(err, &exit)) {
				t.Errorf("%s: exit %s gives %v", e.name, code, err)
			}
			errs = append(errs, errorText(err))
		}

		if errs[0] != errs[1] {
			t.Errorf("home returned %q, the provider %q", errs[0], errs[1])
		}
	}

	var errs []string
	for _, e := range f.endpoints() {
		x, err := e.executor(protocol, missingProgramURL(e))
		if err != nil {
			t.Fatal(err)
		}
		err = x.StreamWithContext(t.Context(), remotecommand.StreamOptions{Stdout: io.Discard, Stderr: io.Discard})
		if err == nil {
			t.Fatalf("%s: exec of a missing program succeeded", e.name)
		}
		errs = append(errs, maskIDs(errorText(err)))
	}

	if errs[0] != errs[1] {
		t.Errorf("for a missing program, home returned\n%s\nthe provider\n%s", errs[0], errs[1])
	}
}

// missingProgramURL returns the exec URL for a program that is not in the image.
func missingProgramURL(e endpoint) *url.URL {
	return e.url("tool", "exec", &corev1.PodExecOptions{Container: "main", Command: []string{"/none"}, Stdout: true, Stderr: true})
}

// maskIDs replaces container and exec IDs, which differ on every run.
func maskIDs(text string) string {
	return regexp.MustCompile(`[0-9a-f]{64}`).ReplaceAllString(text, "ID")
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// testTTY checks that resizes and input reach the TTY, and that the stream ends when the process exits.
func (f *fixture) testTTY(t *testing.T, protocol string) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	in, stdin := io.Pipe()
	defer stdin.Close()

	var out syncBuffer
	resize := make(sizeQueue, 1)
	defer close(resize)

	resize <- remotecommand.TerminalSize{Width: 80, Height: 24}
	done := make(chan error, 1)
	go func() {
		done <- f.home.run(ctx, protocol, "tool", "main",
			remotecommand.StreamOptions{Stdin: in, Stdout: &out, Tty: true, TerminalSizeQueue: resize}, "tty")
	}()
	if err := out.waitFor(ctx, "size 80x24"); err != nil {
		t.Fatal(err)
	}

	resize <- remotecommand.TerminalSize{Width: 132, Height: 50}
	if err := out.waitFor(ctx, "size 132x50"); err != nil {
		t.Fatal(err)
	}

	for _, step := range []struct{ stdin, want string }{{"hello\n", "you said hello"}, {"end\n", "end"}} {
		if _, err := io.WriteString(stdin, step.stdin); err != nil {
			t.Fatal(err)
		}
		if err := out.waitFor(ctx, step.want); err != nil {
			t.Fatal(err)
		}
	}

	if err := waitForResult(done, waitTimeout); err != nil {
		t.Error(err)
	}
}

// testHalfClose checks that EOF on stdin reaches the process, and that output written after it still arrives.
func (f *fixture) testHalfClose(t *testing.T, protocol string) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	want, err := checksum(strings.NewReader("abc"))
	if err != nil {
		t.Fatal(err)
	}

	var out bytes.Buffer
	if err := f.home.run(ctx, protocol, "tool", "main",
		remotecommand.StreamOptions{Stdin: strings.NewReader("abc"), Stdout: &out}, "sum"); err != nil {
		t.Fatal(err)
	}
	if out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

func (f *fixture) testLargeInput(t *testing.T, protocol string) {
	want, err := checksum(io.LimitReader(randomBytes(), largeStreamBytes))
	if err != nil {
		t.Fatal(err)
	}

	var out bytes.Buffer
	in := io.LimitReader(randomBytes(), largeStreamBytes)
	if err := f.home.run(t.Context(), protocol, "tool", "main", remotecommand.StreamOptions{Stdin: in, Stdout: &out}, "sum"); err != nil {
		t.Fatal(err)
	}
	if out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

// testLargeOutput keeps the process running until all output has been read. The two Kubernetes proxies on the path may
// drop data in flight if a stream ends just as its client pings.
func (f *fixture) testLargeOutput(t *testing.T, protocol string) {
	in, out := io.Pipe()
	stdinReader, stdinWriter := io.Pipe()
	errs, stderrWriter := io.Pipe()
	got := make(chan string, 1)
	sent := make(chan string, 1)
	go func() {
		sum, err := checksum(io.LimitReader(in, largeStreamBytes))
		got <- sum + errorText(err)
	}()
	go func() {
		line, err := bufio.NewReader(errs).ReadString('\n')
		sent <- line + errorText(err)
	}()

	done := make(chan error, 1)
	go func() {
		done <- f.home.run(t.Context(), protocol, "tool", "main",
			remotecommand.StreamOptions{Stdin: stdinReader, Stdout: out, Stderr: stderrWriter},
			"bytes", strconv.Itoa(largeStreamBytes), "heard")
		_ = errors.Join(out.Close(), stderrWriter.Close()) // closing a pipe cannot fail
	}()

	sum := <-got
	want := <-sent
	if sum != want {
		t.Errorf("got %q, want %q", sum, want)
	}

	_ = stdinWriter.Close() // lets the process exit
	if err := waitForResult(done, waitTimeout); err != nil {
		t.Error(err)
	}
}
