package placement

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func markedForTakeBack(p *Pod) { p.Annotations[v1alpha1.AnnotationTakeBack] = "taken back" }

func TestDecide_TakeBack(t *testing.T) {
	const taken = "1 TakeBack cloud/a"
	job := func(p *Pod) {
		p.OwnerReferences[0].APIVersion = "batch/v1"
		p.OwnerReferences[0].Kind = "Job"
		p.Movable = false
	}
	hangs := func(n int, ago time.Duration, options ...podOption) []Pod {
		return replicas("job", n, append([]podOption{hanging("cloud", "a", ago), job}, options...)...)
	}
	earlier := func(pool string, ago time.Duration, failed int) History {
		return History{TakenBack: map[string]Return{"uid-job spillway-cloud." + pool: {Last: noon().Add(-ago), Failed: failed}}}
	}
	refused := func(p *Pod) { p.Status.Conditions[0].Reason = v1alpha1.ReasonTwinRefused }
	cannotStart := func(p *Pod) { p.Status.Conditions[0].Reason = v1alpha1.ReasonTwinCannotStart }
	pvc := func(p *Pod) {
		p.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{}}}}
	}
	none := withFree(0, "4")
	full := cloud(none)
	second := cloud(none, withFree(2, "1"))
	unreachable := cloud(none)
	unreachable[0].Status.Conditions = nil
	runPoolRows(t, map[string]poolRow{
		"to home": {home: "1", nodes: full, pods: hangs(2, 30*time.Second), want: taken,
			says: "pool a of cloud has no node for it, and home has"},
		"too early":    {home: "1", nodes: full, pods: hangs(1, 20*time.Second), next: 10 * time.Second},
		"nowhere else": {nodes: cloud(withFree(5, "4")), pods: hangs(1, time.Hour)},
		"to another pool, as far as it has capacity": {nodes: second, pods: hangs(3, time.Minute),
			want: "2 TakeBack cloud/a", says: "pool b of cloud has"},
		"within the peer's limit": {nodes: second, peer: Peer{MaxPods: new(int32(1))}, pods: hangs(1, time.Minute),
			want: taken},
		"the policy forbids the other pool": {nodes: second, peer: Peer{Nodes: []string{"spillway-cloud.a"}}, pods: hangs(1, time.Minute)},
		"home is at the threshold": {home: "8", nodes: full, burst: threshold(1), pods: hangs(2, time.Minute),
			want: taken},
		"no threshold holds a pod that is kept at home": {home: "8", nodes: full, burst: threshold(0),
			pods: hangs(1, time.Minute, func(p *Pod) { p.KeptAtHome = "its Secret stays at home" }), want: taken},
		"a Deployment's pod gets one decision": {home: "8", nodes: full, pods: replicas("web", 1, hanging("cloud", "a", time.Hour)),
			want: taken},

		"a node is starting": {home: "1", nodes: cloud(growing("4")), pods: hangs(1, 10*time.Minute, nodeStarting), next: 30 * time.Second},
		"one Event counts for the pool": {home: "1", nodes: cloud(growing("4")),
			pods: append(hangs(1, time.Minute), newPod("web-1", hanging("cloud", "a", time.Minute), nodeStarting))},
		"also for an exhausted one": {home: "1", nodes: cloud(exhausted("4")), pods: hangs(1, time.Minute, nodeStarting)},
		"after startsWithin": {home: "1", nodes: cloud(growing("4")), pods: hangs(1, 10*time.Minute+30*time.Second, nodeStarting),
			want: taken},
		"no sign of a node, too early":         {home: "1", nodes: cloud(growing("4")), pods: hangs(1, 20*time.Second), next: 10 * time.Second},
		"no sign, and home has capacity":       {home: "1", nodes: cloud(growing("4")), pods: hangs(1, 30*time.Second), want: taken},
		"no sign, and another pool has a node": {nodes: cloud(growing("4"), withFree(1, "1")), pods: hangs(1, 30*time.Second), want: taken},
		"no sign, and another pool could grow": {nodes: cloud(growing("4"), growing("4")), pods: hangs(1, 10*time.Minute), next: 30 * time.Second},
		"the autoscaler refuses": {nodes: cloud(growing("4"), growing("4")), want: taken, says: "cannot add a node for it, and pool b",
			pods: append(hangs(1, 0, noNewNode), newPod("web-1", hanging("cloud", "a", time.Minute), nodeStarting))},
		"not to an exhausted pool": {nodes: cloud(growing("4"), exhausted("4")), pods: hangs(1, time.Minute, noNewNode)},
		"not between two that refuse": {nodes: cloud(growing("4"), growing("4")),
			pods: append(hangs(1, 0, noNewNode), newPod("job-9", hanging("cloud", "b", 0), job, noNewNode))},
		"exhaustion ends it": {home: "1", nodes: cloud(exhausted("4")), pods: hangs(1, time.Minute), want: taken},
		"a refused twin": {home: "1", nodes: cloud(growing("4")), pods: hangs(1, time.Minute, refused), want: taken,
			says: "refuses it"},
		"a twin that cannot start": {home: "1", nodes: cloud(growing("4")), pods: hangs(1, time.Minute, cannotStart), want: taken,
			says: "cannot start it"},
		"one of Allowed":             {home: "1", nodes: full, pods: hangs(1, time.Minute, cannotStart, steered(false)), want: taken},
		"one that fits nowhere else": {nodes: full, pods: hangs(1, time.Hour, cannotStart)},
		"an unreachable peer":        {home: "1", nodes: unreachable, pods: hangs(1, time.Minute)},
		"a PVC":                      {home: "1", nodes: full, pods: hangs(1, time.Minute, pvc)},
		"unknown controller":         {home: "1", nodes: full, pods: hangs(1, time.Minute, func(p *Pod) { p.OwnerReferences[0].Kind = "Workflow" })},
		"no controller":              {home: "1", nodes: full, pods: hangs(1, time.Minute, func(p *Pod) { p.OwnerReferences = nil })},
		"a Migration":                {home: "1", nodes: full, pods: hangs(1, time.Minute, func(p *Pod) { p.Migrating = true })},
		"a template with a peer":     {home: "1", nodes: full, pods: hangs(1, time.Minute, selecting(v1alpha1.LabelPeer, "cloud"))},

		"Allowed, to home":         {home: "1", nodes: full, pods: hangs(1, time.Minute, steered(false)), want: taken},
		"Always, not to home":      {home: "1", nodes: full, pods: hangs(1, time.Minute, steered(true))},
		"Always, to another pool":  {nodes: second, pods: hangs(3, time.Minute, steered(true)), want: "2 TakeBack cloud/a"},
		"a template with nodeName": {home: "1", nodes: full, pods: hangs(1, time.Minute, steered(false), func(p *Pod) { p.Spec.Tolerations = nil })},

		"marked pods keep their reservation": {nodes: second, history: earlier("a", 10*time.Second, 0),
			pods: append(hangs(2, time.Minute), newPod("job-9", hanging("cloud", "a", time.Minute), markedForTakeBack)),
			want: taken},
		"pending replacements come first": {nodes: second, pods: append(hangs(2, time.Minute), newPod("job-9")), want: taken},
		"replacements may not exist yet":  {nodes: second, history: earlier("a", time.Second, 0), pods: hangs(1, time.Minute), next: 4 * time.Second},
		"the replacement avoids the pool": {nodes: cloud(growing("4"), growing("4")), history: earlier("a", time.Minute, 0),
			pods: replicas("job", 1, unschedulableFor(time.Minute)), want: "1 Overflow cloud/b"},
		"unless no other has capacity": {nodes: cloud(growing("4"), none), history: earlier("a", time.Minute, 0),
			pods: replicas("job", 1, unschedulableFor(time.Minute)), want: "1 Overflow cloud/a"},
		"not back to where it came from": {nodes: second, history: earlier("b", time.Minute, 0), pods: hangs(1, time.Minute)},
		"two pools do not swap pods": {nodes: cloud(withFree(2, "4"), withFree(2, "4")),
			pods: append(hangs(1, time.Minute), newPod("job-9", hanging("cloud", "b", time.Minute), job))},
		"a replacement in the same pool waits longer": {home: "1", nodes: full, history: earlier("a", 2*time.Minute, 1),
			pods: hangs(1, time.Minute, createdAgo(90*time.Second)), next: time.Minute},
	})
}
