package handover

import (
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func exportKind() Object { return &mcs.ServiceExport{} }

// tick lets a second pass, in which some of the controllers act. It checks the invariants.
func (w *world) tick() {
	w.now = w.now.Add(time.Second)
	for _, side := range []Side{Home, Cloud} {
		for _, controller := range []func(Side){w.syncWorkloads, w.syncEndpoints, w.syncExchange} {
			if w.rand.IntN(3) > 0 {
				controller(side)
			}
		}
		w.syncCronJob(side)
	}

	for _, controller := range []func(){w.reflect, w.syncVolumes, w.runPods} {
		if w.rand.IntN(3) > 0 {
			controller()
		}
	}

	w.checkRequests()
	running := map[string]string{}
	for _, pod := range List[corev1.Pod](w.cloud, "") {
		key := pod.Labels["app"]
		if key == "db" {
			key = pod.Name
		}

		if pod.Status.Phase == corev1.PodRunning && key != "web" && key != "api" && !w.isEmpty(Cloud, pod) {
			if other := running[key]; other != "" && other != pod.Namespace {
				w.Fatalf("%s runs in both %s and %s", key, other, pod.Namespace)
			}
			running[key] = pod.Namespace
		}
	}

	if w.home.get(&corev1.ConfigMap{}, v1alpha1.SystemNamespace, RecordName(shop)) != nil && !w.disturbed && !w.tunnelDown {
		if n := clusterset.CountReady(slices.DeleteFunc(List[discoveryv1.EndpointSlice](w.home, shop), func(s *discoveryv1.EndpointSlice) bool {
			return s.Labels[discoveryv1.LabelServiceName] != "web"
		})); n < 2 {
			w.Fatalf("callers at home have %d ready endpoints of web", n)
		}
	}
}

func (w *world) syncWorkloads(side Side) {
	objects := w.objects(side)
	wanted := map[string]bool{}
	for _, o := range objects.list("", &appsv1.StatefulSet{}, &appsv1.Deployment{}) {
		var count, ready int32
		for n, end := ordinalsOf(o); n < end; n++ {
			pod := w.newPod(side, o, n)
			if pod == nil {
				continue
			}

			wanted[pod.Namespace+"/"+pod.Name] = true
			if have := objects.Find(pod); have == nil {
				w.create(side, pod)
			} else {
				count++
				if isReady(have.(*corev1.Pod)) {
					ready++
				}
			}
		}

		status := [3]int32{int32(o.GetGeneration()), count, ready}
		if w.statuses[o.GetUID()] == status {
			continue
		}

		w.statuses[o.GetUID()] = status
		edit(w, side, o, func(o Object) {
			switch o := o.(type) {
			case *appsv1.StatefulSet:
				o.Status = appsv1.StatefulSetStatus{ObservedGeneration: o.Generation, Replicas: count, UpdatedReplicas: count, ReadyReplicas: ready}
			case *appsv1.Deployment:
				o.Status = appsv1.DeploymentStatus{ObservedGeneration: o.Generation, Replicas: count, UpdatedReplicas: count, ReadyReplicas: ready}
			}
		})
	}

	for _, pod := range List[corev1.Pod](objects, "") {
		name, owned := policy.WorkloadOf(pod)
		if !owned || wanted[pod.Namespace+"/"+pod.Name] {
			continue
		}

		w.delete(side, pod)
		set := Get[appsv1.StatefulSet](objects, shop, name.Name)
		pvc := objects.get(&corev1.PersistentVolumeClaim{}, shop, "data-"+pod.Name)
		if set != nil && pvc != nil && set.Spec.PersistentVolumeClaimRetentionPolicy.WhenScaled == appsv1.DeletePersistentVolumeClaimRetentionPolicyType {
			w.delete(side, pvc)
		}
	}
}

// newPod returns a pod of a workload, and creates its PVC. It returns nil if admission forbids that.
func (w *world) newPod(side Side, o Object, n int32) *corev1.Pod {
	t := TemplateOf(o).DeepCopy()
	pod := &corev1.Pod{ObjectMeta: t.ObjectMeta, Spec: t.Spec}
	pod.Namespace = o.GetNamespace()
	pod.Name = fmt.Sprintf("%s-%d", o.GetName(), n)
	owner := metav1.OwnerReference{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: o.GetName() + "-abc", Controller: new(true)}
	pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey] = "abc"
	if _, ok := o.(*appsv1.StatefulSet); ok {
		owner.Kind = "StatefulSet"
		owner.Name = o.GetName()
		pod.Spec.Volumes = template("", "data-"+pod.Name).Spec.Volumes
		if pvc := (&corev1.PersistentVolumeClaim{ObjectMeta: named(shop, "data-"+pod.Name)}); w.objects(side).Find(pvc) == nil {
			if !w.createEmptyPVC(side, pvc) {
				return nil
			}
		}
	}

	pod.OwnerReferences = []metav1.OwnerReference{owner}
	return pod
}

// isSchedulable reports whether the node of a cluster takes a pod, and its PVCs exist.
func (w *world) isSchedulable(side Side, pod *corev1.Pod) bool {
	return !List[corev1.Node](w.objects(side), "")[0].Spec.Unschedulable && !slices.ContainsFunc(translate.Claims(&pod.Spec), func(name string) bool {
		pvc := Get[corev1.PersistentVolumeClaim](w.objects(side), pod.Namespace, name)
		return pvc == nil || pvc.DeletionTimestamp != nil
	})
}

// reflect runs the pods of home as twins, unless they have a new disk at home, and deletes the twins of deleted PVCs.
func (w *world) reflect() {
	revoked := w.facts(shop).Cloud.Peering.Spec.Share.Revoked
	for _, pod := range List[corev1.Pod](w.home, "") {
		switch twin := Get[corev1.Pod](w.cloud, pod.Namespace+"-1234", pod.Name); {
		case pod.DeletionTimestamp != nil && twin == nil:
			w.home.Remove(pod)
		case revoked:
		case pod.DeletionTimestamp != nil:
			w.delete(Cloud, twin)
		case w.isEmpty(Home, pod):
			edit(w, Home, pod, func(o *corev1.Pod) {
				o.Status = corev1.PodStatus{Phase: corev1.PodRunning, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}
			})
		case pod.Spec.NodeName == "" && !w.isSchedulable(Home, pod):
		case twin == nil:
			twin = &corev1.Pod{ObjectMeta: labelled(pod.Namespace+"-1234", pod.Name, pod.Labels["app"])}
			for _, name := range translate.Claims(&pod.Spec) {
				twin.Spec.Volumes = template("", "transfer-"+name).Spec.Volumes
			}
			edit(w, Home, pod, func(o *corev1.Pod) { o.Spec.NodeName = "spillway-cloud" })
			w.create(Cloud, twin)
		case pod.Status.Phase != twin.Status.Phase:
			edit(w, Home, pod, func(o *corev1.Pod) { o.Status = twin.Status })
		}
	}

	for _, pv := range List[corev1.PersistentVolume](w.home, "") {
		pvc := Get[corev1.PersistentVolumeClaim](w.home, shop, pv.Spec.ClaimRef.Name)
		if !revoked && (pvc == nil || pvc.Spec.VolumeName != pv.Name) && pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
			w.home.Remove(pv)
			w.cloud.Remove(&corev1.PersistentVolumeClaim{ObjectMeta: named(tenant, pv.Annotations[v1alpha1.AnnotationTwinName])})
		}
	}
}

func (w *world) syncVolumes() {
	for _, side := range []Side{Home, Cloud} {
		for _, pvc := range List[corev1.PersistentVolumeClaim](w.objects(side), "") {
			if pvc.DeletionTimestamp != nil {
				w.delete(side, pvc)
			}
		}
	}

	for _, pvc := range List[corev1.PersistentVolumeClaim](w.cloud, "") {
		phase := pvc.Status.Phase
		if pv := Get[corev1.PersistentVolume](w.cloud, "", pvc.Spec.VolumeName); pv != nil && pv.Spec.ClaimRef.UID == pvc.UID {
			phase = corev1.ClaimBound
		} else if phase == corev1.ClaimBound && w.rand.IntN(5) == 0 { // at the next resync
			phase = corev1.ClaimLost
		}
		if phase != pvc.Status.Phase {
			edit(w, Cloud, pvc, func(o *corev1.PersistentVolumeClaim) { o.Status.Phase = phase })
		}
	}

	for _, pv := range List[corev1.PersistentVolume](w.cloud, "") {
		ref := pv.Spec.ClaimRef
		if pvc := Get[corev1.PersistentVolumeClaim](w.cloud, ref.Namespace, ref.Name); ref.UID != "" && (pvc == nil || pvc.UID != ref.UID) &&
			pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
			if w.data[pv.Name] && !w.givenUp[pv.Name] {
				w.Fatalf("the data of %s is destroyed", pv.Name)
			}
			w.cloud.Remove(pv)
		}
	}
}

// runPods is the scheduler and the kubelet of the cloud.
func (w *world) runPods() {
	for _, pod := range List[corev1.Pod](w.cloud, "") {
		key := pod.Namespace + "/" + pod.Name
		isTwin := strings.HasSuffix(pod.Namespace, "-1234")
		var pv *corev1.PersistentVolume
		bound := true
		mountable := true
		for _, name := range translate.Claims(&pod.Spec) {
			pvc := Get[corev1.PersistentVolumeClaim](w.cloud, pod.Namespace, name)
			bound = pvc != nil && pvc.Status.Phase == corev1.ClaimBound
			mountable = false
			if bound {
				pv = Get[corev1.PersistentVolume](w.cloud, "", pvc.Spec.VolumeName)
				mountable = pv.Spec.ClaimRef.UID == pvc.UID
			}
		}

		switch {
		case w.rand.IntN(2) == 0 || (pod.DeletionTimestamp != nil && isTwin && w.twinsNeverStop):
		case pod.DeletionTimestamp != nil:
			w.cloud.Remove(pod)
			for volume, user := range w.mounts {
				if user == key {
					delete(w.mounts, volume)
				}
			}
		case pod.Spec.NodeName == "" && bound && w.isSchedulable(Cloud, pod):
			edit(w, Cloud, pod, func(o *corev1.Pod) { o.Spec.NodeName = "node" })
		case pod.Spec.NodeName != "" && mountable && pod.Status.Phase == "":
			if pv != nil {
				if other := w.mounts[pv.Name]; other != "" || (!w.data[pv.Name] && !w.userDeploys && w.record(shop).Phase == Starting) {
					w.Fatalf("%s mounts %s, which is empty or mounted by %q", key, pv.Name, other)
				}
				w.mounts[pv.Name] = key
			}

			edit(w, Cloud, pod, func(o *corev1.Pod) {
				o.Status.Phase = corev1.PodRunning
				if isTwin || !w.nativeNeverReady {
					o.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(w.now)}}
				}
				if isTwin && w.twinReadiness != nil {
					o.Status.Conditions = []corev1.PodCondition{*w.twinReadiness}
				}
			})
		}
	}
}

func (w *world) syncEndpoints(side Side) {
	for _, s := range List[corev1.Service](w.objects(side), "") {
		slice := &discoveryv1.EndpointSlice{ObjectMeta: named(s.Namespace, s.Name), Ports: make([]discoveryv1.EndpointPort, 1)}
		slice.Labels = map[string]string{discoveryv1.LabelServiceName: s.Name}
		for _, pod := range List[corev1.Pod](w.objects(side), s.Namespace) {
			if selects(s, pod.Labels) && isReady(pod) {
				slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{})
			}
		}
		w.put(side, slice)
	}
}

func (w *world) syncExchange(side Side) {
	other := w.objects(map[Side]Side{Home: Cloud, Cloud: Home}[side])
	peering := List[v1alpha1.Peering](w.objects(side), "")[0]
	if status := map[bool]metav1.ConditionStatus{true: metav1.ConditionFalse, false: metav1.ConditionTrue}[w.tunnelDown]; !meta.IsStatusConditionPresentAndEqual(
		peering.Status.Conditions, v1alpha1.ConditionTunnelUp, status) {
		edit(w, side, peering, func(o *v1alpha1.Peering) {
			o.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp, Status: status}, {Type: v1alpha1.ConditionServicesExchanged, Status: status}}
		})
	}

	for _, s := range List[corev1.Service](w.objects(side), "") {
		slice := &discoveryv1.EndpointSlice{ObjectMeta: named(s.Namespace, "joined-"+s.Name)}
		slice.Labels = map[string]string{discoveryv1.LabelServiceName: s.Name, v1alpha1.LabelExchange: v1alpha1.ExchangeJoined}
		if from := Get[discoveryv1.EndpointSlice](other, s.Namespace, s.Name); from != nil && other.get(exportKind(), s.Namespace, s.Name) != nil &&
			!w.tunnelDown && peering.Spec.Services != nil && slices.Contains(peering.Spec.Services.Namespaces, s.Namespace) {
			w.put(side, &mcs.ServiceImport{ObjectMeta: named(s.Namespace, s.Name)})
			if s.Annotations[v1alpha1.AnnotationJoin] == v1alpha1.JoinAlways {
				slice.Endpoints = from.Endpoints
			}
		}
		w.put(side, slice)
	}
}

type cachedCronJob struct {
	*batchv1.CronJob
	read time.Time
}

// syncCronJob runs the CronJob every minute, from a cache that is up to 5 s old.
func (w *world) syncCronJob(side Side) {
	for _, job := range List[batchv1.Job](w.objects(side), shop) {
		if !isFinished(job) && w.rand.IntN(10) == 0 {
			edit(w, side, job, func(o *batchv1.Job) {
				o.Status.Conditions = []batchv1.JobCondition{{Type: batchv1.JobComplete, Status: corev1.ConditionTrue}}
			})
		}
	}

	live := Get[batchv1.CronJob](w.objects(side), shop, "report")
	if w.now.Sub(w.cronJobs[side].read) >= 5*time.Second || live == nil {
		w.cronJobs[side] = cachedCronJob{live, w.now}
	}

	cached := w.cronJobs[side].CronJob
	due := w.now.Truncate(time.Minute)
	if cached == nil || replicasOf(cached) == 0 {
		return
	}

	last := &cached.CreationTimestamp
	if cached.Status.LastScheduleTime != nil {
		last = cached.Status.LastScheduleTime
	}

	job := &batchv1.Job{ObjectMeta: named(shop, fmt.Sprint("report-", due.Unix()/60))}
	if !due.After(last.Time) || w.objects(side).Find(job) != nil {
		return
	}

	job.OwnerReferences = []metav1.OwnerReference{{Kind: "CronJob", Name: "report", Controller: new(true)}}
	w.put(side, job)
	w.runs[job.Name]++
	if w.runs[job.Name] > 1 && !w.disturbed {
		w.Fatalf("%s runs twice", job.Name)
	}
	if cached.ResourceVersion == live.ResourceVersion { // or the update conflicts
		edit(w, side, live, func(o *batchv1.CronJob) { o.Status.LastScheduleTime = &metav1.Time{Time: due} })
	}
}
