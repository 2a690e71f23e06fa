//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// TestProviderUnreachable: the provider's API server cannot be reached for a while. No pod changes, the node says so, and
// what was asked for meanwhile is done afterwards.
func TestProviderUnreachable(t *testing.T) {
	s := begin(t)
	t.Run("Lost", func(t *testing.T) {
		s.at(t).outage("lost", lab.Blackhole, framework.Times(15*time.Second, 20*time.Second), nil)
	})
	t.Run("RefusedAndRestarted", func(t *testing.T) {
		s.at(t).outage("refused", lab.Refuse, framework.Times(15*time.Second, time.Minute), func() { s.check(s.consumer.spillwayd.Restart()) })
	})
}

// outage cuts the way to the provider for a while, with meanwhile (may be nil) once the node is NotReady.
func (s *scenario) outage(prefix string, mode lab.CutMode, during time.Duration, meanwhile func()) {
	var untouched []string
	for i := range 5 {
		untouched = append(untouched, fmt.Sprintf("%s-%d", prefix, i))
		s.create(s.remotePod(untouched[i], func(pod *corev1.Pod) {
			if i == 0 {
				never(pod)
			}
		}))
	}
	polite, forced := prefix+"-polite", prefix+"-forced"
	s.create(s.remotePod(polite, withGrace(5)))
	s.create(s.remotePod(forced))
	before := map[string]*corev1.Pod{}
	twinBefore := map[string]*corev1.Pod{}
	for _, name := range append(untouched, polite, forced) {
		before[name], twinBefore[name] = s.running(name)
	}
	unchanged := func(ctx context.Context) error {
		for _, name := range untouched {
			now, err := s.local(ctx, name)
			if err != nil {
				return err
			}
			if diff := cmp.Diff(before[name].Status, now.Status); diff != "" || now.UID != before[name].UID || now.DeletionTimestamp != nil {
				return fmt.Errorf("pod %s changed (-before +now):\n%s", name, diff)
			}
		}
		return nil
	}

	link := s.provider.Link()
	s.Cleanup(func() { s.check(link.Restore()) })
	begun := time.Now()
	s.check(link.Cut(mode))
	s.deletePod(polite, metav1.DeleteOptions{})
	s.deletePod(forced, byForce())
	s.create(s.remotePod(prefix + "-early")) // the scheduler still takes the node for Ready
	s.eventually(soon, "the node is NotReady", func(ctx context.Context) error {
		return s.nodeIs(ctx, corev1.ConditionFalse)
	})
	notReady := time.Now()
	if meanwhile != nil {
		meanwhile()
		s.leaseIsRenewed(time.Now()) // a new spillwayd takes the node over once it has given up on the peer
	} else {
		s.heldAfterTheTaint(prefix + "-impatient")
	}
	s.create(s.remotePod(prefix + "-late"))
	framework.Always(s, max(during-time.Since(begun), 2*time.Second), "no pod changes", func(ctx context.Context) error {
		if err := s.nodeIs(ctx, corev1.ConditionTrue); err == nil {
			return errors.New("the node is Ready while the provider is away")
		}
		return unchanged(ctx)
	})
	if pod, err := s.local(s.ctx, polite); err != nil || pod.DeletionTimestamp == nil {
		s.Errorf("the deleted pod must stay until its twin has ended: %v", err)
	}

	s.leaseIsRenewed(notReady)
	s.check(link.Restore())
	s.eventually(soon, "the node is Ready", func(ctx context.Context) error { return s.nodeIs(ctx, corev1.ConditionTrue) })
	s.eventually(soon, "the deleted pods are gone, and their twins", func(ctx context.Context) error {
		return errors.Join(s.gone(ctx, polite), s.twinGone(ctx, twinBefore[polite]), s.twinGone(ctx, twinBefore[forced]))
	})
	s.running(prefix + "-early")
	s.running(prefix + "-late")
	s.check(unchanged(s.ctx))
	for _, name := range untouched {
		s.check(s.untouched(s.ctx, twinBefore[name]))
	}
	pods, err := s.localPods(s.ctx)
	s.check(err)
	s.check(s.oneTwinEach(s.ctx, pods))
}

// heldAfterTheTaint: a pod stays although Kubernetes had set the time for its end before Spillway could hold it.
func (s *scenario) heldAfterTheTaint(name string) {
	s.Helper()
	s.eventually(soon, "the node has the taint that ends pods", func(ctx context.Context) error {
		node, err := s.node(ctx)
		if err == nil && !slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Effect == corev1.TaintEffectNoExecute }) {
			err = fmt.Errorf("it has %v", node.Spec.Taints)
		}
		return err
	})
	s.create(s.remotePod(name, func(pod *corev1.Pod) {
		pod.Spec.NodeName = nodeName
		impatient(&pod.Spec)
	}))
	framework.Always(s, 7*time.Second, "a pod that bears the taint for 5 s stays", func(ctx context.Context) error {
		pod, err := s.local(ctx, name)
		if err == nil && pod.DeletionTimestamp != nil {
			err = errors.New("it was deleted")
		}
		return err
	})
}

// leaseIsRenewed waits for a renewal after since. Without renewals Kubernetes would mark the node Unknown and evict its pods.
func (s *scenario) leaseIsRenewed(since time.Time) {
	s.Helper()
	s.eventually(soon, "the node's Lease is renewed", func(ctx context.Context) error {
		lease, err := s.consumer.Kube.CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(ctx, nodeName, getOptions())
		if s.nodeIs(ctx, corev1.ConditionTrue) == nil {
			s.Fatal("the node is Ready while the provider is away")
		}
		if err == nil && lease.Spec.RenewTime.Time.Before(since) {
			err = fmt.Errorf("the last time was at %s", lease.Spec.RenewTime)
		}
		return err
	})
}
