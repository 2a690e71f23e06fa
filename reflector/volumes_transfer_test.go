package reflector

import (
	"errors"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

// moverPVC returns a PVC that a transfer creates for its movers.
func moverPVC(name string, uid types.UID, node string) *corev1.PersistentVolumeClaim {
	pvc := namedPVC(name, uid, node)
	pvc.Labels = map[string]string{v1alpha1.LabelVolumeTransfer: "t"}
	return pvc
}

// addAlias adds a PVC, and a volume for it with the data of another.
func (env *testEnv) addAlias(of, name string, pvc *corev1.PersistentVolumeClaim) {
	env.Helper()
	pv := env.pv(of)
	pv.Name = name
	pv.Spec.ClaimRef = nil
	pv.Status.Phase = corev1.VolumeAvailable
	pv.Spec.StorageClassName = "ssd"
	pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	if transfer := pvc.Labels[v1alpha1.LabelVolumeTransfer]; transfer != "" {
		pv.Labels[v1alpha1.LabelVolumeTransfer] = transfer
		delete(pv.Annotations, v1alpha1.AnnotationTransferredBy)
	} else {
		pv.Annotations[v1alpha1.AnnotationTransferredBy] = "t"
	}

	env.add(pv, pvc)
	env.bindPVC(pvc, name)
}

// releaseVolume deletes the PVC of a volume, and releases the volume with a reclaim policy.
func (env *testEnv) releaseVolume(name string, policy corev1.PersistentVolumeReclaimPolicy) {
	env.Helper()
	pv := env.pv(name)
	env.remove(env.home, pvcResource, "shop", pv.Spec.ClaimRef.Name)
	pv.Status.Phase = corev1.VolumeReleased
	pv.Spec.PersistentVolumeReclaimPolicy = policy
	env.update(env.home, pvResource, pv)
	env.settle()
}

// usersPVC returns the PVC data, of an ordinary class.
func usersPVC() *corev1.PersistentVolumeClaim {
	pvc := staticPVC("data", "u1", "disk")
	pvc.Labels = map[string]string{"app": "db"}
	pvc.Spec.StorageClassName = new("ssd")
	return pvc
}

// withTransferredVolume runs test after the volume disk of the PVC data was swapped for one in the peer. The target PVC,
// its volume pvc-t1 and their twin target exist.
func withTransferredVolume(t *testing.T, test func(*testEnv)) {
	t.Helper()
	target := moverPVC("target", "t1", "far")
	runPair(t, objs(target, VolumeClass(nil), NewNode("far", "west")), nil, nil, func(env *testEnv) {
		env.bindPVC(target, "pvc-t1")
		env.provisionTwin("target", "disks.example.com")
		env.expectMark("")
		env.addAlias("pvc-t1", "disk", usersPVC())
		env.writes(env.home)
		env.writes(env.peer)
		test(env)
	})
}

func (env *testEnv) expectMark(want string) {
	env.Helper()
	if got := env.twinPVC("target").Annotations[v1alpha1.AnnotationTransferredBy]; got != want {
		env.Errorf("the twin is marked as transferred by %q, want %q", got, want)
	}
}

// retain adds the retained volume and the source PVC of a transfer home.
func (env *testEnv) retain() {
	env.Helper()
	source := moverPVC("source", "s1", "")
	source.Annotations = nil
	source.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse("1")
	env.addAlias("disk", "retained", source)
}

func TestPair_MarksTheTwinOfANewOrdinal(t *testing.T) {
	pvc := moverPVC("target", "t1", "far")
	pvc.Labels = nil
	pvc.Annotations[v1alpha1.AnnotationOriginalClass] = "ssd"
	runPair(t, objs(pvc, VolumeClass(nil), NewNode("far", "west")), nil, nil, func(env *testEnv) {
		env.bindPVC(pvc, "pvc-t1")
		env.provisionTwin("target", "disks.example.com")
		env.expectMark("migration")
	})
}

func TestPair_DrainSparesMovers(t *testing.T) {
	withTransferredVolume(t, func(env *testEnv) {
		pod := podWithPVC("data")
		pod.Labels = map[string]string{v1alpha1.LabelVolumeTransfer: "t"}
		env.add(pod)
		env.settle()
		env.writes(env.home)
		env.writes(env.peer)
		if left, err := env.pair.Drain(env.Context(), false); left != 1 || err != nil {
			env.Errorf("%d pods are left (%v), want the mover", left, err)
		}
		env.expectWrites("a drain", nil, nil)
	})
}

func TestPair_TransferredVolumeWorksLikeAnyOther(t *testing.T) {
	withTransferredVolume(t, func(env *testEnv) {
		env.retain()
		env.advance(time.Hour)
		env.expectWrites("three PVCs share the twin", nil, nil)
		env.expectMark("t")
		env.add(podWithPVC("data"))
		env.expectTwinMounts("target")

		pvc := env.pvc("data")
		pvc.Spec.Resources.Requests = Gigabytes(2)
		pvc.Annotations = map[string]string{"volume.kubernetes.io/storage-resizer": "ebs.csi.aws.com"}
		env.update(env.home, pvcResource, pvc)
		env.settle()
		env.provisionTwin("target", "disks.example.com")
		twin := env.twinPVC("target")
		if err := env.peer.Tracker().Add(&corev1.Event{
			ObjectMeta:     metav1.ObjectMeta{Name: "e", Namespace: tenantNamespace},
			InvolvedObject: corev1.ObjectReference{Kind: core.PVCKind, Namespace: tenantNamespace, Name: twin.Name, UID: twin.UID},
			Type:           corev1.EventTypeNormal, Reason: "Resized", LastTimestamp: metav1.Now(),
		}); err != nil {
			t.Fatal(err)
		}
		env.advance(time.Minute)
		pvc = env.pvc("data")
		if pvc.Status.Capacity.Storage().Value() != 2<<30 || len(pvc.Annotations) > 0 || twin.Labels["app"] != "db" {
			t.Errorf("capacity %v, annotations %v, labels of the twin %v", pvc.Status.Capacity, pvc.Annotations, twin.Labels)
		}
		events, err := env.home.CoreV1().Events("shop").List(t.Context(), metav1.ListOptions{})
		if err != nil || len(events.Items) != 1 || events.Items[0].InvolvedObject.Name != "data" {
			t.Errorf("Events at home: %+v, %v", events, err)
		}
	})
}

func TestPair_TwinIsReclaimedWithItsLastVolume(t *testing.T) {
	const deleteTwin = "delete persistentvolumeclaims shop-1f2e/target"
	for policy, want := range map[corev1.PersistentVolumeReclaimPolicy]bool{
		corev1.PersistentVolumeReclaimDelete: true, corev1.PersistentVolumeReclaimRetain: false,
	} {
		t.Run(string(policy), func(t *testing.T) {
			withTransferredVolume(t, func(env *testEnv) {
				env.releaseVolume("pvc-t1", corev1.PersistentVolumeReclaimDelete)
				env.expectPeerWrites("the target is gone")
				env.releaseVolume("disk", policy)
				if got := slices.Contains(env.writes(env.peer), deleteTwin); got != want {
					t.Errorf("%s: the twin is deleted: %t", policy, got)
				}
			})
		})
	}
}

func TestPair_TwinOutlivesAVolumeThatIsNotCached(t *testing.T) {
	withTransferredVolume(t, func(env *testEnv) {
		live := &corev1.PersistentVolumeList{Items: []corev1.PersistentVolume{*env.pv("disk")}}
		env.home.PrependReactor("list", pvResource, func(clienttesting.Action) (bool, runtime.Object, error) { return true, live, nil })
		env.releaseVolume("pvc-t1", corev1.PersistentVolumeReclaimRetain)
		env.remove(env.home, pvResource, "", "disk")
		pv := env.pv("pvc-t1")
		pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
		env.update(env.home, pvResource, pv)
		env.advance(time.Hour)
		env.expectPeerWrites("only the cache lacks the user's volume")
	})
}

func TestPair_ThereBackThere(t *testing.T) {
	withTransferredVolume(t, func(env *testEnv) {
		env.releaseVolume("pvc-t1", corev1.PersistentVolumeReclaimRetain)
		env.remove(env.home, pvResource, "", "pvc-t1")
		env.retain()
		first := env.twinPVC("target")
		pv := env.pv("disk")
		pv.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "spillway-system", Name: "fence"}
		pv.Status.Phase = corev1.VolumeAvailable
		env.update(env.home, pvResource, pv)
		env.settle()
		env.expectPeerWrites("fenced")
		env.remove(env.home, pvResource, "", "disk")
		env.advance(time.Hour)
		env.expectMark("")
		if twin := env.twinPVC("target"); twin.UID != first.UID || twin.Spec.Resources.Requests.Storage().Value() != 1<<30 {
			t.Errorf("the retained twin has changed: %+v", twin)
		}

		target := moverPVC("target", "t2", "far")
		env.add(target)
		env.bindPVC(target, "pvc-t2")
		env.remove(env.home, pvcResource, "shop", "data")
		env.addAlias("pvc-t2", "disk", usersPVC())
		env.add(podWithPVC("data"))
		env.expectTwinMounts("pvc-t2")
		env.expectMark("")
	})
}

func TestPair_MoverPVCCreatesNoEmptyTwin(t *testing.T) {
	withTransferredVolume(t, func(env *testEnv) {
		env.remove(env.peer, pvcResource, tenantNamespace, "target")
		pv := env.pv("pvc-t1")
		pv.Annotations[v1alpha1.AnnotationTwinState] = "Pending"
		env.update(env.home, pvResource, pv)
		env.advance(time.Minute)
		env.expectNoPVCCreated()
	})
}

func TestPair_NoTwinBehindTheFence(t *testing.T) {
	for name, change := range map[string]func(*corev1.PersistentVolume){
		"fenced":            func(pv *corev1.PersistentVolume) { pv.Spec.ClaimRef = &corev1.ObjectReference{Name: "fence"} },
		"swapped, at home":  func(pv *corev1.PersistentVolume) { pv.Labels = nil },
		"with another twin": func(pv *corev1.PersistentVolume) { pv.Annotations[v1alpha1.AnnotationTwinName] = "newer" },
	} {
		t.Run(name, func(t *testing.T) {
			withTransferredVolume(t, func(env *testEnv) {
				live := env.pv("disk")
				until := time.Now().Add(time.Minute)
				change(live)
				env.home.PrependReactor("get", pvResource, func(clienttesting.Action) (bool, runtime.Object, error) {
					return time.Now().Before(until), live, nil
				})
				env.add(podWithPVC("data"))
				env.expectPeerWrites("only a live read shows the change")
				env.advance(time.Hour)
				env.expectTwinMounts("target")
			})
		})
	}
}

func TestPair_MarksAVolumeAsUsedBeforeItsTwin(t *testing.T) {
	for name, refuses := range map[string]func(*testEnv) *clienttesting.Fake{
		"the peer refuses the twin":  func(env *testEnv) *clienttesting.Fake { return &env.peer.Fake },
		"the volume was just fenced": func(env *testEnv) *clienttesting.Fake { return &env.home.Fake },
	} {
		t.Run(name, func(t *testing.T) {
			withTransferredVolume(t, func(env *testEnv) {
				pv := env.pv("disk")
				until := time.Now().Add(time.Minute)
				pv.Annotations[v1alpha1.AnnotationUnused] = "true"
				env.update(env.home, pvResource, pv)

				env.peer.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
					create := a.(clienttesting.CreateActionImpl)
					if len(create.CreateOptions.DryRun) == 0 && time.Now().Before(until) {
						t.Error("a twin is created for a volume that counts as unused")
					}
					return len(create.CreateOptions.DryRun) > 0, create.Object, nil
				})

				refuses(env).PrependReactor("*", "*", func(a clienttesting.Action) (bool, runtime.Object, error) {
					return time.Now().Before(until) && (a.Matches("create", "pods") || a.Matches("patch", pvResource)), nil, errors.New("no")
				})
				env.add(podWithPVC("data"))
				env.advance(time.Second)
				if env.pv("disk").Annotations[v1alpha1.AnnotationUnused] == "" {
					t.Error("the volume counts as used")
				}

				env.advance(time.Hour)
				env.expectTwinMounts("target")
				if env.pv("disk").Annotations[v1alpha1.AnnotationUnused] != "" {
					t.Error("the volume still counts as unused")
				}
			})
		})
	}
}

// A PVC of Spillway's class comes home to a volume with a backing PVC that was created for the target PVC.
func TestPair_TransferredVolumeWithBackingPVC(t *testing.T) {
	const deleteBacking = "delete persistentvolumeclaims spillway-system/pvc-t1"
	target := moverPVC("target", "t1", "n1")
	disk := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "disk-7"}}
	runPair(t, objs(target, VolumeClass(nil), NewNode("n1", ""), defaultDiskClass(), disk), nil, nil, func(env *testEnv) {
		backing, err := env.home.CoreV1().PersistentVolumeClaims("spillway-system").Get(t.Context(), "pvc-t1", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}

		backing.Spec.VolumeName = disk.Name
		backing.Status.Phase = corev1.ClaimBound
		env.update(env.home, pvcResource, backing)
		env.settle()
		env.bindPVC(target, "pvc-t1")
		env.addAlias("pvc-t1", "disk", usersPVC())
		env.releaseVolume("pvc-t1", corev1.PersistentVolumeReclaimDelete)
		if slices.Contains(env.writes(env.home), deleteBacking) {
			t.Error("the backing PVC is deleted with the target")
		}

		env.releaseVolume("disk", corev1.PersistentVolumeReclaimDelete)
		if !slices.Contains(env.writes(env.home), deleteBacking) {
			t.Error("the backing PVC is not deleted with the user's PVC")
		}
	})
}
