package migration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func mounting(pvcs ...string) []corev1.Volume {
	var out []corev1.Volume
	for _, name := range pvcs {
		out = append(out, corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}})
	}
	return out
}

// addPVC adds a bound PVC of 1Gi with its volume at home.
func (s *Storage) addPVC(name string) {
	size := corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
	s.PVCs = append(s.PVCs, corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name), Annotations: map[string]string{}},
		Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: new("fast"), VolumeName: "pv-" + name,
			Resources: corev1.VolumeResourceRequirements{Requests: size.DeepCopy()}},
		Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: size},
	})

	s.PVs = append(s.PVs, corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: "pv-" + name, Labels: map[string]string{},
			Annotations: map[string]string{volumes.AnnotationProvisionedBy: "disks.test"}},
		Spec: corev1.PersistentVolumeSpec{Capacity: size},
	})
}

func newStorage() *Storage {
	return &Storage{
		Classes: []storagev1.StorageClass{
			{ObjectMeta: metav1.ObjectMeta{Name: "fast", Annotations: map[string]string{
				v1alpha1.AnnotationRehearsed: "disks.test", v1alpha1.AnnotationRehearsedPeers: "west/,west/a"}},
				Provisioner: "disks.test"},
			{ObjectMeta: metav1.ObjectMeta{Name: "spillway"}, Provisioner: v1alpha1.VolumeProvisioner},
		},
		Peerings: []v1alpha1.Peering{{ObjectMeta: metav1.ObjectMeta{Name: "west"}, Spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{}}}},
	}
}

// newStatefulInput returns a Migration of the StatefulSet db, which has two pods and the PVCs of three.
func newStatefulInput() Input {
	in := newInput()
	d := newDeployment("db", 2)
	in.Spec.Volumes = &v1alpha1.MigrationVolumes{}
	in.Storage = newStorage()
	in.Spec.Workloads.Names = []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadStatefulSet, Name: "db"}}
	in.StatefulSets = []appsv1.StatefulSet{{ObjectMeta: d.ObjectMeta, Spec: appsv1.StatefulSetSpec{
		Replicas: d.Spec.Replicas, Selector: d.Spec.Selector, Template: d.Spec.Template,
		VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{ObjectMeta: metav1.ObjectMeta{Name: "data"}}},
	}}}

	for i := range 3 {
		in.Storage.addPVC(fmt.Sprintf("data-db-%d", i))
	}

	for i := range 2 {
		pod := podAt("db", "")
		pod.Name = fmt.Sprintf("db-%d", i)
		pod.Spec.Volumes = mounting(fmt.Sprintf("data-db-%d", i))
		in.Pods = append(in.Pods, pod)
	}
	return in
}

// fromWest turns the input into a Migration from west to home.
func fromWest(in *Input) {
	in.Spec.To = v1alpha1.Destination{Home: true}
	for _, pod := range in.Pods {
		pod.Spec.NodeName = "spillway-west"
	}
	for i := range in.Storage.PVs {
		in.Storage.PVs[i].Labels[v1alpha1.LabelPeer] = "west"
	}
}

// ofDeployment turns the input into a Migration of the Deployment web, with one replica and the PVC uploads.
func ofDeployment(in *Input) {
	in.Spec.Workloads.Names = []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "web"}}
	in.Deployments[0].Spec.Replicas = new(int32(1))
	in.Deployments[0].Spec.Template.Spec.Volumes = mounting("uploads")
	in.Storage.addPVC("uploads")
}

func all(changes ...func(*Input)) func(*Input) {
	return func(in *Input) {
		for _, change := range changes {
			change(in)
		}
	}
}

func withPVC(change func(*corev1.PersistentVolumeClaim)) func(*Input) {
	return func(in *Input) { change(&in.Storage.PVCs[0]) }
}

func withAccessMode(mode corev1.PersistentVolumeAccessMode) func(*Input) {
	return withPVC(func(p *corev1.PersistentVolumeClaim) { p.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{mode} })
}

func withOwner(apiVersion, kind string) func(*Input) {
	return withPVC(func(p *corev1.PersistentVolumeClaim) {
		p.OwnerReferences = []metav1.OwnerReference{{APIVersion: apiVersion, Kind: kind, Name: "db"}}
	})
}

func withQuota(name corev1.ResourceName, used, hard string) func(*Input) {
	return func(in *Input) { in.Quotas = []corev1.ResourceQuota{newQuota("small", name, used, hard)} }
}

func withJob(conditions ...batchv1.JobCondition) func(*Input) {
	return func(in *Input) {
		job := batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: "dump"}, Status: batchv1.JobStatus{Conditions: conditions}}
		job.Spec.Template.Spec.Volumes = mounting("data-db-0")
		in.Storage.Jobs = []batchv1.Job{job}
	}
}

func withTransferIn(phase v1alpha1.TransferPhase) func(*Input) {
	return func(in *Input) {
		t := v1alpha1.VolumeTransfer{ObjectMeta: metav1.ObjectMeta{Name: "old"},
			Spec: v1alpha1.VolumeTransferSpec{Namespace: "shop", PVCs: []v1alpha1.TransferPVC{{Name: "data-db-0"}}}}
		t.Status.Phase = phase
		in.Storage.Transfers = []v1alpha1.VolumeTransfer{t}
	}
}

// withStorageLimit limits the peer's storage, of which two PersistentVolumes of one twin use 1Gi.
func withStorageLimit(limit string) func(*Input) {
	return func(in *Input) {
		in.Nodes[2].Annotations = map[string]string{v1alpha1.AnnotationStorageLimit: limit}
		for _, name := range []string{"a", "b"} {
			in.Storage.addPVC(name)
			pv := &in.Storage.PVs[len(in.Storage.PVs)-1]
			pv.Labels[v1alpha1.LabelPeer] = "west"
			pv.Annotations[v1alpha1.AnnotationTwinName] = "twin"
		}
	}
}

func withDriver(driver string) func(*Input) {
	return func(in *Input) {
		for i := range in.Storage.PVs {
			in.Storage.PVs[i].Annotations[volumes.AnnotationProvisionedBy] = driver
		}
	}
}

func skipping(check v1alpha1.TransferCheck) func(*Input) {
	return func(in *Input) { in.Spec.Volumes.SkipChecks = []v1alpha1.TransferCheck{check} }
}

func restrictedPeer(in *Input) {
	metav1.SetMetaDataAnnotation(&in.Nodes[2].ObjectMeta, v1alpha1.AnnotationPodSecurity, "restricted")
}

func unrehearsed(in *Input) { in.Storage.Classes[0].Annotations = nil }

type checkRow struct {
	change  func(*Input)
	refusal string // a substring of the only refusal; empty for none
}

func expectRefusals(t *testing.T, rows map[string]checkRow) {
	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			in := newStatefulInput()
			row.change(&in)
			got := strings.Join(Check(in).Refusals, "\n")
			if !strings.Contains(got, row.refusal) || (row.refusal == "") != (got == "") || strings.Contains(got, "\n") {
				t.Errorf("got %q, want one refusal with %q", got, row.refusal)
			}
		})
	}
}

func TestCheck_RefusesPVCs(t *testing.T) {
	type pvc = corev1.PersistentVolumeClaim
	expectRefusals(t, map[string]checkRow{
		"nothing wrong":        {all(), ""},
		"without spec.volumes": {func(in *Input) { in.Spec.Volumes = nil }, "migrate with --volumes (spec.volumes)"},
		"ReadWriteMany": {withAccessMode(corev1.ReadWriteMany),
			"PVC data-db-0 cannot move to west: it has the access mode ReadWriteMany"},
		"ReadOnlyMany":                {withAccessMode(corev1.ReadOnlyMany), "access mode ReadOnlyMany"},
		"block mode":                  {withPVC(func(p *pvc) { p.Spec.VolumeMode = new(corev1.PersistentVolumeBlock) }), "volumeMode Block"},
		"owned by an operator":        {withOwner("postgresql.cnpg.io/v1", "Cluster"), "Cluster db owns it"},
		"owned by a retention policy": {withOwner("apps/v1", "StatefulSet"), ""},
		"unbound":                     {withPVC(func(p *pvc) { p.Status.Phase = corev1.ClaimPending }), "it is not bound"},
		"missing":                     {withPVC(func(p *pvc) { p.Name = "other" }), "data-db-0 cannot move to west: it does not exist"},
		"being deleted":               {withPVC(func(p *pvc) { p.DeletionTimestamp = &metav1.Time{} }), "it is being deleted"},
		"a raised request": {withPVC(func(p *pvc) { p.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse("2Gi") }),
			"it is being resized"},
		"a pending resize": {withPVC(func(p *pvc) {
			p.Status.Conditions = []corev1.PersistentVolumeClaimCondition{{Type: "FileSystemResizePending", Status: "True"}}
		}), "it is being resized"},
		"a static volume":        {func(in *Input) { in.Storage.PVs[0].Annotations = nil }, "no provisioner made"},
		"a backing PVC":          {func(in *Input) { in.Storage.PVs[0].Labels[v1alpha1.LabelPeer] = "" }, "backing PVC"},
		"peer to peer":           {func(in *Input) { in.Storage.PVs[0].Labels[v1alpha1.LabelPeer] = "full" }, "from peer to peer"},
		"no tunnel":              {func(in *Input) { in.Storage.Peerings[0].Spec.Tunnel = nil }, "the Peering west has none"},
		"no class spillway":      {func(in *Input) { in.Storage.Classes = in.Storage.Classes[:1] }, "restore the chart's class"},
		"a transfer in progress": {withTransferIn(v1alpha1.TransferCopying), "VolumeTransfer old is in progress"},
		"an aborted transfer":    {withTransferIn(v1alpha1.TransferAborted), ""},
		"disabled":               {func(in *Input) { in.Storage.Disabled = true }, "volumeTransfers.enabled=true"},
		"an unknown driver": {unrehearsed, "PVCs data-db-0, data-db-1, data-db-2 cannot move to west: the driver disks.test is not " +
			"known to keep a disk when its PersistentVolume is replaced: try it on a scratch PVC with " +
			"spillway migrate rehearse --storage-class fast --to west"},
		"a rehearsal of another driver": {func(in *Input) { in.Storage.Classes[0].Annotations[v1alpha1.AnnotationRehearsed] = "x" },
			"migrate rehearse"},
		"vSphere":               {withDriver("csi.vsphere.vmware.com"), "the driver csi.vsphere.vmware.com unregisters a disk"},
		"a static local volume": {all(unrehearsed, withDriver("local-volume-provisioner-node-1")), "static local volumes cannot"},
		"a known driver": {all(unrehearsed, func(in *Input) {
			for i := range in.Storage.PVs {
				in.Storage.PVs[i].Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: "ebs.csi.aws.com"}
			}
		}), ""},
	})
}

func TestCheck_RefusesSharedPVCs(t *testing.T) {
	expectRefusals(t, map[string]checkRow{
		"another pod": {func(in *Input) {
			pod := podAt("debug", "")
			pod.Spec.Volumes = mounting("data-db-2")
			in.Pods = append(in.Pods, pod)
		}, "PVC data-db-2 cannot move to west: pod/debug mounts it too"},
		"another Deployment": {withPodSpec(func(s *corev1.PodSpec) { s.Volumes = mounting("data-db-0") }), "deployment/web mounts it too"},
		"a CronJob": {func(in *Input) { in.CronJobs[0].Spec.JobTemplate.Spec.Template.Spec.Volumes = mounting("data-db-0") },
			"cronjob/report mounts it too"},
		"a Job":          {withJob(), "job/dump mounts it too"},
		"a finished Job": {withJob(batchv1.JobCondition{Type: batchv1.JobComplete, Status: "True"}), ""},
		"all pods of a StatefulSet": {func(in *Input) {
			in.StatefulSets[0].Spec.Template.Spec.Volumes = mounting("common")
			in.Storage.addPVC("common")
		}, "PVC common cannot move to west: statefulset/db has 2 replicas that share a PVC"},
		"a Deployment of one": {ofDeployment, ""},
		"a Deployment of two": {all(ofDeployment, func(in *Input) { *in.Deployments[0].Spec.Replicas = 2 }), "scale it to 1"},
		"an autoscaler": {all(ofDeployment, func(in *Input) {
			in.Storage.Autoscalers = []autoscalingv2.HorizontalPodAutoscaler{{ObjectMeta: metav1.ObjectMeta{Name: "up"},
				Spec: autoscalingv2.HorizontalPodAutoscalerSpec{MaxReplicas: 2,
					ScaleTargetRef: autoscalingv2.CrossVersionObjectReference{Kind: "Deployment", Name: "web"}}}}
		}), "HorizontalPodAutoscaler up may add a second pod"},
		"the PVC of a CronJob that moves": {func(in *Input) {
			in.Spec.Workloads.Names = []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadCronJob, Name: "report"}}
			in.CronJobs[0].Spec.JobTemplate.Spec.Template.Spec.Volumes = mounting("reports")
			in.Storage.addPVC("reports")
		}, "the Jobs of cronjob/report cannot be stopped"},
	})
}

func TestCheck_RefusesTransfersWithoutRoom(t *testing.T) {
	expectRefusals(t, map[string]checkRow{
		"no room for the retained disks' bytes": {withQuota("requests.storage", "3Gi", "6Gi"),
			"the transfers need more than 3Gi of requests.storage until their release, and the ResourceQuota small has 3Gi of 6Gi used"},
		"enough storage":              {withQuota("requests.storage", "3Gi", "7Gi"), ""},
		"too few PVCs":                {withQuota("persistentvolumeclaims", "3", "8"), "need 6 of persistentvolumeclaims"},
		"the quota of a class":        {withQuota("spillway.storageclass.storage.k8s.io/requests.storage", "0", "2Gi"), "need 3Gi of spillway."},
		"no room for the movers":      {withQuota("pods", "2", "3"), "need 2 of pods"},
		"too little in the peer":      {withStorageLimit("3Gi"), "need 3Gi of storage, and peer west shares 3Gi, of which 1Gi is used"},
		"just enough in the peer":     {withStorageLimit("4Gi"), ""},
		"no room for the reservation": {withQuota("requests.cpu", "2", "2"), "or add --skip-checks=Reservation"},
		"no reservation":              {all(withQuota("requests.cpu", "2", "2"), skipping(v1alpha1.TransferCheckReservation)), ""},
		"no room on the way home":     {all(withQuota("requests.cpu", "2", "2"), fromWest), ""},
		"a larger target": {all(withStorageLimit("4Gi"), func(in *Input) {
			in.Spec.Volumes.TargetSizes = map[string]resource.Quantity{"*": resource.MustParse("2Gi"), "*-0": resource.MustParse("5Gi")}
		}), "need 9Gi of storage"},
		"a pod that the peer refuses": {restrictedPeer, "--skip-checks=PodSecurity"},
		"the same with the override":  {all(restrictedPeer, skipping(v1alpha1.TransferCheckPodSecurity)), ""},
		"a budget that never evicts": {all(ofDeployment, func(in *Input) {
			in.Budgets = []policyv1.PodDisruptionBudget{newPDB("b", "1", "")}
		}), "never allows evicting a pod of deployment/web"},
	})
}

func TestCheck_RefusesTransfersHome(t *testing.T) {
	mapTo := func(class string) func(*Input) {
		return func(in *Input) { in.Spec.Volumes.StorageClasses = map[string]string{"fast": class} }
	}
	ofSpillway := withPVC(func(p *corev1.PersistentVolumeClaim) { p.Spec.StorageClassName = new("spillway") })
	expectRefusals(t, map[string]checkRow{
		"nothing wrong":      {fromWest, ""},
		"a missing class":    {all(fromWest, mapTo("slow")), "home has no StorageClass slow"},
		"the class spillway": {all(fromWest, mapTo("spillway")), "needs an ordinary StorageClass"},
		"no default class":   {all(fromWest, ofSpillway), "--storage-class spillway=CLASS"},
		"a default class": {all(fromWest, ofSpillway, func(in *Input) {
			in.Storage.Classes[0].Annotations[volumes.AnnotationDefaultClass] = "true"
		}), ""},
		"an original class": {all(fromWest, ofSpillway, withPVC(func(p *corev1.PersistentVolumeClaim) {
			p.Annotations[v1alpha1.AnnotationOriginalClass] = "fast"
		})), ""},
		"an unknown driver":     {all(fromWest, unrehearsed), "spillway migrate rehearse --storage-class fast --to west"},
		"a source that is away": {all(fromWest, func(in *Input) { in.Nodes[2].Status.Conditions = nil }), "west, which is not Ready"},
		"a template that selects the peer": {all(fromWest, func(in *Input) {
			in.StatefulSets[0].Spec.Template.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: "west"}
		}), "keeps its pods in a peer"},
	})
}

func withPriority(priority v1alpha1.TenantPriority, grows *v1alpha1.PoolGrowth) func(*Input) {
	return func(in *Input) {
		info := nodepool.Info{Priority: priority, PoolCapacity: v1alpha1.PoolCapacity{Grows: grows}}
		for _, n := range in.Nodes {
			metav1.SetMetaDataAnnotation(&n.ObjectMeta, v1alpha1.AnnotationCapacity, info.Encode())
		}
	}
}

func TestCheck_WarnsOfTransfers(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*Input)
		want   []string
	}{
		"backups":          {all(), []string{"no longer cover PVCs data-db-0, data-db-1, data-db-2"}},
		"the way home":     {fromWest, nil},
		"ReadWriteOncePod": {all(fromWest, withAccessMode(corev1.ReadWriteOncePod)), []string{"everything is copied while it is stopped"}},
		"an unused mapping": {func(in *Input) { in.Spec.Volumes.StorageClasses = map[string]string{"fast": "a", "fsat": "b"} },
			[]string{"has the StorageClass fsat", "backups"}},
		"an unproved way back": {func(in *Input) { in.Spec.Volumes.StorageClasses = map[string]string{"fast": "lvm"} },
			[]string{"spillway migrate rehearse --storage-class fast=lvm --to west", "backups"}},
		"a driver that mounts once": {all(withDriver("topolvm.io"), func(in *Input) {
			in.Storage.Classes[0].Annotations[v1alpha1.AnnotationRehearsed] = "topolvm.io"
		}), []string{"cannot mount a disk twice", "backups"}},
		"an offline copy": {func(in *Input) {
			in.Spec.Volumes.OfflineCopy = true
			in.Storage.PVs[1].Spec.Capacity = corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("100Gi")}
		}, []string{"fsGroup checked. maxDowntime must be at least 13m40s", "backups"}},
		"a source that retains": {func(in *Input) { in.Storage.PVs[0].Spec.PersistentVolumeReclaimPolicy = "Retain" },
			[]string{"backups", "the reclaim policy Retain of PVC data-db-0"}},
		"an unused target size": {func(in *Input) { in.Spec.Volumes.TargetSizes = map[string]resource.Quantity{"dta-*": {}} },
			[]string{"matches dta-*", "backups"}},
		"preemptible":        {withPriority("", nil), []string{"backups", "can preempt offloaded pods"}},
		"expendable":         {withPriority(v1alpha1.TenantPriorityExpendable, nil), []string{"backups", "runs the cluster autoscaler"}},
		"a growing pool":     {withPriority("", &v1alpha1.PoolGrowth{}), []string{"backups"}},
		"a Deployment":       {ofDeployment, []string{"backups", "it is unavailable from the eviction"}},
		"unreadable storage": {func(in *Input) { in.Storage = nil }, []string{"only the controller checks the PVCs"}},
	} {
		t.Run(name, func(t *testing.T) {
			in := newStatefulInput()
			all(withPriority(v1alpha1.TenantPriorityEqual, nil), row.change)(&in)
			got := Check(in)
			if !cmp.Equal(got.Warnings, row.want, cmp.Comparer(func(a, b string) bool { return strings.Contains(a, b) || strings.Contains(b, a) })) {
				t.Errorf("got %q, want %q", got.Warnings, row.want)
			}
			if got.Expendable != (name == "expendable") {
				t.Errorf("Expendable is %t", got.Expendable)
			}
		})
	}
}

func TestCheck_PlansPVCs(t *testing.T) {
	in := newStatefulInput()
	size := resource.MustParse("1Gi")
	in.Spec.Volumes.StorageClasses = map[string]string{"fast": "gp3"}
	in.Storage.PVs[1].Labels[v1alpha1.LabelPeer] = "west"
	in.Storage.PVCs[2].DeletionTimestamp = &metav1.Time{}
	in.Storage.addPVC("data-db-01")
	in.Storage.addPVC("data-db-1-0")

	want := []PVCPlan{
		{Name: "data-db-0", Pod: "db-0", Size: size, StorageClass: "fast", TargetClass: "gp3"},
		{Name: "data-db-1", Pod: "db-1", Size: size, StorageClass: "fast", From: "west", There: true},
		{Name: "data-db-2", Size: size, StorageClass: "fast", Refusal: "it is being deleted: wait until it is gone"},
	}

	if diff := cmp.Diff(want, Check(in).Workloads[0].PVCs); diff != "" {
		t.Errorf("PVCs (-want +got):\n%s", diff)
	}

	in = newStatefulInput()
	fromWest(&in)
	in.Pods = nil
	*in.StatefulSets[0].Spec.Replicas = 0
	if from := Check(in).Workloads[0].From; from != "west" {
		t.Errorf("the source of a workload without pods is %q, want that of its volumes", from)
	}
}

func TestPrepareTransfer(t *testing.T) {
	type transfer = v1alpha1.VolumeTransfer
	back := func(t *transfer, s *Storage) {
		t.Spec.From = "west"
		t.Spec.To = ""
		s.PVs[0].Labels[v1alpha1.LabelPeer] = "west"
	}

	discarding := func(release bool) func(*transfer, *Storage) {
		return func(t *transfer, s *Storage) {
			back(t, s)
			t.Spec.Method = v1alpha1.TransferDiscardWrites
			t.Spec.Reverts = "old"
			s.PVs = nil
			s.Transfers = []transfer{{ObjectMeta: metav1.ObjectMeta{Name: "old"}, Spec: v1alpha1.VolumeTransferSpec{Release: release}}}
			s.Transfers[0].Status.Phase = v1alpha1.TransferCompleted
		}
	}

	for name, row := range map[string]struct {
		change         func(*transfer, *Storage)
		class, refusal string
	}{
		"the mapping applies":            {func(*transfer, *Storage) {}, "gp3", ""},
		"a rollback ignores the mapping": {back, "fast", ""},
		"the volume has moved": {func(_ *transfer, s *Storage) { s.PVs[0].Labels[v1alpha1.LabelPeer] = "west" },
			"", "its volume is in west"},
		"the PVC was recreated":           {func(_ *transfer, s *Storage) { s.PVCs[0].UID = "new" }, "", "it has been deleted"},
		"a new PVC has an unknown driver": {func(_ *transfer, s *Storage) { s.Classes[0].Annotations = nil }, "", "migrate rehearse"},
		"another PVC of the workload moves": {func(t *transfer, s *Storage) {
			s.Transfers = []transfer{{Spec: v1alpha1.VolumeTransferSpec{Namespace: "shop", Workload: t.Spec.Workload}}}
		}, "", "of statefulset/db is in progress"},
		"a rollback to a peer uses the former class": {func(t *transfer, s *Storage) {
			t.Spec.To = "east"
			s.PVCs[0].Annotations[v1alpha1.KeyRemoteClass] = "first"
			s.Transfers = []transfer{{Spec: v1alpha1.VolumeTransferSpec{To: "east",
				PVCs: []v1alpha1.TransferPVC{{UID: "data-db-0", StorageClassName: "premium"}}}}}
			s.Transfers[0].Status.Phase = v1alpha1.TransferCompleted
		}, "premium", ""},
		"discarding needs no source":   {discarding(false), "", ""},
		"the disks are being released": {discarding(true), "", "were released"},
	} {
		t.Run(name, func(t *testing.T) {
			in := newStatefulInput()
			in.Spec.Volumes.StorageClasses = map[string]string{"fast": "gp3"}
			planned := &transfer{Spec: v1alpha1.VolumeTransferSpec{Namespace: "shop", Workload: in.Spec.Workloads.Names[0], To: "west",
				PVCs: []v1alpha1.TransferPVC{{Name: "data-db-0", UID: "data-db-0"}}}}
			row.change(planned, in.Storage)

			got, why := PrepareTransfer(&v1alpha1.Migration{Spec: in.Spec}, planned, in.Storage)
			if !strings.Contains(why, row.refusal) || (got == nil) != (row.refusal != "") ||
				(got != nil && got.Spec.PVCs[0].StorageClassName != row.class) {
				t.Errorf("got %+v, %q; want class %q, refusal %q", got, why, row.class, row.refusal)
			}
		})
	}
}
