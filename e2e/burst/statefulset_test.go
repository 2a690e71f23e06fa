//go:build linux

package burst

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	ordinals     = 3
	scanInterval = 50 * time.Millisecond
	// execWindow is how long a new process is rechecked, because it may still exec the app.
	execWindow = 30 * time.Second
)

// TestStatefulSetMoves moves a StatefulSet of 3 to the peer and back. It must move one ordinal at a time, the highest
// first, each after the previous one is Ready. No two processes may ever have the same identity.
func TestStatefulSetMoves(t *testing.T) {
	t.Parallel()
	s := newPortableScenario(t)
	s.createService("ordinal")
	s.createStatefulSet("ordinal", ordinals, server(time.Second))
	s.waitForPods(longTimeout, "ordinal", ordinals, 0)
	if framework.InLab() { // elsewhere, the pods' processes are on other machines
		defer s.expectSingleProcesses(s.watchProcesses("ordinal-"))
	}

	set := v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadStatefulSet, Name: "ordinal"}}}
	for i, leg := range []struct {
		name            string
		to              v1alpha1.Destination
		home, offloaded int
	}{{"forward", toWest(), 0, ordinals}, {"home", toHome(), ordinals, 0}} {
		s.migrate(leg.name, v1alpha1.MigrationSpec{Workloads: set, To: leg.to, Gate: soakGate(time.Second)})
		s.waitForPhase(leg.name, migrationTimeout, v1alpha1.MigrationCompleted)
		s.waitForPods(shortTimeout, "ordinal", leg.home, leg.offloaded)
		s.expectOrder(leg.name, (i+1)*ordinals)
	}
	s.expectCreated("ordinal", 2*ordinals, ordinals)
}

// expectSingleProcesses checks that each ordinal had three processes, one after the other.
func (s *scenario) expectSingleProcesses(stopWatching func() (map[string]int, []string)) {
	started, duplicates := stopWatching()
	for _, message := range duplicates {
		s.Error(message)
	}
	for i := range ordinals {
		if name := fmt.Sprintf("ordinal-%d", i); started[name] != 3 {
			s.Errorf("%d processes ran as %s in total, want 3: at home, in the peer, at home again", started[name], name)
		}
	}
}

// expectOrder checks the pods of the last Migration, which start at index first of the history. Each must have been
// created after the previous one was Ready.
func (s *scenario) expectOrder(stage string, first int) {
	s.Helper()
	history := s.history.Records("ordinal")
	if len(history) != first+ordinals {
		s.Errorf("%s: there were %d pods in total, want %d", stage, len(history), first+ordinals)
		return
	}

	for i, l := range history[first:] {
		if want := fmt.Sprintf("ordinal-%d", ordinals-1-i); l.Name != want {
			s.Errorf("%s: number %d to move is %s, want %s", stage, i+1, l.Name, want)
		}
		if before := history[first+i-1]; i > 0 && (before.Ready.IsZero() || l.FirstSeen.Before(before.Ready)) {
			s.Errorf("%s: %s was created before %s was Ready", stage, l.Name, before.Name)
		}
	}
}

// processTracker tracks the test app's processes on this machine, where all containers of the real nodes run.
type processTracker struct {
	prefix     string               // of the pods' names
	firstSeen  map[int]time.Time    // by PID
	pods       map[int]string       // pod name by PID
	started    map[string]int       // number of processes by pod name
	duplicates []string             // one message for each pod name that had two processes at once
	reported   map[string]time.Time // when each duplicate was reported, by pod name
}

// watchProcesses scans every scanInterval for the processes of pods whose names start with prefix. The returned
// function stops scanning, and returns the number of processes per pod name and a message for each duplicate.
func (s *scenario) watchProcesses(prefix string) func() (started map[string]int, duplicates []string) {
	p := &processTracker{prefix: prefix, firstSeen: map[int]time.Time{}, pods: map[int]string{},
		started: map[string]int{}, reported: map[string]time.Time{}}
	ctx, cancel := context.WithCancel(context.Background())
	s.Cleanup(cancel)
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(scanInterval)
		defer tick.Stop()
		for ctx.Err() == nil {
			p.scan(time.Now())
			select {
			case <-ctx.Done():
			case <-tick.C:
			}
		}
	})

	return func() (map[string]int, []string) {
		cancel()
		wg.Wait()
		return p.started, p.duplicates
	}
}

// scan adds new processes, removes those that have exited, and records pod names that have more than one.
func (p *processTracker) scan(now time.Time) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return
	}

	alive := map[int]bool{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}

		alive[pid] = true
		if since, known := p.firstSeen[pid]; p.pods[pid] != "" || (known && now.Sub(since) > execWindow) {
			continue
		} else if !known {
			p.firstSeen[pid] = now
		}
		if pod := podOf(pid, p.prefix); pod != "" {
			p.pods[pid] = pod
			p.started[pod]++
		}
	}

	pidsByPod := map[string][]int{}
	for pid, pod := range p.pods {
		if !alive[pid] || isZombie(pid) {
			delete(p.pods, pid)
			continue
		}
		pidsByPod[pod] = append(pidsByPod[pod], pid)
	}

	for pid := range p.firstSeen {
		if !alive[pid] {
			delete(p.firstSeen, pid)
		}
	}

	for pod, pids := range pidsByPod {
		if len(pids) > 1 && p.reported[pod].IsZero() {
			slices.Sort(pids)
			p.reported[pod] = now
			p.duplicates = append(p.duplicates,
				fmt.Sprintf("%s: %s runs %d times, as the processes %v", now.UTC().Format("15:04:05.000"), pod, len(pids), pids))
		}
	}
}

// podOf returns the name of the pod in which a process runs the app's server, or "" if there is none with the prefix.
func podOf(pid int, prefix string) string {
	command, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil || !strings.HasPrefix(string(command), "/app\x00serve\x00") {
		return ""
	}

	environ, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	for _, variable := range strings.Split(string(environ), "\x00") {
		if name, ok := strings.CutPrefix(variable, "POD="); ok && strings.HasPrefix(name, prefix) {
			return name
		}
	}
	return ""
}

// isZombie reports whether a process has exited, even if it has not been reaped.
func isZombie(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return true
	}
	_, after, _ := strings.Cut(string(stat), ") ")
	return strings.HasPrefix(after, "Z") || strings.HasPrefix(after, "X")
}
