package handover

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// afterEveryWrite calls test with a world in which a command has stopped after 1, 2, 3… writes. Each has its own seed.
func afterEveryWrite(t *testing.T, goal Goal, test func(w *world, before []string)) {
	t.Parallel()
	for writes, done := 1, false; !done && !t.Failed(); writes++ {
		t.Run(fmt.Sprint(writes, " writes"), func(t *testing.T) {
			w := newWorld(t, uint64(writes))
			before := w.dump()
			if goal != Start {
				w.complete(shop, Start)
			}

			step := w.run(shop, goal, writes)
			done = step.Action == Done
			if step.Action == Wait || step.Action == Stop {
				t.Fatalf("%s: %s", step.Action, step.Message)
			}

			for range w.rand.IntN(3) * w.rand.IntN(10) {
				w.tick()
			}
			test(w, before)
		})
	}
}

func (w *world) expectRollback(before []string) {
	w.Helper()
	w.complete(shop, Rollback)
	w.expectRunning(Home)
	if diff := cmp.Diff(before, w.dump()); diff != "" {
		w.Errorf("the rollback has left changes:\n%s", diff)
	}
}

func (w *world) expectFinish() {
	w.Helper()
	w.complete(shop, Finish)
	w.expectRunning(Cloud)
	if left := w.home.list(shop, append(workloadKinds(), &corev1.PersistentVolumeClaim{}, &v1alpha1.Migration{}, exportKind())...); len(left) > 0 {
		w.Errorf("home still has %s", NameOf(left[0]))
	}

	for _, name := range []string{"data-db-0", "data-db-1", "data-db-2", "files"} {
		pv := Get[corev1.PersistentVolume](w.cloud, "", "disk-"+name)
		if !isClaimedBy(pv, shop, name) || pv.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimDelete {
			w.Errorf("the disk of %s is %+v", name, pv.Spec)
		}
	}

	set := Get[appsv1.StatefulSet](w.cloud, shop, "db")
	if set.Spec.Ordinals != nil || *set.Spec.PersistentVolumeClaimRetentionPolicy == *retainPVCs() || len(set.Labels)+len(set.Annotations) > 0 {
		w.Errorf("the StatefulSet keeps traces of the handover: %+v", set)
	}
}

func (w *world) expectStop(goal Goal, want string) {
	w.Helper()
	if step := w.run(shop, goal, unlimited); step.Action != Stop || !strings.Contains(step.Message, want) {
		w.Fatalf("%s ends with %s %q, want a stop with %q", goal, step.Action, step.Message, want)
	}
}

// scale sets the replicas of a workload as another field manager does.
func (w *world) scale(side Side, o Object, replicas int32) {
	w.disturbed = true
	edit(w, side, w.objects(side).Find(o), func(o Object) {
		annotations := maps.Clone(o.GetAnnotations())
		release(o, replicas)
		o.SetAnnotations(annotations)
		o.SetManagedFields([]metav1.ManagedFieldsEntry{{Manager: "gitops", FieldsV1: metav1.NewFieldsV1(`{"f:replicas":{},"f:suspend":{}}`)}})
	})
}

func db() Object { return &appsv1.StatefulSet{ObjectMeta: named(shop, "db")} }

func TestStart_StoppedAndResumed(t *testing.T) {
	afterEveryWrite(t, Start, func(w *world, _ []string) {
		w.complete(shop, Start)
		w.expectFinish()
		// The CronJob may be suspended for less than a minute, so no scheduled time is lost either.
		minutes := slices.Sorted(maps.Keys(w.runs))
		first := minutes[0]
		last := minutes[len(minutes)-1]
		if minuteOf(last)-minuteOf(first)+1 != len(minutes) {
			w.Errorf("a scheduled time was skipped: %v", minutes)
		}
	})
}

func minuteOf(job string) (minute int) {
	_, _ = fmt.Sscanf(job, "report-%d", &minute)
	return minute
}

func TestStart_StoppedAndRolledBack(t *testing.T) {
	afterEveryWrite(t, Start, (*world).expectRollback)
}

func TestRollback_StoppedAndResumed(t *testing.T) {
	afterEveryWrite(t, Rollback, func(w *world, before []string) {
		if w.record(shop) != nil {
			w.expectStop(Finish, "RollingBack")
		}
		w.expectRollback(before)
		w.complete(shop, Start)
		w.expectFinish()
	})
}

func TestFinish_StoppedAndResumed(t *testing.T) {
	afterEveryWrite(t, Finish, func(w *world, _ []string) {
		w.expectStop(Rollback, "inish")
		w.expectFinish()
		w.expectStop(Start, "is finished")
	})
}

func TestCronJob_DueAtEverySecond(t *testing.T) {
	t.Parallel()
	for seed := range uint64(60) {
		w := newWorld(t, seed) // the world fails the test if a scheduled time runs twice
		before := w.dump()
		w.complete(shop, Start)
		w.expectRollback(before)
	}
}

func TestHomeIsScaledUp(t *testing.T) {
	afterEveryWrite(t, Start, func(w *world, before []string) {
		stopped := replicasOf(w.home.Find(db()))
		if stopped == 2 {
			return
		}

		native := func() (disks int) {
			for _, pv := range List[corev1.PersistentVolume](w.cloud, "") {
				if strings.Contains(pv.Name, "db") && (pv.Spec.ClaimRef.Namespace == shop || isParked(pv)) {
					disks++
				}
			}
			return disks
		}

		had := native()
		w.scale(Home, db(), 2)
		w.settle()
		w.expectStop(Start, `the field manager "gitops" has changed spec.replicas of statefulset/db at home`)
		if native() > had || slices.ContainsFunc(List[corev1.PersistentVolume](w.cloud, ""), isParked) {
			w.Error("a disk has moved on, or stays parked")
		}
		if w.rand.IntN(2) == 0 {
			w.expectRollback(before)
			return
		}

		w.scale(Home, db(), stopped)
		w.complete(shop, Start)
		w.expectFinish()
	})
}

func TestHomeIsReverted(t *testing.T) {
	for want, o := range map[string]Object{"spec.replicas of deployment/web": deployment(shop, "web", 0),
		"spec.suspend of cronjob/report": &batchv1.CronJob{ObjectMeta: named(shop, "report")}} {
		t.Run(want, func(t *testing.T) {
			w := newWorld(t, 1)
			w.complete(shop, Start)
			w.scale(Home, o, 1)
			w.expectStop(Start, `"gitops" has changed `+want)
			w.expectStop(Finish, want)
		})
	}
}

func TestManifestsAreAppliedEarly(t *testing.T) {
	afterEveryWrite(t, Start, func(w *world, _ []string) {
		for _, o := range []Object{db(), deployment(shop, "files", 1), deployment(shop, "web", 2)} {
			if w.cloud.Find(o) == nil && len(List[corev1.PersistentVolumeClaim](w.cloud, shop)) == 4 { // once the disks are reserved
				manifest := w.home.Find(o).DeepCopyObject().(Object)
				manifest.SetAnnotations(nil)
				w.put(Cloud, manifest)
			}
			w.scale(Cloud, o, map[string]int32{"db": 2, "files": 1, "web": 2}[o.GetName()])
		}

		w.settle() // fails on an empty disk, and on a second writer
		if w.run(shop, Start, unlimited).Action == Done {
			w.expectFinish()
			return
		}

		w.complete(shop, Rollback)
		w.expectRunning(Home)
	})
}

func TestNamespaceIsDeletedAtHome(t *testing.T) {
	afterEveryWrite(t, Start, func(w *world, _ []string) {
		if w.cloud.get(&batchv1.CronJob{}, shop, "report") == nil {
			return // TestDisksAreRetainedFirst covers the writes before this point
		}

		w.disturbed = true
		for _, o := range w.home.list(shop, CopiedKinds()...) {
			w.delete(Home, o)
		}

		w.settle() // fails if data is destroyed
		w.expectStop(Rollback, "was deleted at home")
		w.complete(shop, Start)
		w.home.Remove(&mcs.ServiceExport{ObjectMeta: named(shop, "web")})
		w.home.Remove(&mcs.ServiceExport{ObjectMeta: named(shop, "db")})
		w.expectFinish()
	})
}

func TestDisksAreRetainedFirst(t *testing.T) {
	afterEveryWrite(t, Start, func(w *world, _ []string) {
		if len(w.cloud.list(shop, CopiedKinds()...)) == 0 {
			return
		}
		w.disturbed = true
		for _, pvc := range List[corev1.PersistentVolumeClaim](w.home, shop) {
			w.delete(Home, pvc)
		}
		w.settle() // fails if data is destroyed
		w.expectStop(Rollback, "has its data")
	})
}

func TestTwinDoesNotTerminate(t *testing.T) {
	w := newWorld(t, 1)
	w.twinsNeverStop = true
	for _, forceDelete := range []bool{false, true} {
		if forceDelete {
			w.home.Remove(&corev1.Pod{ObjectMeta: named(shop, "db-1")})
		}
		step := w.run(shop, Start, unlimited)
		if pv := Get[corev1.PersistentVolume](w.cloud, "", "disk-data-db-1"); !strings.Contains(step.Message, "db-1 to terminate") || step.Down ||
			pv.Spec.ClaimRef.Namespace != tenant {
			t.Errorf("the step is %+v, and the disk belongs to %v", step, pv.Spec.ClaimRef)
		}
	}
}

func TestNativePodIsNeverReady(t *testing.T) {
	w := newWorld(t, 1)
	before := w.dump()
	w.nativeNeverReady = true
	if step := w.run(shop, Start, unlimited); !step.Down || !strings.Contains(step.Message, "db-1 to be Ready") || !isReady(Get[corev1.Pod](w.home, shop, "db-0")) {
		t.Fatalf("the step is %+v, or the second ordinal was stopped too", step)
	}
	w.expectRollback(before)
	if step := w.run("billing", Start, unlimited); step.Action != Wait || step.Down || !isReady(Get[corev1.Pod](w.home, "billing", "api-0")) {
		t.Fatalf("the step is %+v, or the Deployment was stopped at home", step)
	}
}

func TestTunnelFails(t *testing.T) {
	afterEveryWrite(t, Start, func(w *world, before []string) {
		w.tunnelDown = true
		w.disturbed = true
		w.settle()
		stopped := replicasOf(w.home.Find(deployment(shop, "web", 0))) == 0
		w.run(shop, Start, unlimited)
		if !stopped && replicasOf(w.home.Find(deployment(shop, "web", 0))) == 0 {
			w.Error("web was stopped at home, although its callers do not reach the cloud")
		}
		w.expectRollback(before)
	})
}

func TestTwoNamespaces(t *testing.T) {
	for _, order := range [][2]string{{shop, "billing"}, {"billing", shop}} {
		w := newWorld(t, 1)
		before := w.dump()
		expectReachable := func() {
			t.Helper()
			w.settle()
			p := &planner{Facts: w.facts(shop)}
			for _, s := range []*corev1.Service{service(shop, "web"), service("billing", "api")} {
				for _, side := range []Side{Home, Cloud} {
					if clusterset.CountReady(slices.Concat(p.slicesOf(side, s, ""), p.slicesOf(side, s, v1alpha1.ExchangeJoined))) == 0 {
						t.Errorf("%v: %s has no endpoint %s", order, s.Name, locative(side))
					}
				}
			}
		}

		w.complete(order[0], Start)
		expectReachable()
		mirror := List[corev1.Service](w.cloud, order[1])[0]
		w.complete(order[1], Start)
		expectReachable()
		w.complete(order[0], Rollback)
		expectReachable()
		if w.cloud.Find(mirror).GetUID() != mirror.UID || w.cloud.Find(service("private", "vault")) != nil {
			t.Error("a Service was replaced, or a hidden one has a mirror Service")
		}

		w.complete(order[1], Rollback)
		w.expectRollback(before)
	}
}

func TestRollback_Differences(t *testing.T) {
	w := newWorld(t, 1)
	w.complete(shop, Start)
	if got := Differences(w.facts(shop), w.record(shop)); len(got) > 0 {
		t.Errorf("an untouched handover has the differences %q", got)
	}

	w.scale(Cloud, deployment(shop, "web", 0), 5)
	edit(w, Cloud, Get[corev1.Secret](w.cloud, shop, "password"), func(o *corev1.Secret) {
		o.Data["key"] = []byte("new")
		o.ManagedFields = []metav1.ManagedFieldsEntry{{Manager: "kubectl-edit"}}
	})

	want := []string{"secret/password has other data in the cloud", "deployment/web has 5 replicas in the cloud, and had 2 at home"}
	if diff := cmp.Diff(want, Differences(w.facts(shop), w.record(shop))); diff != "" {
		t.Error(diff)
	}

	w.scale(Cloud, db(), 4)
	w.settle()
	w.expectStop(Rollback, "the PVC data-db-3 was created in the cloud")
	w.scale(Cloud, db(), 3)
	w.settle()
	w.cloud.Remove(&corev1.PersistentVolumeClaim{ObjectMeta: named(shop, "data-db-3")})
	w.complete(shop, Rollback)
	w.expectRunning(Home)
	if s := Get[corev1.Secret](w.cloud, shop, "password"); s == nil || string(s.Data["key"]) != "new" {
		t.Errorf("the edited Secret is %v", s)
	}
}

func TestAutoscaledDeployment(t *testing.T) {
	w := newWorld(t, 1)
	hpa := &autoscalingv2.HorizontalPodAutoscaler{ObjectMeta: named(shop, "web")}
	hpa.Spec.ScaleTargetRef = autoscalingv2.CrossVersionObjectReference{Kind: "Deployment", Name: "web"}
	w.put(Home, hpa)
	w.run(shop, Start, 5)
	w.scale(Home, deployment(shop, "web", 0), 3)
	w.complete(shop, Start)
	if n := replicasOf(w.cloud.Find(deployment(shop, "web", 0))); n != 3 || w.cloud.Find(hpa) == nil {
		t.Errorf("the cloud has %d replicas, or no HPA", n)
	}

	w.scale(Cloud, deployment(shop, "web", 0), 6)
	w.complete(shop, Rollback)
	if n := replicasOf(w.home.Find(deployment(shop, "web", 0))); n != 6 {
		t.Errorf("home has %d replicas, want those that the HPA has chosen", n)
	}
}

func TestDependenciesAndUnlink(t *testing.T) {
	w := newWorld(t, 1)
	edit(w, Home, w.facts(shop).Home.Peering, func(o *v1alpha1.Peering) { o.Spec.Borrow.Networks = []v1alpha1.HomeNetwork{{CIDR: "192.0.2.0/24"}} })
	edit(w, Home, Get[corev1.Service](w.home, shop, "web"), func(o *corev1.Service) { set(&o.Annotations, v1alpha1.AnnotationJoin, "20%") })
	before := w.dump()
	w.complete(shop, Start)
	w.expectRollback(before)
	w.complete(shop, Start)
	w.expectFinish()

	want := Dependencies{Services: []string{"billing/api", "legacy/erp"}, Networks: []string{"192.0.2.0/24"}, NetworkNamespaces: []string{shop}}
	if diff := cmp.Diff(want, DependenciesOf(w.facts(shop).Home)); diff != "" {
		t.Error(diff)
	}
	if label := Get[corev1.Namespace](w.home, "", shop).Labels[v1alpha1.LabelOffload]; label != v1alpha1.OffloadServices {
		t.Errorf("home's namespace has the label %q", label)
	}

	w.unpeer()
	for _, line := range w.dump() {
		if strings.Contains(line, v1alpha1.LabelHandoverFence) {
			continue // see TestFence
		}
		if (strings.Contains(line, "spillway.dev/handover") && !strings.Contains(line, "peering/")) || strings.Contains(line, v1alpha1.JoinAlways) {
			t.Errorf("left: %s", line)
		}
	}

	if w.cloud.Find(service(shop, "web")) == nil || w.cloud.Find(service("legacy", "erp")) != nil {
		t.Error("the application's Service is gone, or a mirror Service is left")
	}
}

func TestFinish_OpensNothingToOtherProviders(t *testing.T) {
	w := newWorld(t, 1)
	w.put(Home, &v1alpha1.Peering{ObjectMeta: named("", "other"), Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}})
	for _, namespace := range []string{shop, "billing"} { // only shop has a Migration
		w.complete(namespace, Start)
		w.complete(namespace, Finish)
		if labels := Get[corev1.Namespace](w.home, "", namespace).Labels; len(labels) > 0 {
			t.Errorf("namespace %s has the labels %v", namespace, labels)
		}
	}

	if len(List[v1alpha1.Migration](w.home, shop)) != 1 {
		t.Error("the Migration that keeps shop open to the cloud was deleted")
	}
}
