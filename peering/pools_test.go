package peering

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// borrowing returns the Peering cloud, whose own node is far.
func borrowing(pools ...string) *v1alpha1.Peering {
	p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}, Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{NodeName: "far"}}}
	for _, name := range pools {
		p.Spec.Borrow.Pools = append(p.Spec.Borrow.Pools, v1alpha1.BorrowedPool{Name: name})
	}
	return p
}

// offering returns the status of a provider whose pools have 10, 20, ... CPUs, on nodes of 4.
func offering(pools ...string) *v1alpha1.PeeringStatus {
	status := &v1alpha1.PeeringStatus{Offer: peeringtest.List("10", "10Gi")}
	for i, name := range pools {
		status.Pools = append(status.Pools, v1alpha1.PoolStatus{
			Name: name, Offer: peeringtest.List(fmt.Sprint(10*(i+1)), "10Gi"),
			Capacity: v1alpha1.PoolCapacity{LargestNode: peeringtest.List("4", "1Gi")},
		})
	}
	return status
}

func describeNodes(nodes []nodepool.Node) (out []string) {
	for _, n := range nodes {
		s := fmt.Sprintf("%s pool=%s cpu=%s largest=%s", n.Name, n.Labels[v1alpha1.LabelPool], n.Offer.Cpu(),
			n.Labels[v1alpha1.LabelMaxPodPrefix+"cpu"])
		if n.Info != nil {
			s += fmt.Sprint(" order=", n.Info.Order)
		}

		for _, taint := range n.Taints {
			s += " taint=" + taint.Value
		}

		if n.Removed {
			s += " removed"
		}
		out = append(out, s)
	}

	return out
}

func TestPoolNodes(t *testing.T) {
	withoutPools := offering()
	withoutPools.Capacity = &v1alpha1.PoolCapacity{LargestNode: peeringtest.List("2", "1Gi")}
	for name, row := range map[string]struct {
		borrow *v1alpha1.Peering
		remote *v1alpha1.PeeringStatus
		want   []string
	}{
		"an older provider":            {borrowing(), offering(), []string{"far pool= cpu=10 largest=10000"}},
		"pools from an older provider": {borrowing("a", "b"), offering(), []string{"far pool= cpu=10 largest=10000"}},
		"a provider without pools":     {borrowing(), withoutPools, []string{"far pool= cpu=10 largest=2000 order=0"}},
		"no pool is named":             {borrowing(), offering("a", "b"), []string{"far pool=a cpu=10 largest=4000 order=0"}},
		"one pool is named":            {borrowing("b"), offering("a", "b"), []string{"far pool=b cpu=20 largest=4000 order=0"}},
		"two pools, in the consumer's order": {borrowing("b", "a"), offering("a", "b", "c"), []string{
			"far pool=b cpu=20 largest=4000 order=0 taint=b", "far.a pool=a cpu=10 largest=4000 order=1 taint=a",
		}},
		"an unknown pool has no node": {borrowing("a", "x"), offering("a"), []string{"far pool=a cpu=10 largest=4000 order=0 taint=a"}},
		"the first pool is unknown": {borrowing("x", "a"), offering("a"), []string{
			"far pool=x cpu=0 largest= taint=x removed", "far.a pool=a cpu=10 largest=4000 order=1 taint=a",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, describeNodes(poolNodes(row.borrow, row.remote))); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}

func TestPoolNodes_LabelsTaintsAndTerms(t *testing.T) {
	p := borrowing("gpu")
	remote := offering("gpu")
	p.Spec.Borrow.Labels = map[string]string{"team": "a", "spillway.dev/price": "1", v1alpha1.LabelMaxPodPrefix + "cpu": "99"}
	p.Spec.Borrow.Pools[0].Labels = map[string]string{"spillway.dev/price": "3", v1alpha1.LabelPool: "other"}
	p.Spec.Borrow.Pools[0].Taints = []string{"arch=arm64", "amd.com/gpu=ours"}
	pool := &remote.Pools[0]
	pool.NodeLabels = map[string]string{corev1.LabelTopologyZone: "z", "team": "of the provider"}
	pool.PriorityClassName = "scale-up"
	pool.NodeSelector = map[string]string{"gpu": "a100"}
	pool.Taints = []string{"dedicated=ml", "nvidia.com/gpu", "amd.com/gpu=theirs"}
	pool.Offer["amd.com/gpu"] = resource.MustParse("1")
	pool.Capacity.Grows = &v1alpha1.PoolGrowth{UpTo: corev1.ResourceList{"nvidia.com/gpu": resource.MustParse("8")}}

	got := poolNodes(p, sanitizeRemoteStatus(remote, nil))[0]
	wantLabels := map[string]string{
		"team": "a", "spillway.dev/price": "3", v1alpha1.LabelPool: "gpu", corev1.LabelTopologyZone: "z", v1alpha1.LabelZone: "z",
		v1alpha1.LabelMaxPodPrefix + "cpu": "4000", v1alpha1.LabelMaxPodPrefix + "memory": "1073741824",
	}
	wantTaints := []corev1.Taint{nodepool.ParseTaint("arch=arm64"), nodepool.ParseTaint("amd.com/gpu=ours"), nodepool.ParseTaint("nvidia.com/gpu")}
	wantTerms := nodepool.Terms{PriorityClass: "scale-up", NodeSelector: pool.NodeSelector, Taints: pool.Taints}
	if diff := cmp.Diff([]any{wantLabels, wantTaints, wantTerms}, []any{got.Labels, got.Taints, got.Terms}); diff != "" {
		t.Errorf("labels, taints and terms (-want +got):\n%s", diff)
	}
}

func TestConditions_PoolsOffered(t *testing.T) {
	withoutPools := offering()
	withoutPools.Capacity = &v1alpha1.PoolCapacity{}
	for name, row := range map[string]struct {
		borrow *v1alpha1.Peering
		remote *v1alpha1.PeeringStatus
		want   string // empty: no condition
	}{
		"all pools are offered":    {borrowing("a"), offering("a", "b"), ""},
		"no pool is named":         {borrowing(), offering(), ""},
		"there is no offer yet":    {borrowing("a"), &v1alpha1.PeeringStatus{}, ""},
		"unknown names":            {borrowing("x", "a", "y"), offering("a", "b"), "names x, y, but the provider offers only a, b: use"},
		"a provider without pools": {borrowing("a"), withoutPools, "or set spec.share.pools of its Peering home"},
		"an older provider":        {borrowing("a"), offering(), "upgrade Spillway there"},
	} {
		t.Run(name, func(t *testing.T) {
			conditions := computeConditions(nil, consumerObservation(func(o *observation) {
				o.spec.Borrow = row.borrow.Spec.Borrow
				o.link.Remote.Status = *row.remote
			}))

			got := meta.FindStatusCondition(conditions, v1alpha1.ConditionPoolsOffered)
			if (got == nil) != (row.want == "") || (got != nil && (got.Status != metav1.ConditionFalse || !strings.Contains(got.Message, row.want))) {
				t.Errorf("%s: condition %+v, want %q", name, got, row.want)
			}
			if !meta.IsStatusConditionTrue(conditions, v1alpha1.ConditionReady) {
				t.Errorf("%s: the Peering is not Ready", name)
			}
		})
	}
}

func TestCommonNode_Pools(t *testing.T) {
	other := borrowing()
	other.UID = "other"
	other.Spec.Borrow.NodeName = "far.gpu"
	if got := commonNode(borrowing("cpu", "gpu"), other); got != "far.gpu" {
		t.Errorf("the common node is %q, want far.gpu", got)
	}
	if got := commonNode(borrowing("gpu", "cpu"), other); got != "" {
		t.Errorf("the common node is %q, but the first pool has the Peering's own node", got)
	}
}

func TestTotalOffer(t *testing.T) {
	for want, status := range map[float64]*v1alpha1.PeeringStatus{10: offering(), 30: offering("a", "b")} {
		t.Run(fmt.Sprint(want), func(t *testing.T) {
			if got := totalOffer(status)[corev1.ResourceCPU]; got != want {
				t.Errorf("%v CPUs, want %v", got, want)
			}
		})
	}
}
