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

	"github.com/spillway-dev/spillway/internal/runtime/eviction"
)

// drainHoldTimeout is how long the provider lets home's PodDisruptionBudgets block a drain.
const drainHoldTimeout = 10 * time.Second

// testDrainWithBudget verifies that a drain in the provider evicts only as many pods as home's budget allows. No
// replacement can start here, so the drain continues only after drainHoldTimeout.
func (s *scenario) testDrainWithBudget() {
	s.awaitAllRunning()
	s.patchShare(fmt.Sprintf(`{"holdDrainsSeconds":%d}`, int(drainHoldTimeout.Seconds())))
	s.Cleanup(func() { s.patchShare(`{"holdDrainsSeconds":null}`) })
	budgets := s.consumer.Kube.PolicyV1().PodDisruptionBudgets(s.ns)
	_, err := budgets.Create(s.ctx, &policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: s.ns},
		Spec: policyv1.PodDisruptionBudgetSpec{
			MaxUnavailable: ptr.To(intstr.FromInt32(1)), Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}},
		},
	}, metav1.CreateOptions{})
	s.must(err)
	s.Cleanup(func() { s.must(budgets.Delete(s.ctx, "web", metav1.DeleteOptions{})) })
	remote := s.awaitTenantNamespace(s.ns)
	s.eventually(shortTimeout, "the budget is reflected to the provider", func(ctx context.Context) error {
		budget, err := s.provider.Kube.PolicyV1().PodDisruptionBudgets(remote).Get(ctx, "web", getOptions())
		if err == nil && budget.Status.DisruptionsAllowed != 1 {
			return fmt.Errorf("it allows %d disruptions", budget.Status.DisruptionsAllowed)
		}
		return err
	})

	s.cordonProvider(true, s.provider.Nodes...)
	s.Cleanup(func() { s.cordonProvider(false, s.provider.Nodes...) })
	start := time.Now()
	if evicted, err := s.evictTwins("web"); evicted != 1 || !apierrors.IsTooManyRequests(err) {
		s.Errorf("the drain evicted %d pods at once, want 1: %v", evicted, err)
	}
	s.eventually(drainHoldTimeout+shortTimeout, "the drain continues", func(ctx context.Context) error {
		if evicted, err := s.evictTwins("web"); evicted == 0 {
			return errors.Join(errors.New("no twin was evicted"), err)
		}
		return nil
	})
	if took := time.Since(start); took < drainHoldTimeout-time.Second {
		s.Errorf("the drain continued after %s, want it blocked for %s", took, drainHoldTimeout)
	}
	s.cordonProvider(false, s.provider.Nodes...)
	s.awaitAllRunning()
}

// patchShare applies a merge patch to spec.share of the provider's Peering.
func (s *scenario) patchShare(patch string) {
	s.Helper()
	_, err := s.provider.Peerings.Patch(s.ctx, east, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"share":%s}}`, patch), metav1.PatchOptions{})
	s.must(err)
}

// cordonProvider cordons or uncordons nodes of the provider.
func (s *scenario) cordonProvider(unschedulable bool, nodes ...string) {
	s.Helper()
	for _, node := range nodes {
		_, err := s.provider.Kube.CoreV1().Nodes().Patch(s.ctx, node, types.MergePatchType,
			fmt.Appendf(nil, `{"spec":{"unschedulable":%v}}`, unschedulable), metav1.PatchOptions{})
		s.must(err)
	}
}

// evictTwins tries once to evict every Ready twin of an app. It returns the number of evictions and the last error.
func (s *scenario) evictTwins(app string) (evicted int, lastErr error) {
	s.Helper()
	twins, err := s.listTwins(s.ctx)
	s.must(err)
	for i := range twins {
		twin := &twins[i]
		if twin.Labels["app"] != app || twin.DeletionTimestamp != nil || !isConditionTrue(twin, corev1.PodReady) {
			continue
		}
		if err := eviction.Evict(s.ctx, s.provider.Kube, twin, nil); err != nil {
			lastErr = err
			continue
		}
		evicted++
	}

	return evicted, lastErr
}
