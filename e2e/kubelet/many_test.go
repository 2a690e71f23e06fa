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
	follows, execs = 200, 50
	// slack is for what watches and renewals have open by chance.
	slack = 12
	// atOnce is how many streams are on their way to be open at the same time: a handshake of each has to be done in 3 s.
	atOnce = 8
	// unreachableTimeout ends a request to a peer that is cut off. It is below the 45 s for which spillwayd waits for a response, so only
	// its connect timeout can have answered.
	unreachableTimeout = 40 * time.Second
)

// load is streams that are all open.
type load struct {
	count  int
	ends   chan error // one per stream
	cancel context.CancelFunc
}

// open starts streams and waits until each has brought something. They go on until cancel.
func (w *world) open(t testing.TB, follows, execs int) *load {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	l := &load{count: follows + execs, ends: make(chan error, follows+execs), cancel: cancel}
	alive := make(chan struct{}, l.count)
	begin := func(n int) {
		if n < follows {
			go func() { l.ends <- w.followOne(ctx, alive) }()
		} else if n < l.count {
			go func() { l.ends <- w.execOne(ctx, alive) }()
		}
	}
	for n := range atOnce {
		begin(n)
	}
	late := time.NewTimer(2 * soon)
	defer late.Stop()
	for n := range l.count {
		select {
		case <-alive:
			begin(n + atOnce)
		case err := <-l.ends:
			t.Fatalf("a stream of %d has ended after %d were open: %v", l.count, n, err)
		case <-late.C:
			t.Fatalf("only %d of %d streams are open after %s", n, l.count, 2*soon)
		}
	}
	return l
}

// wait until all streams have ended, whatever they say.
func (l *load) wait(t testing.TB) {
	t.Helper()
	late := time.NewTimer(soon)
	defer late.Stop()
	for n := range l.count {
		select {
		case <-l.ends:
		case <-late.C:
			t.Fatalf("%d of %d streams have not ended after %s", l.count-n, l.count, soon)
		}
	}
}

func (w *world) followOne(ctx context.Context, alive chan<- struct{}) error {
	lines, err := w.Home.CoreV1().Pods(namespace).
		GetLogs("talker", &corev1.PodLogOptions{Container: "ticks", Follow: true, TailLines: ptr.To(int64(1))}).Stream(ctx)
	if err != nil {
		return err
	}
	defer lines.Close()
	in := bufio.NewScanner(lines)
	for first := true; in.Scan(); first = false {
		if first {
			alive <- struct{}{}
		}
	}
	return errors.Join(in.Err(), io.EOF)
}

// first tells of the first bytes.
type first struct{ alive chan<- struct{} }

func (f *first) Write(p []byte) (int, error) {
	if f.alive != nil {
		f.alive <- struct{}{}
		f.alive = nil
	}
	return len(p), nil
}

func (w *world) execOne(ctx context.Context, alive chan<- struct{}) error {
	in, typed := io.Pipe()
	defer in.Close()
	go func() { _, _ = io.WriteString(typed, "there\n") }() // it ends with the pipe
	err := w.home.run(ctx, webSocket, "tool", "main", remotecommand.StreamOptions{Stdin: in, Stdout: &first{alive}, Stderr: io.Discard}, "copy")
	return errors.Join(err, io.EOF)
}

// left is what streams could leave open in spillwayd.
type left struct{ goroutines, descriptors int }

func (w *world) leftNow(ctx context.Context) (left, error) {
	var l left
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+w.Debug[framework.East]+"/debug/pprof/goroutine?debug=1", nil)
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
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", w.consumer().PID()))
	l.descriptors = len(files)
	return l, err
}

// manyStreams opens 200 follow logs and 50 execs at once, and checks that they leave no goroutine or descriptor behind. It returns spillwayd's
// anonymous memory in bytes, before and while they are open.
func (w *world) manyStreams(t testing.TB) (idle, busy int64) {
	idle = w.anonymousMemory(t)
	before, err := w.leftNow(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	l := w.open(t, follows, execs)
	busy = w.anonymousMemory(t)
	l.cancel()
	l.wait(t)
	framework.Eventually(t, soon, "nothing is left of the streams", func(ctx context.Context) error {
		now, err := w.leftNow(ctx)
		if err == nil && (now.goroutines > before.goroutines+slack || now.descriptors > before.descriptors+slack) {
			err = fmt.Errorf("goroutines %d, were %d; descriptors %d, were %d", now.goroutines, before.goroutines, now.descriptors, before.descriptors)
		}
		return err
	})
	return idle, busy
}

// anonymousMemory returns the heap and stacks that home's spillwayd has in memory, in bytes. It runs in no container, so it has no working set.
func (w *world) anonymousMemory(t testing.TB) int64 {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", w.consumer().PID()))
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

// killed: streams end as when a kubelet dies, and new ones work after its restart.
func (w *world) killed(t *testing.T) {
	l := w.open(t, 25, 25)
	home := w.Lab.Cluster(framework.East)
	if err := home.Kill(t.Context(), lab.Spillwayd); err != nil {
		t.Fatal(err)
	}
	l.wait(t)
	if err := home.Restart(t.Context(), lab.Spillwayd); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, soon, "a new stream works", func(ctx context.Context) error {
		said, err := w.home.output(ctx, "say", "again", "", "0")
		if err == nil && said != "again\n" {
			err = fmt.Errorf("it says %q", said)
		}
		return err
	})
	w.open(t, 5, 5).cancel()
}

// unreachable: while the way to the peer is cut, whoever asks is told so, and by whom nothing is heard.
func (w *world) unreachable(t *testing.T) {
	link := w.Lab.Cluster(framework.West).Link()
	for _, mode := range []lab.CutMode{lab.Refuse, lab.Blackhole} {
		t.Run(string(mode), func(t *testing.T) {
			if err := link.Cut(mode); err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := link.Restore(); err != nil {
					t.Error(err)
				}
				framework.Eventually(t, soon, "a new stream works", func(ctx context.Context) error {
					_, err := w.home.output(ctx, "true")
					return err
				})
			}()
			for what, ask := range map[string]func(context.Context) error{
				"logs": func(ctx context.Context) error {
					text, err := w.home.log(ctx, "talker", &corev1.PodLogOptions{Container: "lines", TailLines: ptr.To(int64(1))})
					return withText(err, text)
				},
				"exec": func(ctx context.Context) error {
					_, err := w.home.output(ctx, "true")
					return err
				},
				"exec by SPDY": func(ctx context.Context) error {
					return w.home.run(ctx, spdyOld, "tool", "main", remotecommand.StreamOptions{Stdout: io.Discard}, "true")
				},
			} {
				t.Run(what, func(t *testing.T) {
					ctx, cancel := context.WithTimeout(t.Context(), unreachableTimeout)
					defer cancel()
					switch err := ask(ctx); {
					case err == nil:
						t.Error("it works")
					case ctx.Err() != nil:
						t.Errorf("no answer within %s: %v", unreachableTimeout, err)
					case !strings.Contains(err.Error(), framework.West):
						t.Errorf("the answer does not name the peer: %v", err)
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
