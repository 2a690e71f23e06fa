package handover

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestCheck_Manifests(t *testing.T) {
	t.Parallel()
	container := func(o *appsv1.StatefulSet) *corev1.Container { return &o.Spec.Template.Spec.Containers[0] }
	selectPool := func(name string) func(*appsv1.StatefulSet) {
		return func(o *appsv1.StatefulSet) { o.Spec.Template.Spec.NodeSelector = map[string]string{"pool": name} }
	}

	for name, tc := range map[string]struct {
		change func(*appsv1.StatefulSet)
		want   string
		check  Precondition
	}{
		"renamed container": {change: func(o *appsv1.StatefulSet) { container(o).Name = "postgres" }},
		"pool at zero":      {change: selectPool("large")},
		"no persistence":    {func(o *appsv1.StatefulSet) { o.Spec.VolumeClaimTemplates = nil }, "does not mount the PVC data-db-0", Mounts},
		"renamed claim":     {func(o *appsv1.StatefulSet) { o.Spec.VolumeClaimTemplates[0].Name = "db" }, "does not mount the PVC data-db-0", Mounts},
		"other path":        {func(o *appsv1.StatefulSet) { container(o).VolumeMounts[0].MountPath = "/var" }, "data-db-0 at /data", Mounts},
		"other subPath":     {func(o *appsv1.StatefulSet) { container(o).VolumeMounts[0].SubPath = "v2" }, "data-db-0 at /data", Mounts},
		"selector of home":  {selectPool("rack-1"), "lacks the label pool=rack-1", Scheduling},
		"full cloud": {func(o *appsv1.StatefulSet) {
			selectPool("small")(o)
			container(o).Resources.Limits = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("3")}
		}, "capacity for 1 of the 2 pods", Scheduling},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			edit(w, Cloud, Get[corev1.Node](w.cloud, "", "node"), func(o *corev1.Node) { set(&o.Labels, "pool", "small") })
			edit(w, Cloud, w.facts(shop).Cloud.Peering, func(o *v1alpha1.Peering) {
				o.Spec.Share.Pools = []v1alpha1.SharedPool{{NodeSelector: map[string]string{"pool": "large"}, Grows: &v1alpha1.PoolGrowth{}}}
			})
			edit(w, Home, Get[appsv1.StatefulSet](w.home, shop, "db"), func(o *appsv1.StatefulSet) {
				container(o).VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
			})

			manifest := Get[appsv1.StatefulSet](w.home, shop, "db").DeepCopy()
			tc.change(manifest)
			w.manifests = &Objects{}
			w.manifests.Add(manifest)

			if tc.want != "" {
				w.expectStop(Start, tc.want)
				w.skip = []Precondition{tc.check}
			}
			if got := Check(w.facts(shop), Options{}).Refusals; len(got) > 0 {
				t.Errorf("refused: %+v", got)
			}
		})
	}
}

func TestStart_ResumedWithOtherManifests(t *testing.T) {
	w := newWorld(t, 1)
	w.run(shop, Start, 1)
	w.manifests = &Objects{}
	w.manifests.Add(deployment(shop, "files", 1))
	w.expectStop(Start, "deployment/files in the cloud does not mount the PVC files")
	w.expectRunning(Home)
}

func TestManifests_Secrets(t *testing.T) {
	for name, tc := range map[string]struct {
		replace []string
		want    string
		use     ManifestUse
	}{
		"kept":  {want: "old", use: ManifestUse{Replaced: []string{"deployment/web"}, KeptSecrets: []string{"secret/password"}}},
		"named": {replace: []string{"password"}, want: "generated", use: ManifestUse{Replaced: []string{"deployment/web", "secret/password"}}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			w.options.ReplaceSecrets = tc.replace
			w.manifests = &Objects{}
			w.manifests.Add(deployment(shop, "web", 2), deployment(shop, "wbe", 2), &corev1.ConfigMap{ObjectMeta: named(shop, "new")},
				&corev1.Secret{ObjectMeta: named(shop, "password"), Data: secretData("generated")})

			tc.use.Added = []string{"configmap/new"}
			tc.use.Unmatched = []string{"deployment/wbe"}
			if diff := cmp.Diff(tc.use, UseOfManifests(w.facts(shop), Check(w.facts(shop), w.options).Record)); diff != "" {
				t.Errorf("use of the manifests (-want +got):\n%s", diff)
			}

			w.complete(shop, Start)
			w.manifests = nil
			w.complete(shop, Start)
			w.expectFinish()
			w.expectSecret(tc.want)
		})
	}
}

func (w *world) expectSecret(want string) {
	w.Helper()
	if got := string(Get[corev1.Secret](w.cloud, shop, "password").Data["key"]); got != want {
		w.Errorf("the Secret in the cloud has %q, want %q", got, want)
	}
}

func TestNoPodStopsWithoutReplacement(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		goal  Goal
		block func(*world)
		want  string
	}{
		"rollback while cordoned":     {Rollback, func(w *world) { w.cordon(Home, true) }, "spillway-cloud is cordoned"},
		"rollback while revoked":      {Rollback, func(w *world) { w.revoke(true) }, "revoked"},
		"rollback without a node":     {Rollback, func(w *world) { w.cordon(Cloud, true) }, "node node is cordoned"},
		"rollback without a share":    {Rollback, func(w *world) { w.limitPods(Cloud, tenant, 4) }, "limits pods to 4"},
		"rollback without quota":      {Rollback, func(w *world) { w.limitPods(Home, shop, 4) }, "limits pods to 4"},
		"rollback without controller": {Rollback, func(w *world) { w.controllerDown = "stopped" }, "no spillwayd controller"},
		"start while revoked":         {Start, func(w *world) { w.revoke(true) }, "revoked"},
		"start without a node":        {Start, func(w *world) { w.cordon(Cloud, true) }, "node node is cordoned"},
		"start without quota":         {Start, func(w *world) { w.limitPods(Cloud, shop, 4) }, "limits pods to 4"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, writes := range []int{0, 1} { // before the command, and when it has passed its checks
				w := newWorld(t, 1)
				side := Home
				if tc.goal == Rollback {
					w.complete(shop, Start)
					side = Cloud
				}

				w.run(shop, tc.goal, writes)
				tc.block(w)
				if step := w.run(shop, tc.goal, unlimited); !strings.Contains(step.Message, tc.want) {
					t.Errorf("after %d writes: %s", writes, describeStep(step))
				}
				w.expectRunning(side)
			}
		})
	}
}

func TestStart_AfterForcedRollback(t *testing.T) {
	w := newWorld(t, 1)
	w.complete(shop, Start)
	w.cordon(Home, true)

	w.skip = []Precondition{Scheduling}
	if step := w.run(shop, Rollback, unlimited); !strings.Contains(step.Message, "db-0 to be Ready at home") {
		t.Fatal(describeStep(step))
	}

	w.skip = nil
	w.complete(shop, Start)
	w.expectFinish()
}

func TestStart_FromEveryStateOfRollback(t *testing.T) {
	afterEveryWrite(t, Rollback, func(w *world, _ []string) {
		w.complete(shop, Start)
		w.expectFinish()
	})
}

func TestFinish_Refusals(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		arrange func(*world)
		want    string
		check   Precondition
	}{
		"pod is not Ready": {func(w *world) {
			w.nativeNeverReady = true
			w.delete(Cloud, Get[corev1.Pod](w.cloud, shop, "db-0"))
		}, "db-0 to be Ready", Readiness},
		"new Deployment": {func(w *world) { w.put(Home, deployment(shop, "worker", 1)) }, "deployment/worker was added at home", Changes},
		"new ConfigMap":  {func(w *world) { w.put(Home, &corev1.ConfigMap{ObjectMeta: named(shop, "new")}) }, "exists only at home", Changes},
		"rotated Secret": {func(w *world) { w.setSecret(Home, shop, "new") }, "secret/password has changed at home", Changes},
		"new image": {func(w *world) {
			edit(w, Home, w.home.Find(db()), func(o Object) { TemplateOf(o).Spec.Containers[0].Image = "db:2" })
		}, "statefulset/db has changed at home", Changes},
		"disk is not mounted": {func(w *world) {
			edit(w, Cloud, w.cloud.Find(deployment(shop, "files", 1)), func(o Object) { TemplateOf(o).Spec.Volumes = nil })
		}, "does not mount the PVC files", Mounts},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			w.complete(shop, Start)
			tc.arrange(w)
			w.settle()
			w.expectStop(Finish, tc.want)

			w.skip = []Precondition{tc.check}
			w.complete(shop, Finish)
		})
	}
}

func TestStart_RefreshesOnlyUneditedCopies(t *testing.T) {
	t.Parallel()
	editSecret := func(w *world, side Side, change func(*corev1.Secret)) {
		edit(w, side, Get[corev1.Secret](w.objects(side), shop, "password"), change)
	}

	for name, tc := range map[string]struct {
		arrange func(*world)
		want    string
	}{
		"unedited":    {func(*world) {}, "new"},
		"recreated":   {func(w *world) { editSecret(w, Home, func(o *corev1.Secret) { o.UID = "other" }) }, "new"},
		"edited":      {func(w *world) { w.setSecret(Cloud, shop, "edited") }, "edited"},
		"key removed": {func(w *world) { editSecret(w, Cloud, func(o *corev1.Secret) { o.Data = nil }) }, ""},
		"copied by 0.4": {func(w *world) {
			editSecret(w, Cloud, func(o *corev1.Secret) { o.Annotations = nil })
			editSecret(w, Home, func(o *corev1.Secret) {
				o.ManagedFields = []metav1.ManagedFieldsEntry{{Manager: "kubectl", Time: &metav1.Time{Time: w.now}}}
			})
		}, "old"},
		"generated by a new installation": {func(w *world) {
			editSecret(w, Home, func(o *corev1.Secret) {
				o.UID = "other"
				set(&o.Annotations, "meta.helm.sh/release-name", shop)
			})
		}, "old"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			w.complete(shop, Start)
			w.setSecret(Home, shop, "new")
			tc.arrange(w)

			w.complete(shop, Start)
			w.expectSecret(tc.want)
			if tc.want != "new" {
				w.expectStop(Finish, "secret/password has changed at home")
				w.setSecret(Cloud, shop, "new")
			}
			w.expectFinish()
		})
	}
}

// unpeer applies what spillway unpeer does to the objects of handovers.
func (w *world) unpeer() {
	for side, c := range map[Side]Cluster{Home: w.facts(shop).Home, Cloud: w.facts(shop).Cloud} {
		for _, s := range Unlink(c) {
			s.Side = side
			w.apply(*s)
		}
	}
}

func TestFence(t *testing.T) {
	w := newWorld(t, 1)
	w.put(Home, deployment(shop, "web-admin", 1))
	w.options.Leave = []string{"deployment/web-admin"}
	w.complete(shop, Start)
	w.complete(shop, Finish)
	w.unpeer()

	podOf := func(kind, name string) Object {
		return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: shop, Name: name + "-0",
			Labels: map[string]string{appsv1.DefaultDeploymentUniqueLabelKey: "abc"}, OwnerReferences: []metav1.OwnerReference{{Kind: kind, Name: name}}}}
	}
	pvc := func(name string) Object { return &corev1.PersistentVolumeClaim{ObjectMeta: named(shop, name)} }

	for want, objects := range map[admissionv1.ValidationAction][]Object{
		admissionv1.Deny: {podOf("StatefulSet", "db"), podOf("ReplicaSet", "web-abc"), podOf("Job", "report-30000000"), pvc("files"), pvc("data-db-7")},
		admissionv1.Warn: {db(), deployment(shop, "web", 1), &batchv1.CronJob{ObjectMeta: named(shop, "report")}},
		"": {podOf("ReplicaSet", "web-admin-abc"), podOf("DaemonSet", "web"), podOf("Job", "report-2"), &corev1.Pod{ObjectMeta: named(shop, "debug")},
			pvc("data-cache-db-0"), pvc("cache"), deployment(shop, "web-admin", 1), deployment(billing, "web", 1)},
	} {
		for _, o := range objects {
			t.Run(NameOf(o), func(t *testing.T) {
				if got := w.fenceAction(Home, o); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		}
	}
	if left := w.cloud.list("", fenceKinds()...); len(left) > 0 {
		t.Errorf("the cloud keeps %s", NameOf(left[0]))
	}
}

func TestFence_ExistsBeforeFinishDeletes(t *testing.T) {
	afterEveryWrite(t, Finish, func(w *world, _ []string) {
		if w.home.Find(db()) == nil && w.fenceAction(Home, db()) != admissionv1.Deny {
			w.Error("the StatefulSet is deleted, and can be created again")
		}
	})
}

func TestFence_ForcedUnpeerLiftsThatOfUnfinishedHandover(t *testing.T) {
	w := newWorld(t, 1)
	w.complete(shop, Start)
	w.unpeer()
	if left := slices.Concat(w.home.list("", fenceKinds()...), w.cloud.list("", fenceKinds()...)); len(left) > 0 {
		t.Errorf("%s is left", NameOf(left[0]))
	}
}

func TestAdoptedMirrorSurvives(t *testing.T) {
	t.Parallel()
	for name, adopt := range map[string]func(*corev1.Service){
		"selector":          func(o *corev1.Service) { o.Spec.Selector = map[string]string{"app": "erp"} },
		"client-side apply": func(o *corev1.Service) { set(&o.Annotations, corev1.LastAppliedConfigAnnotation, "{}") },
		"server-side apply": func(o *corev1.Service) {
			o.ManagedFields = []metav1.ManagedFieldsEntry{{Manager: "flux", FieldsV1: metav1.NewFieldsV1(`{"f:spec":{}}`)}}
		},
	} {
		for _, goal := range []Goal{Rollback, Finish} {
			t.Run(name+" and "+string(goal), func(t *testing.T) {
				w := newWorld(t, 1)
				w.complete(shop, Start)
				edit(w, Cloud, Get[corev1.Service](w.cloud, "legacy", "erp"), adopt)
				w.complete(shop, goal)
				w.unpeer()

				if s := Get[corev1.Service](w.cloud, "legacy", "erp"); s == nil || isLink(s) || s.Annotations[v1alpha1.AnnotationJoin] != "" {
					t.Errorf("the user's Service is %v", s)
				}
			})
		}
	}
}

func TestHeadlessMirrorOfOlderVersion(t *testing.T) {
	w := newUser(newWorld(t, 1)).world
	w.complete(shop, Start)
	edit(w, Cloud, Get[corev1.Service](w.cloud, billing, "api-headless"), func(o *corev1.Service) { o.Spec.IPFamilyPolicy = nil })
	w.complete(billing, Start) // fails if the Service stays dual-stack
}

func TestCopies_DropArgoCDTracking(t *testing.T) {
	w := newWorld(t, 1)
	w.options.GitOpsPaused = true
	tracked := append(w.home.list(shop, CopiedKinds()...), Get[corev1.Namespace](w.home, "", shop))
	for _, o := range tracked {
		edit(w, Home, o, func(o Object) {
			o.SetAnnotations(map[string]string{argoTrackingID: shop, "meta.helm.sh/release-name": shop})
			o.SetLabels(map[string]string{"app.kubernetes.io/instance": shop})
		})
	}
	w.complete(shop, Start)

	for _, o := range tracked {
		native := w.cloud.Find(o)
		annotations := native.GetAnnotations()
		if annotations[argoTrackingID] != "" || annotations["meta.helm.sh/release-name"] == "" || native.GetLabels()["app.kubernetes.io/instance"] == "" {
			t.Errorf("%s has the labels %v and the annotations %v", NameOf(o), native.GetLabels(), annotations)
		}
	}
}

func TestCheck_NeverAdvisesDeletingWhatOthersUse(t *testing.T) {
	w := newWorld(t, 1)
	pod := &corev1.Pod{ObjectMeta: named(shop, "main-1"), Spec: template("main", "main-1").Spec}
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "Cluster", Name: "main", Controller: new(true)}}
	w.put(Home, pod, &corev1.PersistentVolumeClaim{ObjectMeta: named(shop, "main-1")})
	w.put(Cloud, &corev1.Namespace{ObjectMeta: named("", shop)}, deployment(shop, "other", 1), &corev1.PersistentVolumeClaim{ObjectMeta: named(shop, "other")})

	text := ""
	for _, r := range Check(w.facts(shop), Options{}).Refusals {
		text += r.Message + ". " + r.Remedy + "\n"
	}
	if strings.Contains(strings.ToLower(text), "delete") || !strings.Contains(text, "persistentvolumeclaim/main-1 is mounted by cluster/main") {
		t.Errorf("the refusals are:\n%s", text)
	}
}
