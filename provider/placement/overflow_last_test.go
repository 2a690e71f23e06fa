package placement

import (
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestDecide_ExhaustedPoolIsLastChoice(t *testing.T) {
	web := replicas("web", 1, unschedulableFor(time.Minute))
	runPoolRows(t, map[string]poolRow{
		"another pool comes first": {nodes: cloud(exhausted("4"), growing("4")), pods: web, want: "1 Overflow cloud/b"},
		"no other has capacity":    {nodes: cloud(exhausted("4"), withFree(0, "4")), pods: web, want: "1 Overflow cloud/a", says: "is exhausted, but"},
		"up to its offer":          {nodes: cloud(exhausted("4")), pods: replicas("web", 41, unschedulableFor(time.Minute)), want: "40 Overflow cloud/a, 1 Wait"},
		"not before home's autoscaler": {nodes: cloud(exhausted("4")), burst: v1alpha1.Burst{ClusterAutoscaler: v1alpha1.AutoscalerLast},
			pods: replicas("web", 1, withGate), want: "1 Admit"},
	})
}

func TestDecide_Preempts(t *testing.T) {
	never := func(p *Pod) { p.Spec.PreemptionPolicy = new(corev1.PreemptNever) }
	with := func(batch int, pods ...Pod) []Pod {
		return slices.Concat(replicas("batch", batch, runningIn("a")), pods)
	}
	pay := func(options ...podOption) Pod { return newPod("pay-0", append(options, withPriority(10))...) }
	pending := unschedulableFor(time.Minute)
	refused := func(p *Pod) {
		hanging("cloud", "a", time.Minute)(p)
		p.Status.Conditions[0].Message = string(autoscaler.ScaleUpRefused) + "0/2 nodes are available: 2 Insufficient cpu."
	}
	pvc := func(p *Pod) {
		p.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{}}}}
	}
	preempted := func(ago time.Duration, victims int, uids ...types.UID) History {
		h := History{Preempted: map[types.UID]Return{}}
		for _, uid := range uids {
			h.Preempted[uid] = Return{Last: noon().Add(-ago), Failed: victims}
		}
		return h
	}
	one := cloud(growing("4"))
	runPoolRows(t, map[string]poolRow{
		"a full pool":          {nodes: one, pods: with(40, pay(pending)), want: "1 Overflow cloud/a", says: "can preempt"},
		"free capacity first":  {nodes: cloud(growing("4"), growing("4")), pods: with(40, pay(pending)), want: "1 Overflow cloud/b"},
		"the same priority":    {nodes: one, pods: with(40, newPod("web-0", pending)), want: "1 Wait"},
		"preemptionPolicy":     {nodes: one, pods: with(40, pay(pending, never), newPod("pay-1", pending, withPriority(10))), want: "1 Wait, 1 Overflow cloud/a"},
		"larger than any node": {nodes: one, pods: with(40, pay(pending, requesting("cpu", "5"))), want: "1 Wait"},
		"the policy's limit":   {nodes: one, peer: Peer{MaxPods: new(int32(40))}, pods: with(40, pay(pending)), want: "1 Wait"},
		"only as many as have victims": {nodes: one, want: "1 Overflow cloud/a, 1 Wait",
			pods: slices.Concat(with(1), replicas("pay", 39, runningIn("a"), withPriority(10)), replicas("more", 2, pending, withPriority(10)))},

		"the autoscaler's limit":      {nodes: one, pods: with(3, pay(refused)), want: "1 Preempt cloud/a", next: time.Minute},
		"a take-back comes first":     {nodes: one, home: "1", pods: with(3, pay(refused)), want: "1 TakeBack cloud/a"},
		"a node is starting":          {nodes: one, pods: with(3, pay(hanging("cloud", "a", time.Minute), nodeStarting))},
		"no victim is large enough":   {nodes: one, pods: with(3, pay(refused, requesting("cpu", "2")))},
		"it needs other nodes":        {nodes: one, pods: with(3, pay(refused, selecting("disk", "nvme")))},
		"no node matches it":          {nodes: one, pods: with(3, pay(hanging("cloud", "a", time.Minute), noNewNode))},
		"its volume decides the node": {nodes: one, pods: with(3, pay(refused, pvc))},
		"a second victim":             {nodes: one, history: preempted(time.Minute, 1, "uid-pay-0"), pods: with(3, pay(refused)), want: "1 Preempt cloud/a"},
		"victims have not helped": {nodes: one, history: preempted(time.Hour, maxVictims, "uid-pay-0"),
			pods: with(3, pay(refused), newPod("batch-9", pending)), want: "1 Overflow cloud/a"},
		"a victim is terminating": {nodes: one, pods: with(3, pay(refused), newPod("batch-9", runningIn("a"), terminating))},
		"the capacity is held for it": {nodes: one, history: preempted(time.Second, 1, "uid-pay-0"),
			pods: with(3, pay(refused), newPod("batch-9", pending)), want: "1 Wait", says: "for a pod with a higher priority"},
		"a victim that stayed is not tried again": {nodes: one, history: preempted(time.Minute, 1, "uid-pay-0", "uid-batch-0"), pods: with(1, pay(refused))},
	})
}

func TestDecide_SkipsWait(t *testing.T) {
	burst := v1alpha1.Burst{Wait: v1alpha1.BurstWaitIfCapacityExpected}
	pool := cloud(growing("4"), growing("4"))
	first := burst
	first.ClusterAutoscaler = v1alpha1.AutoscalerFirst
	web := func(n int, options ...podOption) []Pod {
		return replicas("web", n, append(options, unschedulableFor(0))...)
	}

	notReady := func(age time.Duration) []*corev1.Node {
		n := localNode("new", "8")
		n.CreationTimestamp = metav1.NewTime(noon().Add(-age))
		n.Status.Conditions = nil
		return append(slices.Clone(pool), n)
	}

	runPoolRows(t, map[string]poolRow{
		"home is full":       {nodes: pool, burst: burst, pods: web(2), want: "2 Overflow cloud/a"},
		"an existing policy": {nodes: pool, pods: web(1), next: defaultAfter},
		"one waits for a terminating pod": {nodes: pool, burst: burst, home: "1", pods: append(web(3), newPod("old-1", on("own"), terminating)),
			want: "2 Overflow cloud/a", next: defaultAfter},
		"it preempts at home":        {nodes: pool, burst: burst, pods: web(1, func(p *Pod) { p.Status.NominatedNodeName = "own" }), next: defaultAfter},
		"a node is joining":          {nodes: notReady(time.Minute), burst: burst, pods: web(1), next: defaultAfter},
		"a node has failed":          {nodes: notReady(time.Hour), burst: burst, pods: web(1), want: "1 Overflow cloud/a"},
		"home's autoscaler is first": {nodes: pool, burst: first, pods: web(1), next: defaultAutoscalerWait},
		"the wait between places":    {nodes: pool, burst: burst, pods: web(1, sentTo("cloud/a", 0)), next: defaultAfter},
	})
}

// A pod that fits at home only without the headroom returns late, unless the policy sets the headroom.
func TestSimulation_HeadroomEnds(t *testing.T) {
	for want, percent := range []*int32{new(int32(defaultHeadroomPercent)), nil} {
		web := &replicaSet{name: "web", replicas: 1}
		other := &replicaSet{name: "other", policy: -1, replicas: 20}
		s := newSimulation(t, "10", other)
		s.policies[0].Burst.ComeHome.HeadroomPercent = percent
		s.run(10*time.Second, nil)
		s.sets = append(s.sets, web)
		s.run(time.Minute, nil)
		other.replicas--
		s.run(headroomWindows*defaultStabilization-time.Second, nil)

		early := len(s.cameHome)
		s.run(time.Hour, nil)
		if home, _ := s.countPods(web); early > 0 || home != want || len(s.cameHome) != want {
			t.Errorf("%d early moves, %d in all, %d pods at home; want 0, %d and %d", early, len(s.cameHome), home, want, want)
		}
	}
}
