package removal

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// podsIn returns a pod of one controller for each letter of states: Ready, starting, terminating, or unschedulable for long.
func podsIn(place, kind, states string, now time.Time) (pods []*corev1.Pod) {
	for i, state := range states {
		name := fmt.Sprint(place, i)
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name), CreationTimestamp: metav1.NewTime(now),
			OwnerReferences: []metav1.OwnerReference{{Kind: kind, UID: "owner", Controller: new(true)}}}}
		switch state {
		case 'R':
			pod.Status.Phase = corev1.PodRunning
			pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(now)}}
		case 't':
			pod.DeletionTimestamp = &pod.CreationTimestamp
		case 'u':
			pod.CreationTimestamp = metav1.NewTime(now.Add(-scheduleTimeout))
		}
		pods = append(pods, pod)
	}
	return pods
}

func TestVacate(t *testing.T) {
	const stateful = "StatefulSet"
	for name, row := range map[string]struct {
		kind, pods, others           string
		workload                     Workload
		unreachable, force, stranded bool
		want                         []any // a Method or a Hold for each of pods
	}{
		"within maxUnavailable":        {pods: "RRR", workload: Workload{Replicas: 3, MaxUnavailable: 2}, want: []any{HoldWorkload, Evict, Evict}},
		"maxUnavailable is 0":          {pods: "RR", workload: Workload{Replicas: 2}, want: []any{HoldWorkload, Evict}},
		"an unknown workload":          {pods: "RR", others: "RRRRRR", want: []any{Evict, Evict}},
		"a StatefulSet":                {kind: stateful, pods: "RR", others: "RRRRRR", want: []any{HoldWorkload, Evict}},
		"a Job":                        {kind: "Job", pods: "RR", want: []any{Evict, Evict}},
		"a pod that is not Ready":      {pods: "sR", want: []any{Evict, HoldWorkload}},
		"no replacement yet":           {pods: "R", workload: Workload{Replicas: 2}, want: []any{HoldWorkload}},
		"a replacement starts, forced": {pods: "R", others: "s", force: true, want: []any{HoldWorkload}},
		"within minReadySeconds":       {pods: "R", others: "R", workload: Workload{Replicas: 2, MinReady: time.Minute}, want: []any{HoldWorkload}},
		"a replaced pod terminates":    {pods: "Rt", others: "R", workload: Workload{Replicas: 2}, want: []any{Evict, HoldTerminating}},
		"the same with Recreate":       {pods: "Rt", others: "R", workload: Workload{Replicas: 2, StopsFirst: true}, want: []any{HoldWorkload, HoldTerminating}},
		"home is full":                 {pods: "R", others: "u", want: []any{HoldStalled}},
		"home is full, forced":         {pods: "R", others: "u", force: true, want: []any{Delete}},
		"no other place":               {pods: "Rs", stranded: true, want: []any{HoldNoPlace, Evict}},
		"no other place, forced":       {pods: "RR", stranded: true, force: true, want: []any{Delete, Delete}},
		"unreachable":                  {pods: "Rt", unreachable: true, want: []any{Evict, ForceDelete}},
		"an unreachable StatefulSet":   {kind: stateful, pods: "Rts", unreachable: true, want: []any{HoldTwinMayRun, HoldTwinMayRun, HoldTwinMayRun}},
		"unreachable, and forced":      {kind: stateful, pods: "Rt", unreachable: true, force: true, want: []any{ForceDelete, ForceDelete}},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			kind := cmp.Or(row.kind, "ReplicaSet")
			d := Departure{Pods: podsIn("peer", kind, row.pods, now), Others: podsIn("home", kind, row.others, now), Now: now,
				Unreachable: row.unreachable, Force: row.force, Stranded: func(*corev1.Pod) bool { return row.stranded }}
			if row.workload.Replicas > 0 {
				d.Workloads = map[types.UID]Workload{"owner": row.workload}
			}

			steps, held := Vacate(d)
			var got []any
			for _, pod := range d.Pods {
				got = append(got, held[pod.UID])
			}
			for _, step := range steps {
				got[slices.Index(d.Pods, step.Pod)] = step.Method
			}

			if !slices.Equal(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}
