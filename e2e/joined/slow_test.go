//go:build linux

package joined

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// A throttled agent runs for a twentieth of each period, as on a host with saturated CPUs.
const (
	throttlePeriod = 100 * time.Millisecond
	throttleQuota  = throttlePeriod / 20
)

// TestSlowAgents checks that agents throttled to a twentieth of a core keep their gateway slots and do not exit.
func TestSlowAgents(t *testing.T) {
	env := sharedEnv(t)
	holder := env.slotHolder(t, east)
	pids := map[string]int{}
	for _, node := range env.clusters[east].Nodes {
		pids[node] = env.agents[node].pid()
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(framework.ShortOrLong(20, 180))*time.Second)
	defer cancel()

	for _, pid := range pids {
		go throttle(ctx, pid)
	}

	var holders []string
	ticker := time.NewTicker(throttlePeriod)
	defer ticker.Stop()

	for ctx.Err() == nil {
		for _, node := range env.clusters[east].Nodes {
			r, err := env.agentReport(t.Context(), node)
			if err == nil && len(r.Holders) == 1 && !slices.Contains(holders, r.Holders[0]) {
				holders = append(holders, r.Holders[0])
			}
		}
		<-ticker.C
	}

	if !slices.Equal(holders, []string{holder}) {
		t.Errorf("slot 0 was held by %v, want %s alone", holders, holder)
	}

	for node, pid := range pids {
		if now := env.agents[node].pid(); now != pid {
			t.Errorf("the agent of %s has PID %d, want %d", node, now, pid)
		}
	}

	framework.Eventually(t, waitTimeout, "the tunnel is up", env.clusters[east].tunnelUpIs(true, west))
	resumeAgentParents()
}

// TestSlowHandover terminates the agent of the active gateway while the agents of both clusters are throttled. The slot
// must move once, and TCP connections must survive.
func TestSlowHandover(t *testing.T) {
	env := sharedEnv(t)
	home, away := env.connectedPods(t)
	defer resumeAgentParents()

	for range framework.ShortOrLong(2, 6) {
		holder := env.slotHolder(t, east)
		for _, h := range home {
			h.startStream(t, away)
		}

		ctx, stopThrottling := context.WithCancel(t.Context())
		var throttled sync.WaitGroup
		for _, node := range slices.Concat(env.clusters[east].Nodes, env.clusters[west].Nodes) {
			pid := env.agents[node].pid()
			throttled.Go(func() { throttle(ctx, pid) })
		}

		if err := syscall.Kill(env.agents[holder].pid(), syscall.SIGTERM); err != nil {
			t.Error(err)
		}

		env.awaitFailover(t, holder)
		framework.Eventually(t, waitTimeout, "the agent has exited", func(context.Context) error {
			if env.agents[holder].pid() != 0 {
				return errors.New("it runs")
			}
			return nil
		})

		for _, h := range home {
			result := h.endStream(t)
			t.Logf("%s: no packet passed for %s, and TCP stalled for %s", h.node, result.Outage, result.Stall)
		}

		stopThrottling()
		throttled.Wait()
		resumeAgentParents()
		env.rejoin(t, holder)
		if now := env.slotHolder(t, east); now == holder {
			t.Errorf("the slot has moved back to %s", holder)
		}
	}
}

// resumeAgentParents sends SIGCONT to the agents' parent processes. nsenter stops itself when its child is stopped, and
// would outlive the lab.
func resumeAgentParents() {
	for pid, command := range processCommandLines() {
		if bytes.HasPrefix(command, []byte("nsenter\x00")) && bytes.Contains(command, []byte("\x00/node/spillwayd\x00")) {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	}
}

// throttle lets a process run for throttleQuota of each throttlePeriod, until ctx is done.
func throttle(ctx context.Context, pid int) {
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
	for ctx.Err() == nil {
		_ = syscall.Kill(pid, syscall.SIGSTOP)
		<-time.After(throttlePeriod - throttleQuota)
		_ = syscall.Kill(pid, syscall.SIGCONT)
		<-time.After(throttleQuota)
	}
}
