package placement

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// podsIn returns a pod of one controller for each letter of states: Ready, moving, starting, terminating,
// disconnected, or unschedulable for long.
func podsIn(place, kind, states string, now time.Time) (pods []*corev1.Pod) {
	for i, state := range states {
		name := fmt.Sprint(place, "-", i)
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name), CreationTimestamp: metav1.NewTime(now),
			OwnerReferences: []metav1.OwnerReference{{Kind: kind, UID: "owner", Controller: new(true)}}}}
		pod.Labels = map[string]string{"pod-template-hash": "7"}

		switch state {
		case 'm':
			pod.Labels[v1alpha1.LabelMoving] = "owner"
			fallthrough
		case 'R':
			pod.Status.Phase = corev1.PodRunning
			pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(now)}}
		case 'd':
			pod.Status.Phase = corev1.PodRunning
			pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady}}
			disconnect(pod)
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
	const (
		stateful = "StatefulSet"
		evict    = removal.Evict
		release  = removal.Release
	)
	recreate := Workload{Kind: kindDeployment, Replicas: 8, NoSurge: true}
	for name, row := range map[string]struct {
		kind, pods, others                 string
		workload                           Workload
		unreachable, force, stranded, full bool
		want                               []any // a Method or a Hold for each of pods
	}{
		"a quarter at a time":          {pods: "RRR", others: "RRRRR", workload: Workload{Replicas: 8}, want: []any{HoldWorkload, release, release}},
		"a single replica":             {pods: "R", workload: Workload{Replicas: 1}, want: []any{release}},
		"its replacement starts":       {pods: "m", others: "s", workload: Workload{Replicas: 1}, want: []any{HoldWorkload}},
		"its replacement is Ready":     {pods: "m", others: "R", workload: Workload{Replicas: 1}, full: true, want: []any{evict}},
		"its ReplicaSet is gone":       {pods: "m", want: []any{removal.Delete}},
		"a full quota":                 {pods: "R", workload: Workload{Replicas: 1, Refused: "quota"}, want: []any{HoldQuota}},
		"a full quota, forced":         {pods: "R", workload: Workload{Replicas: 1, Refused: "quota"}, force: true, want: []any{evict}},
		"a surge needs no capacity":    {pods: "R", workload: Workload{Replicas: 1}, full: true, want: []any{release}},
		"no capacity":                  {kind: stateful, pods: "R", full: true, want: []any{HoldCapacity}},
		"no capacity, forced":          {kind: stateful, pods: "R", full: true, force: true, want: []any{evict}},
		"Recreate":                     {pods: "RR", others: "RRRRRR", workload: recreate, want: []any{HoldWorkload, evict}},
		"Recreate, and one terminates": {pods: "Rt", others: "RRRRRRR", workload: recreate, want: []any{HoldWorkload, HoldTerminating}},
		"an unknown workload":          {pods: "RR", others: "RRRRRR", want: []any{evict, evict}},
		"a StatefulSet":                {kind: stateful, pods: "RR", others: "RRRRRR", want: []any{HoldWorkload, evict}},
		"a Job":                        {kind: "Job", pods: "RR", want: []any{evict, evict}},
		"a pod that is not Ready":      {pods: "sR", want: []any{evict, HoldWorkload}},
		"no network":                   {pods: "ddd", workload: Workload{Replicas: 3}, want: []any{HoldWorkload, HoldWorkload, evict}},
		"no network, forced":           {pods: "dd", force: true, want: []any{removal.Delete, removal.Delete}},
		"no network, one terminates":   {pods: "dt", others: "s", workload: Workload{Replicas: 2}, want: []any{HoldWorkload, HoldTerminating}},
		"no network, a StatefulSet":    {kind: stateful, pods: "dd", want: []any{HoldWorkload, evict}},
		"no replacement yet":           {pods: "R", workload: Workload{Replicas: 2}, want: []any{HoldWorkload}},
		"a replacement starts, forced": {pods: "R", others: "s", force: true, want: []any{HoldWorkload}},
		"within minReadySeconds":       {pods: "R", others: "R", workload: Workload{Replicas: 2, MinReady: time.Minute}, want: []any{HoldWorkload}},
		"home is full":                 {pods: "R", others: "u", want: []any{HoldStalled}},
		"home is full, forced":         {pods: "R", others: "u", force: true, want: []any{removal.Delete}},
		"no other place":               {pods: "Rs", stranded: true, want: []any{HoldNoPlace, evict}},
		"no other place, forced":       {pods: "RR", stranded: true, force: true, want: []any{removal.Delete, removal.Delete}},
		"unreachable":                  {pods: "Rt", unreachable: true, want: []any{evict, removal.ForceDelete}},
		"an unreachable StatefulSet":   {kind: stateful, pods: "Rts", unreachable: true, want: []any{HoldTwinMayRun, HoldTwinMayRun, HoldTwinMayRun}},
		"unreachable, and forced":      {kind: stateful, pods: "Rt", unreachable: true, force: true, want: []any{removal.ForceDelete, removal.ForceDelete}},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			kind := cmp.Or(row.kind, "ReplicaSet")
			d := Departure{Pods: podsIn("peer", kind, row.pods, now), Others: podsIn("home", kind, row.others, now), Now: now,
				Unreachable: row.unreachable, Force: row.force, Stranded: func(*corev1.Pod) bool { return row.stranded },
				Reserve: func(*corev1.Pod) bool { return !row.full }}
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
