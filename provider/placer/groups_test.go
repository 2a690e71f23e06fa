package placer

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	schedulingv1beta1 "k8s.io/api/scheduling/v1beta1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func groupObjects() []runtime.Object {
	job := func(name string, parallelism int32, completions *int32, succeeded int32) *batchv1.Job {
		return &batchv1.Job{ObjectMeta: cachedMeta(name, nil), Status: batchv1.JobStatus{Succeeded: succeeded},
			Spec: batchv1.JobSpec{Parallelism: &parallelism, Completions: completions}}
	}
	gang := &schedulingv1beta1.PodGroup{ObjectMeta: cachedMeta("gang", nil)}
	basic := &schedulingv1beta1.PodGroup{ObjectMeta: cachedMeta("basic", nil)}
	gang.Spec.SchedulingPolicy.Gang = &schedulingv1beta1.GangSchedulingPolicy{MinCount: 6}

	failing := job("failing", 8, new(int32(8)), 2)
	failing.Status.FailedIndexes = new("0,3-5")
	return []runtime.Object{
		job("workers", 8, new(int32(100)), 0), job("ending", 8, new(int32(10)), 7), job("queue", 2, nil, 0), job("drained", 4, nil, 1),
		failing, gang, basic,
	}
}

func TestBursts_Groups(t *testing.T) {
	labelled := func(p *corev1.Pod) { p.Labels["run"] = "a" }
	ofJob := func(name string) func(*corev1.Pod) {
		return func(p *corev1.Pod) {
			labelled(p)
			p.OwnerReferences = cachedMeta("", ownerOf("batch/v1", "Job", name)).OwnerReferences
		}
	}

	in := func(name string) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.SchedulingGroup = &corev1.PodSchedulingGroup{PodGroupName: &name} }
	}
	type pods = []func(*corev1.Pod)

	for name, row := range map[string]struct {
		pods          pods
		minCount      *int32
		notServed     bool
		before, after string   // group and size of the first pod, before and after the caches have synced
		listed        []string // the informers that start
	}{
		"no group":                  {pods: pods{withGate}, before: ":0", after: ":0"},
		"a label without a Job":     {pods: pods{labelled}, before: "run=a:1", after: "run=a:1"},
		"minCount":                  {pods: pods{ofJob("workers")}, minCount: new(int32(3)), before: "run=a:3", after: "run=a:3", listed: []string{"jobs"}},
		"minCount of several Jobs":  {pods: pods{ofJob("queue")}, minCount: new(int32(5)), before: "run=a:5", after: "run=a:5", listed: []string{"jobs"}},
		"minCount at a Job's end":   {pods: pods{ofJob("ending")}, minCount: new(int32(5)), before: "run=a:5", after: "run=a:3", listed: []string{"jobs"}},
		"indexes have failed":       {pods: pods{ofJob("failing")}, before: "run=a:-1", after: "run=a:2", listed: []string{"jobs"}},
		"a work queue is drained":   {pods: pods{ofJob("drained")}, before: "run=a:-1", after: "run=a:1", listed: []string{"jobs"}},
		"a Job":                     {pods: pods{ofJob("workers"), ofJob("workers")}, before: "run=a:-1", after: "run=a:8", listed: []string{"jobs"}},
		"few completions are left":  {pods: pods{ofJob("ending")}, before: "run=a:-1", after: "run=a:3", listed: []string{"jobs"}},
		"two Jobs":                  {pods: pods{ofJob("workers"), ofJob("queue")}, before: "run=a:-1", after: "run=a:10", listed: []string{"jobs"}},
		"a missing Job":             {pods: pods{ofJob("workers"), ofJob("gone")}, before: "run=a:-1", after: "run=a:-1", listed: []string{"jobs"}},
		"a gang":                    {pods: pods{in("gang")}, before: "PodGroup gang:-1", after: "PodGroup gang:6", listed: []string{"podgroups"}},
		"a PodGroup without a gang": {pods: pods{in("basic")}, before: "PodGroup basic:-1", after: ":0", listed: []string{"podgroups"}},
		"a missing PodGroup":        {pods: pods{in("late")}, before: "PodGroup late:-1", after: "PodGroup late:-1", listed: []string{"podgroups"}},
		"no API for PodGroups":      {pods: pods{in("gang")}, notServed: true, before: "PodGroup gang:-1", after: ":0", listed: []string{"podgroups"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newGroupFixture(t, row.minCount, row.notServed)
				for i, change := range row.pods {
					w.caches.pods = append(w.caches.pods, webPod(fmt.Sprint("pod-", i), change))
				}

				group := func() string {
					w.reconcile(t.Context())
					return fmt.Sprintf("%s:%d", w.lastInput.Pods[0].Group, w.lastInput.Pods[0].GroupSize)
				}
				before := group()
				go w.groups.run(t.Context())
				settle()
				if after := group(); before != row.before || after != row.after {
					t.Errorf("group %q and then %q, want %q and %q", before, after, row.before, row.after)
				}
				if row.before != row.after && len(w.changed.ch) == 0 {
					t.Error("the size became known without triggering a pass")
				}

				var listed []string
				for _, a := range w.client.Actions() {
					listed = append(listed, a.GetResource().Resource)
				}

				if diff := cmp.Diff(row.listed, slices.Compact(listed)); diff != "" {
					t.Errorf("resources that were read (-want +got):\n%s", diff)
				}
			})
		})
	}
}

// newGroupFixture has a policy that groups pods by the label run, and the objects of groupObjects.
func newGroupFixture(t *testing.T, minCount *int32, notServed bool) *burstFixture {
	w := newBurstFixture(t, func(p *v1alpha1.OffloadPolicy) {
		p.Spec.Burst = &v1alpha1.Burst{Together: &v1alpha1.BurstTogether{Label: "run", MinCount: minCount}}
	})
	for _, o := range groupObjects() {
		if err := w.client.Tracker().Add(o); err != nil {
			t.Fatal(err)
		}
	}

	w.client.PrependReactor("list", "podgroups", func(a clienttesting.Action) (bool, runtime.Object, error) {
		return notServed, &schedulingv1beta1.PodGroupList{}, apierrors.NewNotFound(a.GetResource().GroupResource(), "")
	})
	return w
}
