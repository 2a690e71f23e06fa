//go:build linux

package lab

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/internal/runtime/leader"
)

// startFailingOnce starts a process whose first run prints message and exits, and whose later runs keep running. The
// channel receives every run.
func startFailingOnce(t *testing.T, message string) (*Proc, <-chan *run) {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "log"), 0o700); err != nil {
		t.Fatal(err)
	}

	runs := make(chan *run, 2)
	p, err := startProcess(dir, t.Name(), Process{
		Name: "controller", Path: "/bin/sh",
		Args: []string{"-c", `[ -e ran ] && exec sleep 600; touch ran; echo "spillwayd: $0"; exit 1`, message},
	}, func(p *Proc) { runs <- p.run })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Kill() })
	return p, runs
}

func TestProc_RestartedAfterLostLease(t *testing.T) {
	p, runs := startFailingOnce(t, leader.ErrStuck.Error())
	<-runs
	var second *run
	select {
	case second = <-runs:
	case <-time.After(time.Minute):
		t.Fatal("the process was not restarted")
	}

	if !p.Running() {
		t.Fatal("the second run has exited")
	}

	l := &Lab{opts: Options{Name: "no-such-lab"}, attached: true, procs: []*Proc{p}}
	if err := l.Down(t.Context()); !errors.Is(err, leader.ErrStuck) {
		t.Errorf("Down returned %v, want the stuck leader", err)
	}

	// The log still ends with the message of the first run.
	if err := p.Kill(); err != nil {
		t.Fatal(err)
	}

	p.restartIfStuck(second)
	if p.Running() {
		t.Error("a killed process was restarted")
	}
}

func TestProc_NotRestartedAfterCrash(t *testing.T) {
	p, runs := startFailingOnce(t, "panic: nil map")
	first := <-runs
	<-first.done
	p.restartIfStuck(first)
	if len(runs) > 0 {
		t.Error("a crashed process was restarted")
	}
}
