package reflector

import (
	"maps"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// provisionedVolume returns the PersistentVolume that the volume controller creates for a PVC in a peer.
func provisionedVolume(pvc *corev1.PersistentVolumeClaim, peer string) *corev1.PersistentVolume {
	name := "pvc-" + string(pvc.UID)
	return &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{
			Name: name, Labels: map[string]string{v1alpha1.LabelPeer: peer}, Finalizers: []string{v1alpha1.FinalizerVolume},
			Annotations: map[string]string{"pv.kubernetes.io/provisioned-by": v1alpha1.VolumeProvisioner,
				v1alpha1.AnnotationTwinState: "Pending"},
		},
		Spec: corev1.PersistentVolumeSpec{
			Capacity: pvc.Spec.Resources.Requests.DeepCopy(), AccessModes: pvc.Spec.AccessModes,
			StorageClassName: "spillway", PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
			PersistentVolumeSource: corev1.PersistentVolumeSource{
				CSI: &corev1.CSIPersistentVolumeSource{Driver: "volumes.spillway.dev", VolumeHandle: name},
			},
			ClaimRef: &corev1.ObjectReference{APIVersion: "v1", Kind: core.PVCKind, Namespace: pvc.Namespace, Name: pvc.Name, UID: pvc.UID},
		},
	}
}

// bind binds the PVC shop/data to its volume, as the PersistentVolume controller does.
func (env *testEnv) bind() {
	env.Helper()
	pv, err := env.home.CoreV1().PersistentVolumes().Get(env.Context(), "pvc-c1", metav1.GetOptions{})
	if err != nil {
		env.Fatal(err)
	}

	pv.Status.Phase = corev1.VolumeBound
	env.update(env.home, "persistentvolumes", pv)
	pvc, err := env.home.CoreV1().PersistentVolumeClaims("shop").Get(env.Context(), "data", metav1.GetOptions{})
	if err != nil {
		env.Fatal(err)
	}

	pvc.Spec.VolumeName = pv.Name
	pvc.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: pv.Spec.Capacity}
	env.update(env.home, "persistentvolumeclaims", pvc)
	env.settle()
}

// release deletes the PVC shop/data and releases its volume, as the PersistentVolume controller does.
func (env *testEnv) release(policy corev1.PersistentVolumeReclaimPolicy) {
	env.Helper()
	env.remove(env.home, "persistentvolumeclaims", "shop", "data")
	pv, err := env.home.CoreV1().PersistentVolumes().Get(env.Context(), "pvc-c1", metav1.GetOptions{})
	if err != nil {
		env.Fatal(err)
	}
	pv.Status.Phase = corev1.VolumeReleased
	pv.Spec.PersistentVolumeReclaimPolicy = policy
	env.update(env.home, "persistentvolumes", pv)
	env.settle()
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
	pod := LocalPod()
	pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"},
	}}}

	runPair(t, objs(PendingPVC("far"), VolumeClass(nil), NewNode("far", "west"), pod), nil, nil, func(env *testEnv) {
		env.expectWrites("the scheduler has chosen; the pod waits", []string{createVolume}, nil)
		env.bind()
		env.expectDistinctWrites("bound", []string{recordVolume}, []string{createTwinPVC, "create pods shop-1f2e/" + pod.Name})
		env.advance(time.Hour)
		env.expectWrites("an hour later", nil, nil)

		pvc, err := env.home.CoreV1().PersistentVolumeClaims("shop").Get(t.Context(), "data", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}

		pvc.Spec.Resources.Requests = Gigabytes(2)
		env.update(env.home, "persistentvolumeclaims", pvc)
		env.settle()
		env.expectWrites("more is asked for", nil, []string{"update persistentvolumeclaims shop-1f2e/data"})

		twin, err := env.peer.CoreV1().PersistentVolumeClaims("shop-1f2e").Get(t.Context(), "data", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}

		twin.Status.Capacity = Gigabytes(2)
		env.update(env.peer, "persistentvolumeclaims", twin)
		env.settle()
		env.expectWrites("the peer has it",
			[]string{"patch persistentvolumes /pvc-c1", "patch persistentvolumeclaims/status shop/data"}, nil)
	})
}

func TestPair_VolumesAreDeleted(t *testing.T) {
	for name, row := range map[string]struct {
		policy     corev1.PersistentVolumeReclaimPolicy
		home, peer []string
		lost       bool
	}{
		"Delete": {corev1.PersistentVolumeReclaimDelete, []string{removeFinalizer, deleteVolume},
			[]string{deleteTwinPVC}, false},
		"Retain": {corev1.PersistentVolumeReclaimRetain, nil, nil, false},
		"Delete, while the peer's lost": {corev1.PersistentVolumeReclaimDelete, []string{removeFinalizer, deleteVolume},
			[]string{deleteTwinPVC}, true},
	} {
		t.Run(name, func(t *testing.T) {
			runPair(t, objs(PendingPVC("far"), VolumeClass(nil), NewNode("far", "west")), nil, nil, func(env *testEnv) {
				env.bind()
				env.expectDistinctWrites("provisioned", []string{createVolume, recordVolume}, []string{createTwinPVC})
				env.setState(func(s *State) {
					s.Lost = row.lost
					s.Since = time.Now()
				})
				env.release(row.policy)
				if row.lost {
					env.expectWrites("nothing is known of the twin", nil, nil)
					env.setState(func(s *State) {
						s.Lost = false
						s.Since = time.Time{}
					})
					env.settle()
				}

				env.expectDistinctWrites("deleted at home", row.home, row.peer)
				if diff := cmp.Diff(row.home == nil,
					len(env.pair.Wanted()) == 1 && len(env.pair.home.volumes.InPeer("west")) == 1); diff != "" {
					t.Errorf("the volume is kept (-want +got):\n%s", diff)
				}

				env.advance(time.Hour)
				env.expectWrites("an hour later", nil, nil)
			})
		})
	}
}

// DropVolumes deletes the volumes of a peer that is permanently gone.
func TestPair_PeerGone(t *testing.T) {
	runPair(t, objs(PendingPVC("far"), VolumeClass(nil), NewNode("far", "west")), nil, nil, func(env *testEnv) {
		env.bind()
		env.setState(func(s *State) {
			s.Lost = true
			s.Since = time.Now()
		})
		env.expectDistinctWrites("provisioned", []string{createVolume, recordVolume}, []string{createTwinPVC})
		if names, known := env.pair.home.Volumes("west"); !known || len(names) != 1 || names[0] != "shop/data" {
			t.Errorf("volumes at the peer: %v %v", names, known)
		}

		for range 2 {
			if done, err := env.pair.home.DropVolumes(t.Context(), "west"); done || err != nil {
				t.Errorf("dropped: %v %v", done, err)
			}
			env.settle()
		}

		if done, err := env.pair.home.DropVolumes(t.Context(), "west"); !done || err != nil {
			t.Errorf("dropped: %v %v", done, err)
		}
		env.expectDistinctWrites("given up", []string{removeFinalizer, deleteVolume}, nil)
	})
}

// A new process writes nothing, and deletes a volume that was released while it was down.
func TestPair_VolumesAfterRestart(t *testing.T) {
	pvc := PendingPVC("far")
	pv := provisionedVolume(pvc, "west")
	pv.Status.Phase = corev1.VolumeBound
	pvc.Spec.VolumeName = pv.Name
	pvc.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: Gigabytes(1)}

	twin := translate.PersistentVolumeClaim(pvc, "", translate.Env{Origin: "consumer-1", RemoteNamespace: "shop-1f2e"})
	twin.UID = "t1"
	maps.Copy(pv.Annotations, map[string]string{
		v1alpha1.AnnotationTwinState: "Created", v1alpha1.AnnotationTwinName: "data", v1alpha1.AnnotationTwinUID: "t1",
		v1alpha1.AnnotationOriginUID: "c1", v1alpha1.AnnotationOriginNamespace: "shop",
	})
	runPair(t, objs(pvc, pv), objs(twin), nil, func(env *testEnv) {
		env.advance(time.Hour)
		env.expectWrites("an hour after the start", nil, nil)
	})

	released := pv.DeepCopy()
	released.Status.Phase = corev1.VolumeReleased

	// the fake servers lose changes between a list and its watch
	lost := func(env *testEnv) {
		env.setState(func(s *State) {
			s.Lost = true
			s.Since = time.Now()
		})
	}

	runPair(t, objs(released), objs(twin.DeepCopy()), lost, func(env *testEnv) {
		env.setState(func(s *State) {
			s.Lost = false
			s.Since = time.Time{}
		})
		env.advance(time.Hour)
		env.expectDistinctWrites("released meanwhile", []string{removeFinalizer, deleteVolume}, []string{deleteTwinPVC})
	})

	deleted := released.DeepCopy()
	now := metav1.Now()
	deleted.DeletionTimestamp = &now
	deleted.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	runPair(t, objs(pv.DeepCopy()), objs(twin.DeepCopy()), nil, func(env *testEnv) {
		env.update(env.home, "persistentvolumes", deleted)
		env.advance(time.Hour)
		env.expectDistinctWrites("a retained volume is deleted", []string{removeFinalizer}, nil)
	})
}

// A released volume is deleted if its peer was removed while the controller was down, but not if the peer is only not
// attached yet.
func TestPair_VolumesOfUnknownPeer(t *testing.T) {
	for name, row := range map[string]struct {
		node *corev1.Node
		want []string
	}{
		"un-peered":        {NewNode("n1", ""), []string{removeFinalizer, deleteVolume}},
		"not attached yet": {NewNode("spillway-south", "south"), nil},
	} {
		t.Run(name, func(t *testing.T) {
			pv := provisionedVolume(PendingPVC("x"), "south")
			pv.Status.Phase = corev1.VolumeBound
			runPair(t, objs(pv.DeepCopy(), row.node), nil, nil, func(env *testEnv) {
				pv.Status.Phase = corev1.VolumeReleased
				env.update(env.home, "persistentvolumes", pv)
				env.advance(time.Hour)
				env.expectDistinctWrites("released", row.want, nil)
			})
		})
	}
}

// The first pod is scheduled to a real node.
func TestPair_VolumeAtHome(t *testing.T) {
	disk := defaultDiskClass()
	source := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "disk-7"}, Spec: corev1.PersistentVolumeSpec{
		Capacity:               Gigabytes(1),
		PersistentVolumeSource: corev1.PersistentVolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: "/disk"}},
	}}
	runPair(t, objs(PendingPVC("n1"), VolumeClass(nil), NewNode("n1", ""), disk, source), nil, nil, func(env *testEnv) {
		env.expectWrites("the scheduler has chosen", []string{"create persistentvolumeclaims spillway-system/pvc-c1"}, nil)
		backing, err := env.home.CoreV1().PersistentVolumeClaims("spillway-system").Get(t.Context(), "pvc-c1", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}

		backing.Spec.VolumeName = source.Name
		backing.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound,
			Capacity: Gigabytes(1)}
		env.update(env.home, "persistentvolumeclaims", backing)
		env.settle()
		env.expectWrites("the backing PVC is bound", []string{createVolume}, nil)
		env.bind()
		env.release(corev1.PersistentVolumeReclaimDelete)
		env.expectDistinctWrites("deleted",
			[]string{"delete persistentvolumeclaims spillway-system/pvc-c1", removeFinalizer, deleteVolume}, nil)
	})
}
