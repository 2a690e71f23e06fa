//go:build linux

package pools

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// testAddPools starts without pools, adds two while pods run on the nodes of both, and removes the second again.
func testAddPools(s *scenario) {
	s.addPoolNodes(s.provider, "a", nodes{count: 1, cpu: 4})
	s.addPoolNodes(s.provider, "b", nodes{count: 1, cpu: 4})
	whole := s.borrowAll(8)
	s.always()
	history := s.record()
	s.deploy(workload{name: "web", pods: 2, cpu: 3})
	s.await("web", counts{whole.node: 2})
	s.expectNoTraceOfPools(whole, 8)
	before := uids(s.twins("web"))

	a := s.sharePool(s.provider, pool{name: "a"})
	b := s.sharePool(s.provider, pool{name: "b"})
	first := s.borrowPool(s.provider, a.Name, nil)
	second := s.borrowPool(s.provider, b.Name, nil)
	if first.node != whole.node {
		s.Fatalf("the first pool has the node %s, want %s", first.node, whole.node)
	}
	s.awaitOffer(first, 6) // the pods that run stay offered
	s.awaitOffer(second, 1)
	s.deploy(workload{name: "new", pods: 1, cpu: 1, spec: "nodeSelector: {" + v1alpha1.LabelPool + ": " + b.Name + "}"})
	s.await("new", counts{second.node: 1})
	s.expectTwinsOn("new", poolLabel, "b")

	s.updatePeering(s.home, s.provider, func(spec *v1alpha1.PeeringSpec) { spec.Borrow.Pools = spec.Borrow.Pools[:1] })
	s.awaitStable("new", counts{second.node: 1})
	s.scale("new", 0)
	s.eventually("the node of the removed pool goes with its last pod", func(ctx context.Context) error {
		if _, err := s.home.Kube.CoreV1().Nodes().Get(ctx, second.node, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			return errors.Join(errors.New("it still exists"), err)
		}
		return nil
	})
	s.await("web", counts{whole.node: 2})
	s.expectNoneReplaced(history, "web", 2)
	if diff := cmp.Diff(before, uids(s.twins("web"))); diff != "" {
		s.Errorf("twins were replaced (-before +after):\n%s", diff)
	}
}

func uids(pods []corev1.Pod) (out []types.UID) {
	for _, pod := range pods {
		out = append(out, pod.UID)
	}
	return slices.Sorted(slices.Values(out))
}

// expectNoTraceOfPools checks the virtual node, the quota and the twins of the workload web.
func (s *scenario) expectNoTraceOfPools(at place, cpu int) {
	s.Helper()
	node := s.awaitOffer(at, cpu)
	want := []corev1.Taint{{Key: v1alpha1.TaintVirtualNode, Value: s.provider.Name(), Effect: corev1.TaintEffectNoSchedule}}
	if !slices.Equal(node.Spec.Taints, want) || node.Labels[v1alpha1.LabelPool] != "" {
		s.Errorf("node %s has the taints %v and the labels %v", node.Name, node.Spec.Taints, node.Labels)
	}

	twins := s.twins("web")
	for _, twin := range twins {
		if spec := twin.Spec; spec.PriorityClassName != v1alpha1.TenantPriorityClass || twin.Labels[v1alpha1.LabelPool] != "" ||
			len(spec.NodeSelector) > 0 || (spec.Affinity != nil && spec.Affinity.NodeAffinity != nil) {
			s.Errorf("twin %s has the class %q, the labels %v, the selector %v and the affinity %v", twin.Name, spec.PriorityClassName,
				twin.Labels, spec.NodeSelector, spec.Affinity)
		}
	}

	s.eventually("the quota is the offer", func(ctx context.Context) error {
		quotas, err := s.provider.Kube.CoreV1().ResourceQuotas(twins[0].Namespace).List(ctx, metav1.ListOptions{})
		if err == nil && !slices.ContainsFunc(quotas.Items, func(q corev1.ResourceQuota) bool {
			return q.Spec.Hard.Name(corev1.ResourceRequestsCPU, "").CmpInt64(int64(cpu)) == 0
		}) {
			err = fmt.Errorf("the quotas are %v", quotas.Items)
		}
		return err
	})
}

// awaitUnknownPool waits until the consumer's Peering reports a pool that is not offered.
func (s *scenario) awaitUnknownPool(parts ...string) {
	s.Helper()
	s.eventually("the Peering reports the unknown pool", func(ctx context.Context) error {
		p, err := s.consumer.Peerings.Get(ctx, s.provider.Name(), metav1.GetOptions{})
		if err != nil {
			return err
		}

		c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionPoolsOffered)
		if c == nil || c.Reason != v1alpha1.ReasonUnknownPool || !containsAll(c.Message, parts...) ||
			!meta.IsStatusConditionTrue(p.Status.Conditions, v1alpha1.ConditionReady) {
			return fmt.Errorf("the conditions are %v", p.Status.Conditions)
		}
		return nil
	})
}

func TestOlderPeer(t *testing.T) {
	t.Parallel()
	f := shared.Get(t)
	if f.old == nil {
		t.Skip(lab.ErrNoHistory)
	}
	t.Run("an older provider is one node", func(t *testing.T) {
		s := newScenarioOf(t, f.home, f.old)
		s.must(s.home.peer(s.ctx, s.old))
		at := s.lend(nodes{count: 2, cpu: 4})
		s.always()
		s.deploy(workload{name: "web", pods: 3, cpu: 1})
		s.await("web", counts{at.node: 3})
		s.expectNoTraceOfPools(at, 8)

		s.borrowPool(s.old, "gpu", nil)
		s.awaitUnknownPool("gpu", "too old for pools")
		s.burst()
		s.deploy(workload{name: "peak", pods: 6, cpu: 1})
		s.awaitStable("peak", counts{at.node: 5, unbound: 1})
		s.await("web", counts{at.node: 3})
	})
	t.Run("an older consumer gets the first pool", func(t *testing.T) {
		s := newScenarioOf(t, f.old, f.cloud)
		s.must(s.old.peer(s.ctx, s.cloud))
		s.addNodePool("web", "small", 1000)
		s.sharePool(s.cloud, pool{name: "web", grows: "upTo: {cpu: 6, memory: 64Gi}, nodeSize: {cpu: 3, memory: 15Gi}"})
		s.sharePool(s.cloud, pool{name: "other", nodes: nodes{count: 1, cpu: 32}})
		at := s.borrowAll(6)
		s.burst()
		s.deploy(workload{name: "web", pods: 7, cpu: 1})
		s.await("web", counts{at.node: 6, unbound: 1})
		s.expectTwinsOn("web", poolLabel, "web")
	})
}

// testThreeConsumers has three consumers that want 50 pods each, from a provider with capacity for 90.
func testThreeConsumers(s *scenario) {
	at := s.lend(nodes{count: 9, cpu: 10})
	all := []*scenario{s}
	for _, consumer := range []*cluster{s.cloud, s.mixed} {
		s.must(consumer.peer(s.ctx, s.provider))
		s.Cleanup(func() {
			_, err := consumer.spillway(s.ctx, "unpeer", s.provider.Name(), "--remote-context", s.provider.Name(), "--force")
			s.must(err)
		})
		other := newScenarioOf(s.T, consumer, s.provider)
		other.borrowAll(90)
		all = append(all, other)
	}
	for _, c := range all {
		c.burst()
	}
	for _, c := range all {
		c.deploy(workload{name: "web", pods: 50, cpu: 1})
	}
	var largest *scenario
	isFull := func(ctx context.Context) error {
		var each []counts
		running := 0
		most := 0
		for _, c := range all {
			got, err := c.count(ctx, "web")
			if err != nil {
				return err
			}
			each = append(each, got)
			running = running + got[at.node]
			if got[at.node] > most {
				largest = c
				most = got[at.node]
			}
		}
		if running != 90 {
			return fmt.Errorf("the consumers have %v", each)
		}
		s.Logf("the consumers have %v", each)
		return nil
	}
	s.eventually("90 pods run", isFull)

	leaving := largest
	leaving.scale("web", 0)
	leaving.await("web", counts{})
	s.eventually("the others use the capacity that one has freed", isFull)
}
