//go:build linux

package soak

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/invariants"
)

const (
	usersPerRound = 12
	// stallTimeout ends the wait for convergence if no pod makes progress. It exceeds the minute for which a replacement
	// avoids a virtual node.
	stallTimeout = 70 * time.Second
	// quietPeriod is how long convergence must last, because it also holds between two moves.
	quietPeriod = 2 * time.Second
)

// plan is what a seed decides for a whole round.
type plan struct {
	peer      string // the provider that has most pods, and all faults
	faults    []fault
	starters  []operation
	reactions []operation
	departure departure
}

func newPlan(random random) plan {
	return plan{
		peer:      pick(random, cloud, edge),
		faults:    slices.DeleteFunc(allFaults(), func(f fault) bool { return !random.chance(f.percent) }),
		starters:  subset(random, allStarters()),
		reactions: subset(random, allReactions()),
		departure: pickDeparture(random),
	}
}

type round struct {
	*fixture
	plan
	t        *testing.T
	ctx      context.Context
	seed     uint64
	random   random
	recorder *invariants.Recorder

	users   []*user // including control
	control *user
	batch   namespace

	reported     map[string]bool     // the violations of earlier phases, which stay in the history
	seedsByClass map[string][]uint64 // shared by all rounds

	mu      sync.Mutex // guards journal
	journal []journalEntry
}

// journalEntry is something that the round did. Faults have no namespace.
type journalEntry struct{ namespace, text string }

func newRound(t *testing.T, f *fixture, seed uint64, seedsByClass map[string][]uint64) *round {
	r := &round{
		fixture: f, t: t, ctx: t.Context(), seed: seed, random: newRandom(seed),
		reported: map[string]bool{}, seedsByClass: seedsByClass,
	}
	r.plan = newPlan(r.random)

	r.batch = r.newNamespace("batch")
	r.control = newUser(r.newNamespace("control"))
	r.users = []*user{r.control}
	for i := range usersPerRound {
		r.users = append(r.users, newUser(r.newNamespace(fmt.Sprintf("%02d", i))))
	}
	return r
}

func (r *round) run() {
	must(r.t, inParallel([]string{cloud, edge}, func(peer string) error { return r.ensurePeered(r.ctx, peer) }))

	var err error
	r.recorder, err = invariants.Start(r.ctx, r.namespaces(), r.observed(home), r.observed(cloud), r.observed(edge))
	must(r.t, err)
	defer r.recorder.Stop()

	r.phase("setup", func() error { return errors.Join(r.setUpBatch(), inParallel(r.users, (*user).setUp)) })
	r.phase("operations", r.operate)
	if r.departure.run != nil {
		r.phase(r.departure.name, r.depart)
	}
	r.phase("teardown", r.tearDown)

	if r.t.Failed() {
		r.t.Logf("to repeat this round: make soak SEED=%d ROUNDS=1 RELEASE=%s", r.seed, os.Getenv(releaseEnv))
	}
}

func (r *round) namespaces() []string {
	names := []string{r.batch.name}
	for _, u := range r.users {
		names = append(names, u.name)
	}
	return names
}

// operate runs the users' operations during the faults, and returns when both have ended.
func (r *round) operate() error {
	if err := r.startJobs(); err != nil {
		return err
	}

	tasks := []func() error{r.collectFinishedTwins, r.scaleProvider}
	for _, f := range r.faults {
		random := r.random.fork()
		tasks = append(tasks, func() error { return r.inject(f, random) })
	}
	for _, u := range r.users {
		tasks = append(tasks, u.operate)
	}

	return inParallel(tasks, func(task func() error) error { return task() })
}

// phase runs do, waits for convergence, and reports what was violated.
func (r *round) phase(name string, do func() error) {
	start := time.Now()
	r.record("", "phase: %s", name)
	if err := errors.Join(do(), r.checkControllers()); err != nil {
		r.report(name, &invariants.History{}, invariants.Violation{Class: "a step failed", Message: err.Error()})
	}

	stuck := r.awaitConvergence()
	history, err := r.recorder.History()
	must(r.t, err)

	for _, v := range slices.Concat(history.CheckSafety(), history.CheckUntouched(r.control.name), stuck) {
		r.report(name, history, v)
	}
	r.t.Logf("%s took %s; %d pods and %d twins so far", name, time.Since(start).Round(time.Second), len(history.Pods), len(history.Twins))
}

// checkControllers restarts the controllers that have exited, for the next round, and returns that as an error.
func (r *round) checkControllers() error {
	var errs []error
	for _, c := range r.clusters {
		for _, controller := range c.controllers {
			if !controller.Running() {
				errs = append(errs, fmt.Errorf("%s has exited", controller.Name()), controller.Restart())
			}
		}
	}
	return errors.Join(errs...)
}

// awaitConvergence returns what does not converge, except what an earlier phase has reported.
func (r *round) awaitConvergence() (stuck []invariants.Violation) {
	start := time.Now()
	ended := r.await(timeout, func() bool {
		history := r.recorder.Objects()
		stuck = slices.DeleteFunc(history.CheckConverged(), func(v invariants.Violation) bool { return r.reported[v.String()] })
		quiet := min(time.Since(start), time.Since(history.LastProgress()))
		return quiet > stallTimeout || (len(stuck) == 0 && quiet > quietPeriod)
	})

	if !ended {
		stuck = append(stuck, invariants.Violation{Class: "pods do not come to rest", Message: "not within " + timeout.String()})
	}
	return stuck
}

// await reports whether a condition holds within a limit.
func (r *round) await(limit time.Duration, condition func() bool) bool {
	err := framework.PollUntil(r.ctx, limit, func(context.Context) error {
		if !condition() {
			return errors.New("not yet")
		}
		return nil
	})
	return err == nil
}

// report fails the round. The first violation of a class in each namespace comes with its history.
func (r *round) report(phase string, history *invariants.History, v invariants.Violation) {
	if r.reported[v.String()] {
		return
	}
	r.reported[v.String()] = true

	class := phase + ": " + v.Class
	r.seedsByClass[class] = slices.Compact(append(r.seedsByClass[class], r.seed))
	r.t.Errorf("seed %d, %s: %s", r.seed, phase, v)

	namespace := ""
	if v.Pod != nil {
		namespace = v.Pod.Namespace
	}
	if !r.reported[class+namespace] {
		r.reported[class+namespace] = true
		r.t.Log("history:\n" + r.withJournal(namespace, history.Describe(v.Pod)))
	}
}

func (r *round) record(namespace, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	text := time.Now().Format(invariants.TimeFormat) + " > " + fmt.Sprintf(format, args...)
	r.journal = append(r.journal, journalEntry{namespace, text})
}

// withJournal merges the faults and the operations in a namespace into a pod's history. The name of a tenant namespace
// begins with the name at home.
func (r *round) withJournal(namespace, podHistory string) string {
	r.mu.Lock()
	defer r.mu.Unlock()

	lines := strings.Split(podHistory, "\n")
	for _, entry := range r.journal {
		if strings.HasPrefix(namespace, entry.namespace) {
			lines = append(lines, entry.text)
		}
	}

	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func inParallel[T any](items []T, do func(T) error) error {
	errs := make([]error, len(items))
	var group sync.WaitGroup
	for i, item := range items {
		group.Go(func() { errs[i] = do(item) })
	}

	group.Wait()
	return errors.Join(errs...)
}
