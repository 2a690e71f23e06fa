package leader

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// takeoverTimeout is the time within which a standby must replace a killed leader.
const takeoverTimeout = 5 * time.Second

func TestKilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		a := c.start("a", "192.0.2.2", 0)
		c.waitForWorking(takeoverTimeout, "a")
		c.start("b", "192.0.2.3", 0)
		c.waitForFollower(a)
		a.kill() // its work still runs in the test, but cannot reach the API server
		c.waitForWorking(takeoverTimeout, "a", "b")
	})
}

// TestLeader checks that a standby knows the leader's address, and forgets it when the leader stops.
func TestLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		a := c.start("a", "192.0.2.2", 0)
		c.waitForWorking(takeoverTimeout, "a")
		b := c.start("b", "192.0.2.3", 0)
		for _, want := range []string{"192.0.2.2", ""} {
			for deadline := time.Now().Add(takeoverTimeout); b.Leader() != want; <-time.After(time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatalf("b.Leader() = %q, want %q", b.Leader(), want)
				}
			}
			if a.Leader() != "" {
				t.Errorf("a.Leader() = %q, want none on the leader itself", a.Leader())
			}
			a.stop()
		}
	})
}

// TestStopped checks that a standby takes over as soon as the leader's work has stopped, and not before.
func TestStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stopDelay = 500 * time.Millisecond
		c := newFakeCluster(t)
		a := c.start("a", "192.0.2.2", stopDelay)
		c.waitForWorking(takeoverTimeout, "a")
		c.start("b", "192.0.2.3", 0)
		c.waitForFollower(a)

		start := time.Now()
		a.stop()
		c.waitForWorking(takeoverTimeout)
		stopped := time.Now()
		if took := stopped.Sub(start); took < stopDelay {
			t.Errorf("the work stopped after only %s", took)
		}

		c.waitForWorking(takeoverTimeout, "b")
		if took := time.Since(stopped); took >= time.Second {
			t.Errorf("the standby took over %s after the work stopped", took)
		}
		if err := <-a.result; err != nil {
			t.Error(err)
		}
	})
}

// TestUnreachable checks that an unreachable leader keeps the Lease as long as it renews it.
func TestUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		a := c.start("a", "192.0.2.2", 0)
		_ = a.server.Close() // like a rejecting NetworkPolicy, so that no replica ever reaches the leader
		c.waitForWorking(takeoverTimeout, "a")

		b := c.start("b", "192.0.2.3", 0)
		select {
		case <-time.After(3 * maxRedialDelay):
		case err := <-b.result:
			t.Fatal(err)
		}
		c.waitForWorking(0, "a")
	})
}

// TestRestarted checks that a replica that restarts with the same name and address resumes immediately.
func TestRestarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		a := c.start("a", "192.0.2.2", 0)
		c.waitForWorking(takeoverTimeout, "a")
		a.kill()
		c.start("a", "192.0.2.2", 0)
		c.waitForWorking(takeoverTimeout, "a", "a")
	})
}

// TestLeaseTaken checks that a leader stops its work as soon as it finds the Lease taken.
func TestLeaseTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.start("a", "192.0.2.2", 0)
		c.waitForWorking(takeoverTimeout, "a")
		c.mu.Lock()
		other := "other"
		taken := c.lease.DeepCopy()
		taken.Spec.HolderIdentity = &other
		c.storeLocked(taken)
		c.mu.Unlock()

		if took := c.waitForWorking(takeoverTimeout); took > retryPeriod+time.Second {
			t.Errorf("worked for %s after the Lease was taken", took)
		}
	})
}

func TestTerminationEvidence(t *testing.T) {
	refused := fmt.Errorf("dial: %w", syscall.ECONNREFUSED)
	timeout := errors.New("i/o timeout")
	running := corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{
		{State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}}}
	terminated := corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{
		{State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}}}}}
	restarting := corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
		State:                corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{}},
		LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}}}}}
	for name, row := range map[string]struct {
		confirmed, podDeleted bool
		pod                   corev1.Pod
		dialErr               error
		want                  bool
	}{
		"responds":                            {true, false, running, nil, false},
		"responds, pod deleted":               {true, true, corev1.Pod{}, nil, false},
		"refuses":                             {true, false, running, refused, true},
		"refuses, unconfirmed":                {false, false, running, refused, false},
		"times out":                           {true, false, running, timeout, false},
		"times out, pod deleted":              {true, true, corev1.Pod{}, timeout, true},
		"times out, pod deleted, unconfirmed": {false, true, corev1.Pod{}, timeout, false},
		"times out, container terminated":     {true, false, terminated, timeout, true},
		"times out, container restarting":     {true, false, restarting, timeout, true},
		"times out, no container status":      {true, false, corev1.Pod{}, timeout, false},
	} {
		t.Run(name, func(t *testing.T) {
			got := terminationEvidence(&leaderInfo{confirmed: row.confirmed}, row.podDeleted, &row.pod, row.dialErr)
			if got != "" != row.want {
				t.Errorf("got %q", got)
			}
		})
	}
}
