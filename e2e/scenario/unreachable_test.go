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

// TestProviderUnreachable verifies that during an outage of the provider's API server no pod changes and the node is
// NotReady. Pods created or deleted in the meantime are reconciled afterwards.
func TestProviderUnreachable(t *testing.T) {
	s := newScenario(t)
	t.Run("Lost", func(t *testing.T) {
		s.withT(t).testOutage("lost", lab.Blackhole, framework.ShortOrLong(15*time.Second, 20*time.Second), nil)
	})
	t.Run("RefusedAndRestarted", func(t *testing.T) {
		s.withT(t).testOutage("refused", lab.Refuse, framework.ShortOrLong(15*time.Second, time.Minute),
			func() { s.must(s.consumer.spillwayd.Restart()) })
	})
}

// testOutage cuts the link to the provider for duration. It calls onNotReady, if set, once the node is NotReady.
func (s *scenario) testOutage(prefix string, mode lab.CutMode, duration time.Duration, onNotReady func()) {
	var untouched []string
	for i := range 5 {
		untouched = append(untouched, fmt.Sprintf("%s-%d", prefix, i))
		s.createPod(s.remotePod(untouched[i], func(pod *corev1.Pod) {
			if i == 0 {
				restartNever(pod)
			}
		}))
	}
	graceful := prefix + "-polite"
	forced := prefix + "-forced"
	s.createPod(s.remotePod(graceful, withGracePeriod(5)))
	s.createPod(s.remotePod(forced))
	before := map[string]*corev1.Pod{}
	twinBefore := map[string]*corev1.Pod{}
	for _, name := range append(untouched, graceful, forced) {
		before[name], twinBefore[name] = s.awaitRunning(name)
	}
	unchanged := func(ctx context.Context) error {
		for _, name := range untouched {
			current, err := s.getPod(ctx, name)
			if err != nil {
				return err
			}
			if diff := cmp.Diff(before[name].Status, current.Status); diff != "" || current.UID != before[name].UID ||
				current.DeletionTimestamp != nil {
				return fmt.Errorf("pod %s changed (-before +now):\n%s", name, diff)
			}
		}
		return nil
	}

	link := s.provider.Link()
	s.Cleanup(func() { s.must(link.Restore()) })
	start := time.Now()
	s.must(link.Cut(mode))
	s.deletePod(graceful, metav1.DeleteOptions{})
	s.deletePod(forced, forceDeleteOptions())
	s.createPod(s.remotePod(prefix + "-early")) // the scheduler still sees the node as Ready
	s.eventually(shortTimeout, "the node is NotReady", func(ctx context.Context) error {
		return s.checkNodeReady(ctx, corev1.ConditionFalse)
	})
	notReady := time.Now()
	if onNotReady != nil {
		onNotReady()
		s.awaitLeaseRenewal(time.Now()) // a new spillwayd takes over the node once it considers the peer unreachable
	} else {
		s.expectNoTaintEviction(prefix + "-impatient")
	}
	s.createPod(s.remotePod(prefix + "-late"))
	framework.Consistently(s, max(duration-time.Since(start), 2*time.Second), "no pod changes", func(ctx context.Context) error {
		if err := s.checkNodeReady(ctx, corev1.ConditionTrue); err == nil {
			return errors.New("the node is Ready while the provider is unreachable")
		}
		return unchanged(ctx)
	})
	if pod, err := s.getPod(s.ctx, graceful); err != nil || pod.DeletionTimestamp == nil {
		s.Errorf("the deleted pod must remain until its twin has terminated: %v", err)
	}

	s.awaitLeaseRenewal(notReady)
	s.must(link.Restore())
	s.eventually(shortTimeout, "the node is Ready", func(ctx context.Context) error { return s.checkNodeReady(ctx, corev1.ConditionTrue) })
	s.eventually(shortTimeout, "the deleted pods and their twins are gone", func(ctx context.Context) error {
		return errors.Join(s.checkPodGone(ctx, graceful), s.checkTwinGone(ctx, twinBefore[graceful]),
			s.checkTwinGone(ctx, twinBefore[forced]))
	})
	s.awaitRunning(prefix + "-early")
	s.awaitRunning(prefix + "-late")
	s.must(unchanged(s.ctx))
	for _, name := range untouched {
		s.must(s.checkTwinUntouched(s.ctx, twinBefore[name]))
	}
	pods, err := s.listPods(s.ctx)
	s.must(err)
	s.must(s.checkOneTwinEach(s.ctx, pods))
}

// expectNoTaintEviction verifies that a pod is not evicted, even if Kubernetes scheduled its eviction before Spillway
// could extend its toleration.
func (s *scenario) expectNoTaintEviction(name string) {
	s.Helper()
	s.eventually(shortTimeout, "the node has a NoExecute taint", func(ctx context.Context) error {
		node, err := s.getVirtualNode(ctx)
		if err == nil && !slices.ContainsFunc(node.Spec.Taints,
			func(t corev1.Taint) bool { return t.Effect == corev1.TaintEffectNoExecute }) {
			err = fmt.Errorf("it has %v", node.Spec.Taints)
		}
		return err
	})

	s.createPod(s.remotePod(name, func(pod *corev1.Pod) {
		pod.Spec.NodeName = nodeName
		withShortTolerations(&pod.Spec)
	}))

	framework.Consistently(s, 7*time.Second, "a pod that tolerates the taint for 5 s is not evicted", func(ctx context.Context) error {
		pod, err := s.getPod(ctx, name)
		if err == nil && pod.DeletionTimestamp != nil {
			err = errors.New("it was deleted")
		}
		return err
	})
}

// awaitLeaseRenewal waits for a renewal after since. Without renewals, Kubernetes would mark the node Unknown and evict
// its pods.
func (s *scenario) awaitLeaseRenewal(since time.Time) {
	s.Helper()
	s.eventually(shortTimeout, "the node's Lease is renewed", func(ctx context.Context) error {
		lease, err := s.consumer.Kube.CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(ctx, nodeName, getOptions())
		if s.checkNodeReady(ctx, corev1.ConditionTrue) == nil {
			s.Fatal("the node is Ready while the provider is unreachable")
		}
		if err == nil && lease.Spec.RenewTime.Time.Before(since) {
			err = fmt.Errorf("the last renewal was at %s", lease.Spec.RenewTime)
		}
		return err
	})
}
