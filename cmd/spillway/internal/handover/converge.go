package handover

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/klog/v2"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/handover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	pollInterval  = 500 * time.Millisecond
	leaseDuration = 15 * time.Second
)

// exclusively calls do while it holds the Lease of the namespace's handover, so that two commands do not write at
// once. If an earlier command was killed, its Lease has to expire first.
func (r *run) exclusively(ctx context.Context, do func(context.Context) error) error {
	host, _ := os.Hostname() // only for the message
	lock := &resourcelock.LeaseLock{Client: r.home.Kube.CoordinationV1(),
		LeaseMeta:  metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: handover.RecordName(r.namespace)},
		LockConfig: resourcelock.ResourceLockConfig{Identity: host + "-" + rand.String(5)}}
	leading := make(chan context.Context, 1)
	ended := make(chan struct{})

	elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Lock: lock, LeaseDuration: leaseDuration, RenewDeadline: leaseDuration * 2 / 3, RetryPeriod: time.Second,
		Callbacks: leaderelection.LeaderCallbacks{OnStartedLeading: func(ctx context.Context) { leading <- ctx }, OnStoppedLeading: func() {}},
	})
	if err != nil {
		return err
	}

	electing, stop := context.WithCancel(klog.NewContext(ctx, klog.Logger{}))
	go func() {
		elector.Run(electing)
		close(ended)
	}()
	defer func() {
		stop()
		<-ended
	}()

	r.steps.Current("no other command is running")
	select {
	case <-ended:
		return console.Problemf("", "interrupted")
	case <-time.After(leaseDuration + 5*time.Second):
		if holder := elector.GetLeader(); holder != "" {
			return console.Problemf("Wait until it ends.", "another handover command is running for namespace %s, on %s", r.namespace, holder)
		}
		return console.Problemf("Check your permissions for Leases.", "cannot acquire the Lease %s in %s", lock.Describe(), r.home.Title())
	case held := <-leading:
		err = do(held)
		if held.Err() != nil && ctx.Err() == nil {
			return console.Problemf("", "lost the Lease %s: %s did not answer", lock.Describe(), r.home.Title())
		}
	}

	stop()
	<-ended
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cluster.RequestTimeout)
	defer cancel()

	_ = lock.Client.Leases(v1alpha1.SystemNamespace).Delete(ctx, lock.LeaseMeta.Name, metav1.DeleteOptions{}) // or it expires
	return err
}

// errDown is a timeout while a pod runs in neither cluster.
var errDown = errors.New("a pod is down")

func (r *run) converge(ctx context.Context) error {
	err := r.reach(ctx, r.goal)
	var p *console.Problem
	if !errors.Is(err, errDown) || !errors.As(err, &p) {
		return err
	}

	r.facts.Skip = nil // the overrides were given for the way to the cloud
	if step := handover.Plan(r.facts, r.record, handover.Rollback); step.Action == handover.Stop {
		r.steps.Headline("Not rolling back: %s.", step.Message)
		return err
	}

	r.steps.Headline("Rolling back: the command %s.", p.Message)
	if err := r.reach(ctx, handover.Rollback); err != nil {
		return err
	}
	r.rolledBack = true
	return console.Problemf("Fix the cause, or raise --timeout, and start again.", "%s, so the handover was rolled back", p.Message)
}

// reach applies steps until the goal is reached. It retries after errors, until no write has succeeded for the timeout.
func (r *run) reach(ctx context.Context, goal handover.Goal) error {
	stages := stages{steps: r.steps, done: map[string]bool{}}
	deadline := time.Now().Add(r.timeout)
	stale := true

	for {
		step, err := r.nextStep(ctx, goal, stale)
		switch {
		case err != nil: // retried below, like a failed write
		case step.Action == handover.Stop:
			return stages.fail(r.problem(step, goal))
		case step.Action == handover.Done:
			stages.enter(step)
			return nil
		case step.Action == handover.Wait:
			stages.enter(step)
		default:
			stages.enter(step)
			err = r.write(ctx, step)
			if err == nil {
				// A handover may create thousands of objects, and no decision depends on reading one back. So once the
				// record exists, the clusters are not read again after a creation.
				stale = step.Action != handover.Create || r.record == nil
				deadline = time.Now().Add(r.timeout)
				continue
			}
		}

		if err := r.waitToRetry(ctx, step, goal, deadline, err); err != nil {
			return stages.fail(err)
		}
		stale = true
	}
}

// nextStep plans the next step toward the goal. If the facts are stale, it reads the clusters first.
func (r *run) nextStep(ctx context.Context, goal handover.Goal, stale bool) (handover.Step, error) {
	if stale {
		if err := r.read(ctx); err != nil {
			return handover.Step{}, err
		}
	}
	return handover.Plan(r.facts, cmp.Or(r.record, r.checked), goal), nil
}

// waitToRetry pauses after a step that has failed with err or, if err is nil, that has to wait. It returns an error if
// the command must end instead: it was interrupted, a retry cannot succeed, or the deadline has passed.
func (r *run) waitToRetry(ctx context.Context, step handover.Step, goal handover.Goal, deadline time.Time, err error) error {
	switch {
	case ctx.Err() != nil:
		return r.problem(handover.Step{Message: "interrupted: repeat the command to continue",
			Remedy: "A pod that was stopped stays down until then."}, goal)
	case apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || apierrors.IsUnauthorized(err):
		return err
	case time.Now().After(deadline):
		return cmp.Or(err, r.timeoutError(step, goal))
	case err == nil:
		r.steps.Progress("waiting for %s", step.Message)
	case !apierrors.IsConflict(err) && !apierrors.IsAlreadyExists(err):
		r.steps.Progress("retrying: %s", err)
	}

	select {
	case <-ctx.Done():
	case <-time.After(pollInterval):
	}
	return nil
}

func (r *run) timeoutError(step handover.Step, goal handover.Goal) error {
	step.Message = "waited " + r.timeout.String() + " for " + step.Message
	p := r.problem(step, goal)
	if step.Down {
		p.Cause = errDown
	}
	return p
}

func (r *run) write(ctx context.Context, step handover.Step) error {
	c := r.home
	objects := r.facts.Home.Objects
	if step.Side == handover.Cloud {
		c = r.cloud
		objects = r.facts.Cloud.Objects
	}
	if step.Action == handover.Create {
		r.steps.Progress("creating %s in %s", handover.NameOf(step.Object), c.Context)
	}

	created, err := apply(ctx, c, step, false)
	if err != nil {
		return err
	}

	r.steps.Changed = true
	if created != nil {
		objects.Add(created)
	}
	return nil
}

// stages prints each stage once, when the handover has left it.
type stages struct {
	steps   *console.Steps
	current string
	done    map[string]bool
}

func (s *stages) enter(step handover.Step) {
	if step.Stage == s.current || s.done[step.Stage] {
		return
	}
	if s.current != "" {
		s.steps.OK(s.current, "")
		s.done[s.current] = true
	}
	s.current = step.Stage
}

func (s *stages) fail(err error) error {
	if s.current != "" {
		s.steps.Failed(s.current)
	}
	return err
}
