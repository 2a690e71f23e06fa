//go:build linux

package kubelet

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	numFollows = 200
	numExecs   = 50
	// leakTolerance allows for the goroutines and file descriptors of unrelated watches and renewals.
	leakTolerance = 12
	// maxOpening limits how many streams are being opened at once, because each handshake must finish within 3 s.
	maxOpening = 8
	// unreachableTimeout ends a request to a peer that is cut off. It is below the 45 s for which spillwayd waits for a
	// response, so only its connect timeout can have answered.
	unreachableTimeout = 40 * time.Second
)

// streamSet is a set of open streams.
type streamSet struct {
	count   int
	results chan error // one per stream
	cancel  context.CancelFunc
}

// openStreams opens streams and waits until each has delivered data. They stay open until cancel is called.
func (f *fixture) openStreams(t testing.TB, follows, execs int) *streamSet {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)

	l := &streamSet{count: follows + execs, results: make(chan error, follows+execs), cancel: cancel}
	opened := make(chan struct{}, l.count)
	begin := func(n int) {
		if n < follows {
			go func() { l.results <- f.followOne(ctx, opened) }()
		} else if n < l.count {
			go func() { l.results <- f.execOne(ctx, opened) }()
		}
	}

	for n := range maxOpening {
		begin(n)
	}

	timeout := time.NewTimer(2 * waitTimeout)
	defer timeout.Stop()

	for n := range l.count {
		select {
		case <-opened:
			begin(n + maxOpening)
		case err := <-l.results:
			t.Fatalf("a stream of %d has ended after %d were open: %v", l.count, n, err)
		case <-timeout.C:
			t.Fatalf("only %d of %d streams are open after %s", n, l.count, 2*waitTimeout)
		}
	}

	return l
}

// wait waits until all streams have ended, and ignores their errors.
func (l *streamSet) wait(t testing.TB) {
	t.Helper()
	timeout := time.NewTimer(waitTimeout)
	defer timeout.Stop()
	for n := range l.count {
		select {
		case <-l.results:
		case <-timeout.C:
			t.Fatalf("%d of %d streams have not ended after %s", l.count-n, l.count, waitTimeout)
		}
	}
}

func (f *fixture) followOne(ctx context.Context, opened chan<- struct{}) error {
	lines, err := f.Home.CoreV1().Pods(namespace).
		GetLogs("talker", &corev1.PodLogOptions{Container: "ticks", Follow: true, TailLines: ptr.To(int64(1))}).Stream(ctx)
	if err != nil {
		return err
	}
	defer lines.Close()

	in := bufio.NewScanner(lines)
	for first := true; in.Scan(); first = false {
		if first {
			opened <- struct{}{}
		}
	}
	return errors.Join(in.Err(), io.EOF)
}

// firstWriteNotifier signals on its channel at the first Write, and discards all data.
type firstWriteNotifier struct{ opened chan<- struct{} }

func (n *firstWriteNotifier) Write(p []byte) (int, error) {
	if n.opened != nil {
		n.opened <- struct{}{}
		n.opened = nil
	}
	return len(p), nil
}

func (f *fixture) execOne(ctx context.Context, opened chan<- struct{}) error {
	in, stdin := io.Pipe()
	defer in.Close()
	go func() { _, _ = io.WriteString(stdin, "there\n") }() // returns when the pipe is closed
	err := f.home.run(ctx, webSocketProtocol, "tool", "main",
		remotecommand.StreamOptions{Stdin: in, Stdout: &firstWriteNotifier{opened}, Stderr: io.Discard}, "copy")
	return errors.Join(err, io.EOF)
}

// resourceCounts counts the resources that streams could leak in spillwayd.
type resourceCounts struct{ goroutines, descriptors int }

func (f *fixture) countResources(ctx context.Context) (resourceCounts, error) {
	var l resourceCounts
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+f.Debug[framework.East]+"/debug/pprof/goroutine?debug=1", nil)
	if err != nil {
		return l, err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return l, err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err != nil {
		return l, err
	}
	if _, err := fmt.Sscanf(string(text), "goroutine profile: total %d", &l.goroutines); err != nil {
		return l, fmt.Errorf("%w in %.100q", err, text)
	}

	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", f.consumer().PID()))
	l.descriptors = len(files)
	return l, err
}

// manyStreams opens followed logs and execs at once, and checks that they leak no goroutines or file
// descriptors. It returns spillwayd's anonymous memory in bytes, before and while they are open.
func (f *fixture) manyStreams(t testing.TB, follows, execs int) (idle, busy int64) {
	idle = f.anonymousMemory(t)
	before, err := f.countResources(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	l := f.openStreams(t, follows, execs)
	busy = f.anonymousMemory(t)
	l.cancel()
	l.wait(t)

	framework.Eventually(t, waitTimeout, "the streams' resources are released", func(ctx context.Context) error {
		now, err := f.countResources(ctx)
		if err == nil && (now.goroutines > before.goroutines+leakTolerance || now.descriptors > before.descriptors+leakTolerance) {
			err = fmt.Errorf("goroutines %d, were %d; descriptors %d, were %d", now.goroutines, before.goroutines,
				now.descriptors, before.descriptors)
		}
		return err
	})
	return idle, busy
}

// anonymousMemory returns the heap and stacks that home's spillwayd has in memory, in bytes. It runs in no container,
// so it has no working set.
func (f *fixture) anonymousMemory(t testing.TB) int64 {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", f.consumer().PID()))
	if err != nil {
		t.Fatal(err)
	}

	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kiB int64
	if _, err := fmt.Sscan(rest, &kiB); err != nil {
		t.Fatalf("read the anonymous memory of spillwayd: %v", err)
	}
	return kiB << 10
}

// testKilled checks that streams end when spillwayd is killed, that their commands do not look successful, and that new
// ones work after a restart.
func (f *fixture) testKilled(t *testing.T) {
	l := f.openStreams(t, 25, 25)
	results := make(chan error, 2)
	opened := make(chan struct{}, 2)
	for _, protocol := range []string{webSocketProtocol, spdyProtocol} {
		in, stdin := io.Pipe()
		defer in.Close()

		go func() { _, _ = io.WriteString(stdin, "there\n") }()
		go func() {
			results <- f.home.run(t.Context(), protocol, "tool", "main", remotecommand.StreamOptions{Stdin: in, Stdout: &firstWriteNotifier{opened}}, "copy")
		}()

		select {
		case <-opened:
		case err := <-results:
			t.Fatalf("a command has ended: %v", err)
		}
	}

	home := f.Lab.Cluster(framework.East)
	if err := home.Kill(t.Context(), lab.Spillwayd); err != nil {
		t.Fatal(err)
	}

	l.wait(t)
	for range cap(results) {
		if err := <-results; err == nil || !strings.Contains(err.Error(), "the connection to the pod was lost") {
			t.Errorf("a command that was cut ends with the error %v", err)
		}
	}

	if err := home.Restart(t.Context(), lab.Spillwayd); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "a new stream works", func(ctx context.Context) error {
		out, err := f.home.output(ctx, "say", "again", "", "0")
		if err == nil && out != "again\n" {
			err = fmt.Errorf("got output %q", out)
		}
		return err
	})
	f.openStreams(t, 5, 5).cancel()
}

// testUnreachable checks that while the link to the peer is cut, requests fail with an error that names the peer.
func (f *fixture) testUnreachable(t *testing.T) {
	link := f.Lab.Cluster(framework.West).Link()
	for _, mode := range []lab.CutMode{lab.Refuse, lab.Blackhole} {
		t.Run(string(mode), func(t *testing.T) {
			if err := link.Cut(mode); err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := link.Restore(); err != nil {
					t.Error(err)
				}
				framework.Eventually(t, waitTimeout, "a new stream works", func(ctx context.Context) error {
					_, err := f.home.output(ctx, "true")
					return err
				})
			}()

			for name, request := range map[string]func(context.Context) error{
				"logs": func(ctx context.Context) error {
					text, err := f.home.log(ctx, "talker", &corev1.PodLogOptions{Container: "lines", TailLines: ptr.To(int64(1))})
					return withText(err, text)
				},
				"exec": func(ctx context.Context) error {
					_, err := f.home.output(ctx, "true")
					return err
				},
				"exec by SPDY": func(ctx context.Context) error {
					return f.home.run(ctx, spdyProtocol, "tool", "main", remotecommand.StreamOptions{Stdout: io.Discard}, "true")
				},
			} {
				t.Run(name, func(t *testing.T) {
					ctx, cancel := context.WithTimeout(t.Context(), unreachableTimeout)
					defer cancel()

					switch err := request(ctx); {
					case err == nil:
						t.Error("the request succeeded, want an error")
					case ctx.Err() != nil:
						t.Errorf("no response within %s: %v", unreachableTimeout, err)
					case !strings.Contains(err.Error(), framework.West):
						t.Errorf("the error does not name the peer: %v", err)
					default:
						t.Log(err)
					}
				})
			}
		})
	}
}

func withText(err error, text string) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %s", err, text)
}
