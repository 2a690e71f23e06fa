//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/eviction"
)

// holdDrains is how long the provider lets home's budgets hold up a drain.
const holdDrains = 10 * time.Second

// drainWithBudget: a drain at the provider ends one pod at a time where home allows no more. Here none comes back, and when the provider's
// patience is over the drain goes on.
func (s *scenario) drainWithBudget() {
	s.whole()
	s.share(fmt.Sprintf(`{"holdDrainsSeconds":%d}`, int(holdDrains.Seconds())))
	s.Cleanup(func() { s.share(`{"holdDrainsSeconds":null}`) })
	budgets := s.consumer.Kube.PolicyV1().PodDisruptionBudgets(s.ns)
	_, err := budgets.Create(s.ctx, &policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: s.ns},
		Spec: policyv1.PodDisruptionBudgetSpec{
			MaxUnavailable: ptr.To(intstr.FromInt32(1)), Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}},
		},
	}, metav1.CreateOptions{})
	s.check(err)
	s.Cleanup(func() { s.check(budgets.Delete(s.ctx, "web", metav1.DeleteOptions{})) })
	remote := s.tenantNamespace(s.ns)
	s.eventually(soon, "the budget is at the provider", func(ctx context.Context) error {
		there, err := s.provider.Kube.PolicyV1().PodDisruptionBudgets(remote).Get(ctx, "web", getOptions())
		if err == nil && there.Status.DisruptionsAllowed != 1 {
			return fmt.Errorf("it lets %d pods end", there.Status.DisruptionsAllowed)
		}
		return err
	})

	s.cordonProvider(true, s.provider.Nodes...)
	s.Cleanup(func() { s.cordonProvider(false, s.provider.Nodes...) })
	begun := time.Now()
	if ended, err := s.evictTwins("web"); ended != 1 || !apierrors.IsTooManyRequests(err) {
		s.Errorf("the drain has ended %d pods at once, home allows 1: %v", ended, err)
	}
	s.eventually(holdDrains+soon, "the drain goes on", func(ctx context.Context) error {
		if ended, err := s.evictTwins("web"); ended == 0 {
			return errors.Join(errors.New("none was evicted"), err)
		}
		return nil
	})
	if took := time.Since(begun); took < holdDrains-time.Second {
		s.Errorf("it went on after %s, the provider has patience for %s", took, holdDrains)
	}
	s.cordonProvider(false, s.provider.Nodes...)
	s.whole()
}

// share changes what the provider says in its Peering.
func (s *scenario) share(patch string) {
	s.Helper()
	_, err := s.provider.Peerings.Patch(s.ctx, east, types.MergePatchType, fmt.Appendf(nil, `{"spec":{"share":%s}}`, patch), metav1.PatchOptions{})
	s.check(err)
}

// cordonProvider closes nodes of the provider to new pods, or opens them.
func (s *scenario) cordonProvider(closed bool, nodes ...string) {
	s.Helper()
	for _, node := range nodes {
		_, err := s.provider.Kube.CoreV1().Nodes().Patch(s.ctx, node, types.MergePatchType,
			fmt.Appendf(nil, `{"spec":{"unschedulable":%v}}`, closed), metav1.PatchOptions{})
		s.check(err)
	}
}

// evictTwins asks once for the end of every twin of an app that runs. It says how many were evicted, and why the last was not.
func (s *scenario) evictTwins(app string) (evicted int, last error) {
	s.Helper()
	twins, err := s.twins(s.ctx)
	s.check(err)
	for i := range twins {
		twin := &twins[i]
		if twin.Labels["app"] != app || twin.DeletionTimestamp != nil || !isTrue(twin, corev1.PodReady) {
			continue
		}
		if err := eviction.Evict(s.ctx, s.provider.Kube, twin, nil); err != nil {
			last = err
			continue
		}
		evicted++
	}
	return evicted, last
}
