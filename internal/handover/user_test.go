package handover

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// user deploys the namespaces shop and billing with a tool like Helm, administers both clusters, and makes mistakes.
type user struct {
	*world
	releases    *Objects        // the rendered manifests
	uninstalled map[string]bool // by namespace
}

func newUser(w *world) *user {
	headless := service(billing, "api")
	headless.Name = "api-headless"
	headless.Spec.ClusterIP = corev1.ClusterIPNone
	w.put(Home, headless, service(shop, "files"), &corev1.Secret{ObjectMeta: named(billing, "password"), Data: secretData("old")})
	w.disturbed = true
	w.userDeploys = true

	u := &user{world: w, releases: &Objects{}, uninstalled: map[string]bool{}}
	u.releases.Add(&corev1.PersistentVolumeClaim{ObjectMeta: named(shop, "files")})
	for _, namespace := range []string{shop, billing} {
		for _, o := range w.home.list(namespace, append(workloadKinds(), &corev1.Service{}, &corev1.Secret{})...) {
			u.releases.Add(withMetadata(o, named(namespace, o.GetName())))
		}
	}
	return u
}

func secretData(value string) map[string][]byte { return map[string][]byte{"key": []byte(value)} }

// applyRelease creates the missing objects, and resets the fields that the manifests have. Like kubectl, it goes on
// after an object that is refused.
func (u *user) applyRelease(side Side, namespace string) {
	if ns := (&corev1.Namespace{ObjectMeta: named("", namespace)}); u.objects(side).Find(ns) == nil {
		u.put(side, ns)
	}

	for _, manifest := range u.releases.list(namespace, CopiedKinds()...) {
		manifest = manifest.DeepCopyObject().(Object)
		have := u.objects(side).Find(manifest)
		pvc, isPVC := manifest.(*corev1.PersistentVolumeClaim)
		switch {
		case have == nil && isPVC:
			u.createEmptyPVC(side, pvc)
		case have == nil:
			u.create(side, manifest)
		case TemplateOf(have) != nil:
			u.scale(side, have, replicasOf(manifest))
		}

		edit(u.world, side, u.objects(side).Find(manifest), func(o Object) {
			switch o := o.(type) {
			case *corev1.Service:
				o.Spec.Selector = manifest.(*corev1.Service).Spec.Selector
			case *appsv1.StatefulSet:
				o.Spec.PersistentVolumeClaimRetentionPolicy = manifest.(*appsv1.StatefulSet).Spec.PersistentVolumeClaimRetentionPolicy
			}
		})
	}
}

func (u *user) uninstallRelease(side Side, namespace string) {
	u.uninstalled[namespace] = true
	for _, manifest := range u.releases.list(namespace, CopiedKinds()...) {
		if o := u.objects(side).Find(manifest); o != nil {
			u.deleteObject(side, o)
		}
	}
}

// deleteObject deletes an object with what it owns.
func (u *user) deleteObject(side Side, o Object) {
	if pvc, ok := o.(*corev1.PersistentVolumeClaim); ok {
		u.deletePVC(side, pvc)
		return
	}

	u.objects(side).Remove(o)
	if deletesPVCs(o) {
		for _, pvc := range List[corev1.PersistentVolumeClaim](u.objects(side), o.GetNamespace()) {
			if strings.HasPrefix(pvc.Name, "data-") {
				u.deletePVC(side, pvc)
			}
		}
	}
}

// deletePVC deletes a PVC. Before a handover has retained the disk, and after it has restored the reclaim policy, that
// destroys the data as it would on one cluster.
func (u *user) deletePVC(side Side, pvc *corev1.PersistentVolumeClaim) {
	owner := map[Side]string{Home: tenant, Cloud: shop}[side]
	pv := Get[corev1.PersistentVolume](u.cloud, "", "disk-"+pvc.Name)
	if pv != nil && pv.Spec.ClaimRef.Namespace == owner && pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
		if slices.ContainsFunc(u.cloud.list(shop, workloadKinds()...), isCopy) {
			u.Fatalf("%s is not retained in the middle of the handover", pv.Name)
		}
		u.givenUp[pv.Name] = true
	}
	u.delete(side, pvc)
}

func (w *world) setSecret(side Side, namespace, value string) {
	edit(w, side, Get[corev1.Secret](w.objects(side), namespace, "password"), func(o *corev1.Secret) { o.Data = secretData(value) })
}

// cordon cordons the virtual node at home, or the real one in the cloud.
func (w *world) cordon(side Side, cordoned bool) {
	edit(w, side, List[corev1.Node](w.objects(side), "")[0], func(o *corev1.Node) { o.Spec.Unschedulable = cordoned })
}

func (w *world) revoke(revoked bool) {
	edit(w, Cloud, w.facts(shop).Cloud.Peering, func(o *v1alpha1.Peering) { o.Spec.Share.Revoked = revoked })
}

func (w *world) limitPods(side Side, namespace string, pods int) {
	quota := &corev1.ResourceQuota{ObjectMeta: named(namespace, "pods")}
	if have := Get[corev1.ResourceQuota](w.objects(side), namespace, quota.Name); have != nil {
		quota = have.DeepCopy()
	}
	quota.Spec.Hard = corev1.ResourceList{corev1.ResourcePods: *resource.NewQuantity(int64(pods), resource.DecimalSI)}
	w.put(side, quota)
}

func (w *world) raiseQuotas(side Side) {
	for _, quota := range List[corev1.ResourceQuota](w.objects(side), "") {
		if quota.Name == "pods" {
			w.limitPods(side, quota.Namespace, 100)
		}
	}
}

// unblockPods undoes whatever keeps a pod from being created or scheduled, as its Events would tell the user to.
func (w *world) unblockPods() {
	w.revoke(false)
	for _, side := range []Side{Home, Cloud} {
		w.cordon(side, false)
		w.raiseQuotas(side)
	}
	w.settle()
}

// act does something at random.
func (u *user) act(namespace string) {
	side := pick(u.world, Home, Cloud)
	actions := map[string]func(){
		"apply":     func() { u.applyRelease(side, namespace) },
		"uninstall": func() { u.uninstallRelease(side, namespace) },
		"reinstall": func() {
			u.uninstallRelease(side, namespace)
			u.settle()
			u.applyRelease(side, namespace)
		},
		"rotate the Secret": func() { u.setSecret(side, namespace, strconv.Itoa(u.version)) },
		"cordon":            func() { u.cordon(side, true) },
		"revoke":            func() { u.revoke(true) },
		"lower the quota":   func() { u.limitPods(side, namespace, u.rand.IntN(4)) },
		"lower the share":   func() { u.limitPods(Cloud, namespace+"-1234", u.rand.IntN(4)) },
	}

	name := pick(u.world, slices.Sorted(maps.Keys(actions))...)
	u.Logf("user: %s, %s %s", name, namespace, locative(side))
	actions[name]()
}

func pick[T any](w *world, choices ...T) T { return choices[w.rand.IntN(len(choices))] }

// follow does what the text of a step says, without overriding a check, and returns the command to run next.
func (u *user) follow(namespace string, goal Goal, step Step) Goal {
	text := step.Message + ". " + step.Remedy
	if match := regexp.MustCompile(`[Rr]un spillway handover (\w+)`).FindStringSubmatch(step.Remedy); match != nil {
		goal = Goal(match[1])
		_, also, found := strings.Cut(step.Remedy, "Also, ")
		if !found {
			if next := Plan(u.facts(namespace), u.record(namespace), goal); next.Action == Stop {
				u.Fatalf("the advice to run %s is refused: %s", goal, next.Message)
			}
			return goal
		}
		text = also
	}

	if step.Action == Wait && step.Remedy == "" {
		u.unblockPods()
		return goal
	}

	for pattern, remedy := range u.remedies(namespace) {
		if match := regexp.MustCompile(pattern).FindStringSubmatch(text); match != nil {
			remedy(match)
			u.settle()
			return goal
		}
	}
	u.Fatalf("the user cannot follow the advice: %s", text)
	return goal
}

// remedies returns what the user does, by the pattern of the advice.
func (u *user) remedies(namespace string) map[string]func(match []string) {
	sides := map[string]Side{"at home": Home, "in the cloud": Cloud}
	find := func(objects *Objects, name string) Object {
		all := objects.list(namespace, CopiedKinds()...)
		return all[slices.IndexFunc(all, func(o Object) bool { return NameOf(o) == name })]
	}

	return map[string]func([]string){
		`Run spillway uncordon cloud`:            func([]string) { u.cordon(Home, false) },
		`Make such a node available`:             func([]string) { u.cordon(Cloud, false) },
		`run spillway revoke home --undo`:        func([]string) { u.revoke(false) },
		`Raise spec.share`:                       func([]string) { u.raiseQuotas(Cloud) },
		`Raise the quota (at home|in the cloud)`: func(m []string) { u.raiseQuotas(sides[m[1]]) },
		`Repair the pods`:                        func([]string) { u.unblockPods() },
		`Give .* with -f`:                        func([]string) { u.manifests = u.releases },
		`(\S+) was deleted at home. Create it again`: func(m []string) {
			u.create(Home, find(u.releases, m[1]).DeepCopyObject().(Object))
		},
		`of (\S+) (at home|in the cloud). (First set .*)?Pause it, and set \S+ back to (\w+)`: func(m []string) {
			side := sides[m[2]]
			o := find(u.objects(side), m[1])
			if m[3] != "" {
				edit(u.world, side, o.(*appsv1.StatefulSet), func(o *appsv1.StatefulSet) {
					o.Spec.PersistentVolumeClaimRetentionPolicy.WhenScaled = appsv1.RetainPersistentVolumeClaimRetentionPolicyType
				})
			}
			replicas, _ := strconv.Atoi(m[4]) // "true" suspends a CronJob, as 0 does
			u.scale(side, o, int32(replicas))
		},
		`(\S+) in the cloud was not created by the handover. If you have applied it there, remove it`: func(m []string) {
			u.deleteObject(Cloud, find(u.cloud, m[1]))
		},
		`Pod (\w+)-\d mounts it.*scale its workload down`: func(m []string) {
			u.scale(Cloud, map[string]Object{"db": db(), "files": deployment(shop, "files", 0)}[m[1]], 0)
		},
		`the PVC (\S+) .*No pod mounts it.*delete it`: func(m []string) {
			if len(podsMounting(u.cloud, namespace, m[1])) > 0 {
				u.Fatalf("the advice is to delete the PVC %s, which a pod mounts", m[1])
			}
			u.deleteObject(Cloud, find(u.cloud, "persistentvolumeclaim/"+m[1]))
		},
		`deleted PVC (\S+) .*Restart the pods that mount it`: func(m []string) {
			for _, pod := range podsMounting(u.cloud, namespace, m[1]) {
				u.delete(Cloud, pod)
			}
		},
		`(\S+) has changed at home.*make them in the cloud too`: func(m []string) {
			switch home := find(u.home, m[1]).(type) {
			case *corev1.Secret:
				u.setSecret(Cloud, namespace, string(home.Data["key"]))
			case *corev1.ResourceQuota:
				u.limitPods(Cloud, namespace, int(home.Spec.Hard.Pods().Value()))
				u.raiseQuotas(Home)
			default:
				u.Fatalf("the user has not changed %s", m[1])
			}
		},
	}
}

func describeStep(s Step) string {
	if s.Object != nil {
		return fmt.Sprintf("%s %s %s", s.Action, NameOf(s.Object), locative(s.Side))
	}
	return fmt.Sprintf("%s %s. %s", s.Action, s.Message, s.Remedy)
}
