//go:build linux

package joined

import (
	"bytes"
	"context"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// Of each period a slow agent gets a twentieth, as on a machine whose cores are full.
const (
	slowPeriod = 100 * time.Millisecond
	slowRuns   = slowPeriod / 20
)

// TestSlowAgents: agents that get a twentieth of a core keep their gateway slots, and run on.
func TestSlowAgents(t *testing.T) {
	w := theWorld(t)
	holder := w.holder(t, east)
	pids := map[string]int{}
	for _, node := range w.sides[east].Nodes {
		pids[node] = w.agents[node].pid()
	}
	ctx, end := context.WithTimeout(t.Context(), time.Duration(framework.Times(20, 180))*time.Second)
	defer end()
	for _, pid := range pids {
		go starve(ctx, pid)
	}
	var holders []string
	again := time.NewTicker(slowPeriod)
	defer again.Stop()
	for ctx.Err() == nil {
		for _, node := range w.sides[east].Nodes {
			r, err := w.report(t.Context(), node)
			if err == nil && len(r.Holders) == 1 && !slices.Contains(holders, r.Holders[0]) {
				holders = append(holders, r.Holders[0])
			}
		}
		<-again.C
	}
	if !slices.Equal(holders, []string{holder}) {
		t.Errorf("slot 0 was held by %v, want %s alone", holders, holder)
	}
	for node, pid := range pids {
		if now := w.agents[node].pid(); now != pid {
			t.Errorf("the agent of %s is another process: %d, was %d", node, now, pid)
		}
	}
	framework.Eventually(t, soon, "the tunnel is up", w.sides[east].is(true, west))
	wakeParents()
}

// wakeParents has the parents of agents run on: nsenter stops itself when its child is stopped, and would outlive the lab.
func wakeParents() {
	for pid, command := range commands() {
		if bytes.HasPrefix(command, []byte("nsenter\x00")) && bytes.Contains(command, []byte("\x00/node/spillwayd\x00")) {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	}
}

// starve lets a process run for a short part of each period, until ctx ends.
func starve(ctx context.Context, pid int) {
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
	for ctx.Err() == nil {
		_ = syscall.Kill(pid, syscall.SIGSTOP)
		<-time.After(slowPeriod - slowRuns)
		_ = syscall.Kill(pid, syscall.SIGCONT)
		<-time.After(slowRuns)
	}
}
