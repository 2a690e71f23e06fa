package reflector

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func gigabytes(n int64) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(n<<30, resource.BinarySI)}
}

func pendingPVC(node string) *corev1.PersistentVolumeClaim {
	class := "spillway"
	pvc := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{
			Name: "data", Namespace: "shop", UID: "c1",
			Annotations: map[string]string{annotationProvisioner: v1alpha1.VolumeProvisioner},
		},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: &class, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{Requests: gigabytes(1)},
		},
		Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimPending},
	}
	if node != "" {
		pvc.Annotations[annotationSelectedNode] = node
	}
	return pvc
}

func volumeClass(parameters map[string]string) *storagev1.StorageClass {
	mode, policy := storagev1.VolumeBindingWaitForFirstConsumer, corev1.PersistentVolumeReclaimDelete
	return &storagev1.StorageClass{
		ObjectMeta: metav1.ObjectMeta{Name: "spillway"}, Provisioner: v1alpha1.VolumeProvisioner, VolumeBindingMode: &mode,
		ReclaimPolicy: &policy, Parameters: parameters,
	}
}

func newNode(name, peer string) *corev1.Node {
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{}}}
	if peer != "" {
		n.Labels[v1alpha1.LabelPeer] = peer
	}
	return n
}

// bind binds the PVC shop/data to its volume, as the PersistentVolume controller does.
func (l *testEnv) bind() {
	l.Helper()
	pv, err := l.home.CoreV1().PersistentVolumes().Get(l.Context(), "pvc-c1", metav1.GetOptions{})
	if err != nil {
		l.Fatal(err)
	}
	pv.Status.Phase = corev1.VolumeBound
	l.update(l.home, "persistentvolumes", pv)
	pvc, err := l.home.CoreV1().PersistentVolumeClaims("shop").Get(l.Context(), "data", metav1.GetOptions{})
	if err != nil {
		l.Fatal(err)
	}
	pvc.Spec.VolumeName = pv.Name
	pvc.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: pv.Spec.Capacity}
	l.update(l.home, "persistentvolumeclaims", pvc)
	l.settle()
}

// release deletes the PVC shop/data and releases its volume, as the PersistentVolume controller does.
func (l *testEnv) release(policy corev1.PersistentVolumeReclaimPolicy) {
	l.Helper()
	l.remove(l.home, "persistentvolumeclaims", "shop", "data")
	pv, err := l.home.CoreV1().PersistentVolumes().Get(l.Context(), "pvc-c1", metav1.GetOptions{})
	if err != nil {
		l.Fatal(err)
	}
	pv.Status.Phase, pv.Spec.PersistentVolumeReclaimPolicy = corev1.VolumeReleased, policy
	l.update(l.home, "persistentvolumes", pv)
	l.settle()
}

// expectDistinctWrites is expectWrites for writes that may be sent twice, because a second event arrives before the
// watch reports the first write. A real server rejects the duplicate.
func (l *testEnv) expectDistinctWrites(what string, home, peer []string) {
	l.Helper()
	if diff := cmp.Diff(home, slices.Compact(l.writes(l.home))); diff != "" {
		l.Errorf("%s: writes at home (-want +got):\n%s", what, diff)
	}
	if diff := cmp.Diff(peer, slices.Compact(l.writes(l.peer))); diff != "" {
		l.Errorf("%s: writes at the peer (-want +got):\n%s", what, diff)
	}
}

const (
	createVolume    = "create persistentvolumes /pvc-c1"
	createTwinPVC   = "create persistentvolumeclaims shop-1f2e/data"
	deleteTwinPVC   = "delete persistentvolumeclaims shop-1f2e/data"
	recordVolume    = "patch persistentvolumes /pvc-c1"
	removeFinalizer = "patch persistentvolumes /pvc-c1"
	deleteVolume    = "delete persistentvolumes /pvc-c1"
)

// A PVC gets its volume where its pod is scheduled. Its twin is created before the pod's, and is expanded with it.
func TestPair_Volumes(t *testing.T) {
	pod := localPod()
	pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"},
	}}}
	runPair(t, objs(pendingPVC("far"), volumeClass(nil), newNode("far", "west"), pod), nil, nil, func(l *testEnv) {
		l.expectWrites("the scheduler has chosen; the pod waits", []string{createVolume}, nil)
		l.bind()
		l.expectDistinctWrites("bound", []string{recordVolume}, []string{createTwinPVC, "create pods shop-1f2e/" + pod.Name})
		l.advance(time.Hour)
		l.expectWrites("an hour later", nil, nil)
		pvc, err := l.home.CoreV1().PersistentVolumeClaims("shop").Get(t.Context(), "data", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		pvc.Spec.Resources.Requests = gigabytes(2)
		l.update(l.home, "persistentvolumeclaims", pvc)
		l.settle()
		l.expectWrites("more is asked for", nil, []string{"update persistentvolumeclaims shop-1f2e/data"})
		twin, err := l.peer.CoreV1().PersistentVolumeClaims("shop-1f2e").Get(t.Context(), "data", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		twin.Status.Capacity = gigabytes(2)
		l.update(l.peer, "persistentvolumeclaims", twin)
		l.settle()
		l.expectWrites("the peer has it", []string{"patch persistentvolumes /pvc-c1", "patch persistentvolumeclaims/status shop/data"}, nil)
	})
}

func TestPair_VolumesAreDeleted(t *testing.T) {
	for name, row := range map[string]struct {
		policy     corev1.PersistentVolumeReclaimPolicy
		home, peer []string
		lost       bool
	}{
		"Delete":                        {corev1.PersistentVolumeReclaimDelete, []string{removeFinalizer, deleteVolume}, []string{deleteTwinPVC}, false},
		"Retain":                        {corev1.PersistentVolumeReclaimRetain, nil, nil, false},
		"Delete, while the peer's lost": {corev1.PersistentVolumeReclaimDelete, []string{removeFinalizer, deleteVolume}, []string{deleteTwinPVC}, true},
	} {
		t.Run(name, func(t *testing.T) {
			runPair(t, objs(pendingPVC("far"), volumeClass(nil), newNode("far", "west")), nil, nil, func(l *testEnv) {
				l.bind()
				l.expectDistinctWrites("provisioned", []string{createVolume, recordVolume}, []string{createTwinPVC})
				l.setState(func(s *State) { s.Lost, s.Since = row.lost, time.Now() })
				l.release(row.policy)
				if row.lost {
					l.expectWrites("nothing is known of the twin", nil, nil)
					l.setState(func(s *State) { s.Lost, s.Since = false, time.Time{} })
					l.settle()
				}
				l.expectDistinctWrites("deleted at home", row.home, row.peer)
				if diff := cmp.Diff(row.home == nil, len(l.pair.Wanted()) == 1 && len(l.pair.home.volumes.inPeer("west")) == 1); diff != "" {
					t.Errorf("the volume is kept (-want +got):\n%s", diff)
				}
				l.advance(time.Hour)
				l.expectWrites("an hour later", nil, nil)
			})
		})
	}
}

// DropVolumes deletes the volumes of a peer that is permanently gone.
func TestPair_PeerGone(t *testing.T) {
	runPair(t, objs(pendingPVC("far"), volumeClass(nil), newNode("far", "west")), nil, nil, func(l *testEnv) {
		l.bind()
		l.setState(func(s *State) { s.Lost, s.Since = true, time.Now() })
		l.expectDistinctWrites("provisioned", []string{createVolume, recordVolume}, []string{createTwinPVC})
		if names, known := l.pair.home.Volumes("west"); !known || len(names) != 1 || names[0] != "shop/data" {
			t.Errorf("volumes at the peer: %v %v", names, known)
		}
		for range 2 {
			if done, err := l.pair.home.DropVolumes(t.Context(), "west"); done || err != nil {
				t.Errorf("dropped: %v %v", done, err)
			}
			l.settle()
		}
		if done, err := l.pair.home.DropVolumes(t.Context(), "west"); !done || err != nil {
			t.Errorf("dropped: %v %v", done, err)
		}
		l.expectDistinctWrites("given up", []string{removeFinalizer, deleteVolume}, nil)
	})
}

// A new process writes nothing, and deletes a volume that was released while it was down.
func TestPair_VolumesAfterRestart(t *testing.T) {
	pvc := pendingPVC("far")
	pv := planVolume(provisionInput{pvc: pvc, class: volumeClass(nil), node: newNode("far", "west")}).pv
	pv.Status.Phase = corev1.VolumeBound
	pvc.Spec.VolumeName = pv.Name
	pvc.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: gigabytes(1)}
	twin := translate.PersistentVolumeClaim(pvc, "", translate.Env{Origin: "consumer-1", RemoteNamespace: "shop-1f2e"})
	twin.UID = "t1"
	maps.Copy(pv.Annotations, planRecord(pv, twin, "shop", ""))
	runPair(t, objs(pvc, pv), objs(twin), nil, func(l *testEnv) {
		l.advance(time.Hour)
		l.expectWrites("an hour after the start", nil, nil)
	})
	released := pv.DeepCopy()
	released.Status.Phase = corev1.VolumeReleased
	// the fake servers lose changes between a list and its watch
	lost := func(l *testEnv) { l.setState(func(s *State) { s.Lost, s.Since = true, time.Now() }) }
	runPair(t, objs(released), objs(twin.DeepCopy()), lost, func(l *testEnv) {
		l.setState(func(s *State) { s.Lost, s.Since = false, time.Time{} })
		l.advance(time.Hour)
		l.expectDistinctWrites("released meanwhile", []string{removeFinalizer, deleteVolume}, []string{deleteTwinPVC})
	})
	deleted := released.DeepCopy()
	now := metav1.Now()
	deleted.DeletionTimestamp, deleted.Spec.PersistentVolumeReclaimPolicy = &now, corev1.PersistentVolumeReclaimRetain
	runPair(t, objs(pv.DeepCopy()), objs(twin.DeepCopy()), nil, func(l *testEnv) {
		l.update(l.home, "persistentvolumes", deleted)
		l.advance(time.Hour)
		l.expectDistinctWrites("a retained volume is deleted", []string{removeFinalizer}, nil)
	})
}

// A released volume is deleted if its peer was removed while the controller was down, but not if the peer is only not
// attached yet.
func TestPair_VolumesOfUnknownPeer(t *testing.T) {
	for name, row := range map[string]struct {
		node *corev1.Node
		want []string
	}{
		"un-peered":        {newNode("n1", ""), []string{removeFinalizer, deleteVolume}},
		"not attached yet": {newNode("spillway-south", "south"), nil},
	} {
		t.Run(name, func(t *testing.T) {
			pv := planVolume(provisionInput{pvc: pendingPVC("x"), class: volumeClass(nil), node: newNode("x", "south")}).pv
			pv.Status.Phase = corev1.VolumeBound
			runPair(t, objs(pv.DeepCopy(), row.node), nil, nil, func(l *testEnv) {
				pv.Status.Phase = corev1.VolumeReleased
				l.update(l.home, "persistentvolumes", pv)
				l.advance(time.Hour)
				l.expectDistinctWrites("released", row.want, nil)
			})
		})
	}
}

// The first pod is scheduled to a real node.
func TestPair_VolumeAtHome(t *testing.T) {
	disk := defaultDiskClass()
	source := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "disk-7"}, Spec: corev1.PersistentVolumeSpec{
		Capacity:               gigabytes(1),
		PersistentVolumeSource: corev1.PersistentVolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: "/disk"}},
	}}
	runPair(t, objs(pendingPVC("n1"), volumeClass(nil), newNode("n1", ""), disk, source), nil, nil, func(l *testEnv) {
		l.expectWrites("the scheduler has chosen", []string{"create persistentvolumeclaims spillway-system/pvc-c1"}, nil)
		backing, err := l.home.CoreV1().PersistentVolumeClaims("spillway-system").Get(t.Context(), "pvc-c1", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		backing.Spec.VolumeName, backing.Status = source.Name, corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: gigabytes(1)}
		l.update(l.home, "persistentvolumeclaims", backing)
		l.settle()
		l.expectWrites("the backing PVC is bound", []string{createVolume}, nil)
		l.bind()
		l.release(corev1.PersistentVolumeReclaimDelete)
		l.expectDistinctWrites("deleted", []string{"delete persistentvolumeclaims spillway-system/pvc-c1", removeFinalizer, deleteVolume}, nil)
	})
}
