package transfer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	simNamespace    = "shop"
	simPeer         = "west"
	homeNode        = "home"
	peerNode        = "spillway-west"
	simGraceSeconds = 30
	foreignDisk     = "foreign"
)

// shape describes the workload of a world. The zero value is a StatefulSet whose pod has one ReadWriteOnce PVC.
type shape struct{ deployment, twoPVCs, exclusive, scaledDown, offline, skips bool }

// userVolume is the truth about one PVC of the user.
type userVolume struct {
	uid          types.UID
	pv           string
	current      *disk
	acknowledged int
	deleted      bool // the user has deleted the PVC
	expendable   bool // and has accepted the loss of its data
}

// world is a cluster and its peer. One tick is one second.
type world struct {
	noPlaceholders bool // the provider is older than 0.5

	shape
	t   *testing.T
	rng *rand.Rand
	now time.Time
	log []string

	version          int
	transfers        store[*simTransfer]
	pvs              store[*simPV]
	pvcs             store[*simPVC]
	pods             store[*corev1.Pod]
	classes          []*storagev1.StorageClass
	workload         *Workload
	peer             Peer
	namespaceDeleted bool

	synced      map[types.UID]string // the version of each PVC that the PersistentVolume controller has seen
	resyncs     bool                 // it also looks at PVCs that have not changed
	assumed     map[types.UID]string // the scheduler's choices
	disks       map[string]*disk
	containers  []*container
	attachments []*storagev1.VolumeAttachment
	sessions    map[types.UID]*session

	pvcNames   []string
	volumes    []*userVolume
	lineage    map[*disk]bool   // disks that are or were current
	retainedBy map[*disk]string // the transfer that has retained a disk
	released   map[string]bool  // transfers whose release was requested
	audited    map[string]bool  // transfers whose audit has read the retained disks
	latest     string           // the name of the latest transfer
	cleaningUp bool

	writes    int // of the controller
	crash     crash
	downUntil time.Time
	pending   []*fault
	faults    map[faultKind]*fault // those that have begun
}

// crash ends the controller at one of its writes, which counts from 1.
type crash struct {
	at      int
	applied bool // only the response is lost
}

// newWorld returns a world in which the workload runs at home.
func newWorld(t *testing.T, seed uint64, s shape) *world {
	w := &world{
		shape: s, t: t, rng: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1e9, 0), pvcNames: []string{"data-db-0"},
		synced: map[types.UID]string{}, assumed: map[types.UID]string{}, disks: map[string]*disk{}, sessions: map[types.UID]*session{},
		lineage: map[*disk]bool{}, retainedBy: map[*disk]string{}, released: map[string]bool{}, faults: map[faultKind]*fault{},
		audited: map[string]bool{},
		classes: []*storagev1.StorageClass{
			{ObjectMeta: metav1.ObjectMeta{Name: "spillway"}, Provisioner: v1alpha1.VolumeProvisioner},
			{ObjectMeta: metav1.ObjectMeta{Name: "standard"}},
		},
	}

	w.transfers = newStore[*simTransfer](w)
	w.pvs = newStore[*simPV](w)
	w.pvcs = newStore[*simPVC](w)
	w.pods = newStore[*corev1.Pod](w)
	if s.twoPVCs {
		w.pvcNames = append(w.pvcNames, "wal-db-0")
	}

	w.scale(1)
	w.createPVCs()
	w.runUntil("the pod runs", w.isServing)
	for _, name := range w.pvcNames {
		pvc := w.pvcs.get(name)
		d := w.diskOf(w.pvs.get(pvc.Spec.VolumeName))
		d.writes = 1
		w.lineage[d] = true
		w.volumes = append(w.volumes, &userVolume{uid: pvc.UID, pv: pvc.Spec.VolumeName, current: d, acknowledged: 1})
	}

	if s.scaledDown {
		w.scale(0)
		w.runUntil("the pod is gone", func() bool { return len(w.pods.objects) == 0 })
	}
	return w
}

func (w *world) scale(replicas int32) {
	labels := map[string]string{"app": "db"}
	selector := &metav1.LabelSelector{MatchLabels: labels}
	template := corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}}
	set := &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Name: "db"}, Spec: appsv1.StatefulSetSpec{
		Replicas: &replicas, Selector: selector, Template: template,
		VolumeClaimTemplates: []simPVC{{ObjectMeta: metav1.ObjectMeta{Name: "data"}}, {ObjectMeta: metav1.ObjectMeta{Name: "wal"}}},
	}}

	w.workload = FromStatefulSet(set)
	if w.deployment {
		template.Spec = newSimPod("", nil, w.pvcNames).Spec
		w.workload = FromDeployment(&appsv1.Deployment{Spec: appsv1.DeploymentSpec{Replicas: &replicas, Selector: selector, Template: template}})
	}

	for _, pod := range w.workloadPods() {
		if replicas == 0 {
			w.deletePod(pod)
		}
	}
}

func (w *world) createPVCs() {
	mode := corev1.ReadWriteOnce
	if w.exclusive {
		mode = corev1.ReadWriteOncePod
	}
	for _, name := range w.pvcNames {
		_ = w.pvcs.create(&simPVC{ObjectMeta: metav1.ObjectMeta{Namespace: simNamespace, Name: name}, Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: new("standard"), AccessModes: []corev1.PersistentVolumeAccessMode{mode},
			Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}},
		}}, finalizerPVCProtection)
	}
}

func (w *world) chance(percent int) bool { return w.rng.IntN(100) < percent }

func (w *world) logf(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf("%4d ", w.now.Unix()-1e9)+fmt.Sprintf(format, args...))
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s\n%+v, %+v, after:\n%s", fmt.Sprintf(format, args...), w.shape, w.crash, strings.Join(w.log[max(len(w.log)-40, 0):], "\n"))
}

func (w *world) actors() []func() {
	return []func(){
		w.syncVolumes, w.syncPVCs, w.provision, w.reclaim, w.reflectVolumes,
		w.runWorkload, w.schedule, w.runKubelets, w.runMovers, w.writeData, w.administer,
	}
}

// interleave may let one actor run in the middle of a pass of the controller.
func (w *world) interleave() {
	if w.chance(30) {
		actors := w.actors()
		actors[w.rng.IntN(len(actors))]()
		w.checkInvariants()
	}
}

func (w *world) tick() {
	w.now = w.now.Add(time.Second)
	for _, act := range w.actors() {
		if w.chance(60) {
			act()
			w.checkInvariants()
		}
	}

	for _, t := range w.transfers.list() {
		w.injectFaults()
		if !w.now.Before(w.downUntil) && w.transfers.get(t.Name) != nil {
			w.reconcile(w.transfers.get(t.Name))
			w.checkInvariants()
		}
	}
}

// reconcile is one pass of the controller. It has no memory, so a crash only loses a write or its response, and lets
// time pass.
func (w *world) reconcile(t *simTransfer) {
	step := w.plan(t)
	if step.Kind == Wait {
		return
	}

	w.writes++
	if w.writes == w.crash.at {
		w.logf("CRASH")
		w.downUntil = w.now.Add(20 * time.Second)
		if !w.crash.applied {
			return
		}
	}

	if err := w.write(step); err != nil {
		return
	}
	if changed, ok := step.Object.(*simTransfer); ok && step.Kind == PatchStatus {
		w.logf("%s: %s %s: %s", t.Name, changed.Status.Phase, changed.Status.Reason, changed.Status.Message)
	} else {
		w.logf("%s: %s %T %s", t.Name, step.Kind, step.Object, step.Object.GetName())
	}
}

func (w *world) run(ticks int) {
	for range ticks {
		w.tick()
	}
}

func (w *world) runUntil(what string, done func() bool) {
	w.t.Helper()
	for i := 0; !done(); i++ {
		w.tick()
		if i > 2000 {
			w.fail("never true: %s", what)
		}
	}
}

// isServing reports whether the workload runs as it should, and nothing else does.
func (w *world) isServing() bool {
	pods := w.workloadPods()
	if w.workload.desiredPods(w.pvcNames[0]) == 0 {
		return len(w.containers) == 0
	}
	return len(pods) == 1 && isReady(pods[0]) && len(pods[0].Finalizers) == 0 && len(w.containers) == 1 && !w.isHeld()
}

func (w *world) checkInvariants() {
	for _, v := range w.volumes {
		d := v.current
		lost := v.expendable || (v.current.inPeer && w.peer.Gone)
		if pv := w.pvs.get(v.pv); leadsTo(pv, v.uid) && pv.Spec.CSI.VolumeHandle != d.name && pv.Spec.CSI.VolumeHandle != foreignDisk {
			w.fail("the PVC leads to disk %s, but %s is current", pv.Spec.CSI.VolumeHandle, d.name)
		}
		if leadsTo(w.pvs.get(v.pv), v.uid) && slices.ContainsFunc(w.containers, func(c *container) bool {
			return strings.HasSuffix(c.pod.Name, "-receiver") && slices.Contains(c.disks, d)
		}) && w.diskOf(w.pvs.get(v.pv)) == d {
			w.fail("the PVC leads to disk %s, which a receiver can still overwrite", d.name)
		}
		if d.writes != v.acknowledged || d.torn {
			w.fail("the current disk %+v lacks some of %d writes", *d, v.acknowledged)
		}

		if !lost && (w.disks[d.name] != d || len(w.namesOf(d)) == 0) {
			w.fail("the current disk %s is deleted, or has no PersistentVolume", d.name)
		}
	}

	for _, pv := range w.pvs.objects {
		if d := w.diskOf(pv); d != nil && !isRetain(pv) && len(w.namesOf(d)) > 1 {
			w.fail("%s has the policy Delete, and disk %s has another name", pv.Name, d.name)
		}
	}
}

// deleteDisk destroys a disk, which may be nil, on behalf of a volume.
func (w *world) deleteDisk(d *disk, pv *simPV) {
	if d == nil {
		return
	}
	if by := w.retainedBy[d]; by != "" && !w.released[by] {
		w.fail("%s deletes disk %s, which %s retains", pv.Name, d.name, by)
	}
	w.logf("disk %s is deleted", d.name)
	delete(w.disks, d.name)
}

// checkTransition follows a commit, and checks that it is final.
func (w *world) checkTransition(before, after *simTransfer) {
	was := before.Status.Phase.IsCommitted()
	is := after.Status.Phase.IsCommitted()
	if was && !is {
		w.fail("%s has left the commit", after.Name)
	}
	if before.Status.Phase == v1alpha1.TransferCompleted && after.Status.Phase == v1alpha1.TransferReleasing &&
		after.Status.Audit != "" && !w.audited[after.Name] &&
		!after.Spec.Skips(v1alpha1.TransferCheckAudit) && !w.volumes[0].deleted && w.retainsIntactDisk(after) {
		w.fail("%s is released without its audit", after.Name)
	}
	if was || !is {
		return
	}

	for i, v := range w.volumes {
		if slices.ContainsFunc(w.containers, func(c *container) bool { return !isMoverPod(c.pod) && c.disks[i] == v.current }) {
			w.fail("%s commits while a pod runs on the source", after.Name)
		}

		target := w.diskOf(w.pvs.get(after.Status.Volumes[i].TargetVolume))
		if target == nil {
			w.fail("%s commits to a disk that is gone", after.Name)
		}

		w.retainedBy[v.current] = after.Name
		w.retainedBy[target] = ""
		v.current = target
		w.lineage[target] = true
		if after.Spec.Method == discard && !after.Spec.RequireUnused {
			v.acknowledged = target.writes
		}
	}
}

func (w *world) retainsIntactDisk(t *simTransfer) bool {
	pv := w.pvs.get(t.Status.Volumes[0].RetainedVolume)
	return isLive(pv) && pv.Annotations[v1alpha1.AnnotationOverwrittenBy] == ""
}

func (w *world) createTransfer(name string, spec v1alpha1.VolumeTransferSpec) {
	spec.Abort = false
	spec.Release = false
	_ = w.transfers.create(&simTransfer{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: spec})
}

// begin creates a transfer away from where the data is. A method other than Copy reverts the transfer that has put it
// there.
func (w *world) begin(method v1alpha1.TransferMethod, changes ...func(*v1alpha1.VolumeTransferSpec)) string {
	spec := v1alpha1.VolumeTransferSpec{Namespace: simNamespace, Method: method, To: simPeer}
	spec.OfflineCopy = w.offline
	if w.skips {
		spec.FinalCopy = v1alpha1.FinalCopyChanged
	}
	if method == ifUnused {
		spec.Method = discard
		spec.RequireUnused = true
	}
	if w.volumes[0].current.inPeer {
		spec.From = simPeer
		spec.To = ""
	}

	for i, v := range w.volumes {
		spec.PVCs = append(spec.PVCs, v1alpha1.TransferPVC{Name: w.pvcNames[i], UID: v.uid})
	}

	var last *metav1.Time
	for _, t := range w.transfers.list() {
		if at := t.Status.CommitTime; method != v1alpha1.TransferCopy && at != nil && (last == nil || last.Before(at)) {
			spec.Reverts = t.Name
			last = at
		}
	}

	if method != v1alpha1.TransferCopy && spec.Reverts == "" {
		spec.Reverts = "released"
	}

	for _, change := range changes {
		change(&spec)
	}

	w.latest = fmt.Sprint("t", w.version)
	w.createTransfer(w.latest, spec)
	return w.latest
}

func (w *world) status(name string) v1alpha1.VolumeTransferStatus {
	if t := w.transfers.get(name); t != nil {
		return t.Status
	}
	return v1alpha1.VolumeTransferStatus{}
}

// settle runs until no transfer is in progress, and the pod runs again.
func (w *world) settle() {
	w.t.Helper()
	w.runUntil("all transfers end, and the pod runs", func() bool {
		return !slices.ContainsFunc(w.transfers.list(), func(t *simTransfer) bool { return t.Status.Phase.IsInProgress() }) &&
			(w.volumes[0].deleted || w.isServing())
	})
}

// move runs a transfer to its end.
func (w *world) move(method v1alpha1.TransferMethod, changes ...func(*v1alpha1.VolumeTransferSpec)) string {
	w.t.Helper()
	name := w.begin(method, changes...)
	w.settle()
	return name
}

func (w *world) requestRelease(name string) {
	w.released[name] = true
	for _, v := range w.volumes {
		v.expendable = v.expendable || v.deleted
	}
	w.transfers.update(name, func(t *simTransfer) { t.Spec.Release = true })
}

// cleanUp releases all transfers in random order. Then nothing of them may remain, and deleting the PVCs must delete the
// last disks.
func (w *world) cleanUp() {
	w.t.Helper()
	w.cleaningUp = true
	transfers := w.transfers.list()
	w.rng.Shuffle(len(transfers), func(i, j int) { transfers[i], transfers[j] = transfers[j], transfers[i] })
	if w.volumes[0].deleted && w.workload != nil && w.twoPVCs {
		w.deleteUserData(true) // the pod cannot run with the one PVC that is left
	}

	for _, t := range transfers {
		w.requestRelease(t.Name)
		w.run(w.rng.IntN(12))
	}

	w.runUntil("all transfers are released or aborted", func() bool {
		return !slices.ContainsFunc(w.transfers.list(), func(t *simTransfer) bool {
			return t.Status.Phase != v1alpha1.TransferAborted || hasFinalizer(t)
		})
	})

	w.pending = nil
	delete(w.disks, foreignDisk)
	if !w.volumes[0].deleted {
		w.settle()
		w.checkNoTrace()
	}

	w.deleteUserData(true)
	for _, v := range w.volumes {
		v.expendable = true
		if pv := w.pvs.get(v.pv); pv != nil && w.faults[transferDeleted] != nil && w.faults[pvcDeleted] != w.faults[namespaceDeleted] {
			// The transfer that would have pointed to this volume is gone.
			w.pvs.update(v.pv, func(pv *simPV) { pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete })
		}
	}
	w.runUntil("all volumes and disks are deleted", func() bool { return len(w.pvs.objects)+len(w.disks)+len(w.pods.objects) == 0 })
}

func (w *world) checkNoTrace() {
	w.t.Helper()
	for _, pvc := range w.pvcs.list() {
		if w.volumeOf(pvc.UID) < 0 || pvc.Annotations[v1alpha1.AnnotationTransferResync] != "" {
			w.fail("PVC %s is left: %v", pvc.Name, pvc.Annotations)
		}
	}

	for _, pv := range slices.DeleteFunc(w.pvs.list(), isRemoved) {
		if shouldReclaim(pv) {
			continue // provisioned too late for an abort to see it
		}
		if w.volumeOf(pv.Spec.ClaimRef.UID) < 0 || isRetain(pv) || pv.Annotations[v1alpha1.AnnotationRetainedBy] != "" ||
			pv.Labels[v1alpha1.LabelVolumeTransfer] != "" || pv.Spec.StorageClassName != "standard" {
			w.fail("PersistentVolume %s is left: %+v", pv.Name, pv)
		}
	}
}
