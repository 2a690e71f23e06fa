package reflector

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/internal/volumes"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const (
	tenantNamespace = "shop-1f2e"
	pvcResource     = "persistentvolumeclaims"
	pvResource      = "persistentvolumes"
)

func (env *testEnv) pv(name string) *corev1.PersistentVolume {
	env.Helper()
	pv, err := env.home.CoreV1().PersistentVolumes().Get(env.Context(), name, metav1.GetOptions{})
	if err != nil {
		env.Fatal(err)
	}
	return pv
}

func (env *testEnv) pvc(name string) *corev1.PersistentVolumeClaim {
	env.Helper()
	pvc, err := env.home.CoreV1().PersistentVolumeClaims("shop").Get(env.Context(), name, metav1.GetOptions{})
	if err != nil {
		env.Fatal(err)
	}
	return pvc
}

func (env *testEnv) twinPVC(name string) *corev1.PersistentVolumeClaim {
	env.Helper()
	pvc, err := env.peer.CoreV1().PersistentVolumeClaims(tenantNamespace).Get(env.Context(), name, metav1.GetOptions{})
	if err != nil {
		env.Fatal(err)
	}
	return pvc
}

// bindPVC binds a PVC to a volume, as the PersistentVolume controller does.
func (env *testEnv) bindPVC(pvc *corev1.PersistentVolumeClaim, volume string) {
	env.Helper()
	pv := env.pv(volume)
	pv.Spec.ClaimRef = &corev1.ObjectReference{Namespace: pvc.Namespace, Name: pvc.Name, UID: pvc.UID}
	pv.Status.Phase = corev1.VolumeBound
	env.update(env.home, pvResource, pv)
	pvc = pvc.DeepCopy()
	pvc.Spec.VolumeName = volume
	pvc.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: pv.Spec.Capacity}
	env.update(env.home, pvcResource, pvc)
	env.settle()
}

// provisionTwin binds a twin, as a provisioner in the peer does.
func (env *testEnv) provisionTwin(name, provisioner string) {
	env.Helper()
	twin := env.twinPVC(name)
	twin.Annotations[volumes.AnnotationProvisioner] = provisioner
	twin.Spec.VolumeName = "disk-" + name
	twin.Spec.StorageClassName = new("disk")
	twin.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: twin.Spec.Resources.Requests}
	env.update(env.peer, pvcResource, twin)
	env.settle()
}

// expectPodBlocked fails the test unless the pod has no twin, and its condition has the reason and names the PVC.
func (env *testEnv) expectPodBlocked(reason, pvc string) {
	env.Helper()
	if _, err := env.peer.CoreV1().Pods(tenantNamespace).Get(env.Context(), "web", metav1.GetOptions{}); err == nil {
		env.Error("the pod has a twin")
	}
	c := translate.Condition(env.localPod().Status.Conditions, v1alpha1.PodConditionOffloaded)
	if c == nil || c.Reason != reason || !strings.Contains(c.Message, pvc) {
		env.Errorf("the pod's condition is %+v, want reason %s and PVC %s", c, reason, pvc)
	}
}

// expectTwinMounts fails the test unless the twin of the pod mounts this PVC of the peer.
func (env *testEnv) expectTwinMounts(want string) {
	env.Helper()
	if got := translate.Claims(&env.twin().Spec); !slices.Equal(got, []string{want}) {
		env.Errorf("the twin mounts %q, want %s", got, want)
	}
}

func (env *testEnv) expectNoPVCCreated() {
	env.Helper()
	for _, write := range env.writes(env.peer) {
		if strings.HasPrefix(write, "create "+pvcResource) {
			env.Errorf("unexpected write in the peer: %s", write)
		}
	}
}

func podWithPVC(name string) *corev1.Pod {
	return LocalPod(func(pod *corev1.Pod) {
		pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name},
		}}}
	})
}

func namedPVC(name string, uid types.UID, node string) *corev1.PersistentVolumeClaim {
	pvc := PendingPVC(node)
	pvc.Name = name
	pvc.UID = uid
	return pvc
}

// staticPVC names a volume, so that no provisioner is asked.
func staticPVC(name string, uid types.UID, volume string) *corev1.PersistentVolumeClaim {
	pvc := namedPVC(name, uid, "")
	pvc.Annotations = nil
	pvc.Spec.VolumeName = volume
	return pvc
}

// withRemoteVolume runs test with the PVC shop/data, whose volume pvc-c1 is provisioned in the peer.
func withRemoteVolume(t *testing.T, test func(*testEnv)) {
	t.Helper()
	runPair(t, objs(PendingPVC("far"), VolumeClass(nil), NewNode("far", "west"), NewNode("n1", "")), nil, nil, func(env *testEnv) {
		env.bind()
		env.provisionTwin("data", "disks.example.com")
		env.writes(env.home)
		env.writes(env.peer)
		test(env)
	})
}

// makeAvailable deletes the PVC of the retained volume pvc-c1, and removes the claimRef.
func (env *testEnv) makeAvailable() {
	env.Helper()
	env.release(corev1.PersistentVolumeReclaimRetain)
	pv := env.pv("pvc-c1")
	pv.Spec.ClaimRef = nil
	pv.Status.Phase = corev1.VolumeAvailable
	env.update(env.home, pvResource, pv)
	env.settle()
}

func TestPair_RetainedVolumeKeepsItsData(t *testing.T) {
	for _, name := range []string{"data", "other"} {
		t.Run("bound to PVC "+name, func(t *testing.T) {
			withRemoteVolume(t, func(env *testEnv) {
				env.makeAvailable()
				pvc := staticPVC(name, "c2", "pvc-c1")
				pvc.Spec.Resources.Requests = Gigabytes(0)
				env.add(pvc)
				env.bindPVC(pvc, "pvc-c1")
				env.add(podWithPVC(name))
				env.expectTwinMounts("data")
				env.expectNoPVCCreated()
				if got := env.twinPVC("data").Spec.Resources.Requests.Storage(); got.Value() != 1<<30 {
					t.Errorf("the twin requests %s", got.String())
				}

				env.remove(env.home, pvcResource, "shop", name)
				pv := env.pv("pvc-c1")
				pv.Status.Phase = corev1.VolumeReleased
				pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
				env.update(env.home, pvResource, pv)
				env.settle()
				if !slices.Contains(env.writes(env.peer), deleteTwinPVC) || !slices.Contains(env.writes(env.home), deleteVolume) {
					t.Error("the volume is not deleted with its second PVC")
				}
			})
		})
	}
}

func TestPair_RetainedVolumeInAnotherNamespace(t *testing.T) {
	withRemoteVolume(t, func(env *testEnv) {
		env.makeAvailable()
		pvc := staticPVC("data", "c2", "pvc-c1")
		pod := podWithPVC("data")
		pvc.Namespace = "blog"
		pod.Namespace = "blog"
		env.add(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "blog", Labels: map[string]string{"leave": "yes"}}}, pvc)
		env.setState(func(s *State) { s.Namespaces = map[string]string{"shop": tenantNamespace, "blog": "blog-1f2e"} })
		env.bindPVC(pvc, "pvc-c1")
		env.add(pod)
		env.expectEvent(volumes.ReasonVolumeUnavailable, "belongs to namespace shop")
		if writes := env.writes(env.peer); writes != nil {
			t.Errorf("writes in the peer: %q", writes)
		}
	})
}

func TestPair_NewPVCDoesNotGetRetainedData(t *testing.T) {
	withRemoteVolume(t, func(env *testEnv) {
		env.release(corev1.PersistentVolumeReclaimRetain)
		pvc := namedPVC("data", "c2", "far")
		env.add(pvc, podWithPVC("data"))
		env.bindPVC(pvc, "pvc-c2")
		env.expectTwinMounts("pvc-c2")
		if got := core.OriginUID(env.twinPVC("data")); got != "c1" {
			t.Errorf("the retained twin now belongs to %s", got)
		}

		env.writes(env.peer)
		env.advance(time.Hour)
		if writes := env.writes(env.peer); writes != nil {
			t.Errorf("writes in the peer an hour later: %q", writes)
		}
	})
}

func TestPair_LostTwinIsNotCreatedAgain(t *testing.T) {
	for name, repair := range map[string]func(env *testEnv, twin *corev1.PersistentVolumeClaim){
		"the provider restores it": func(env *testEnv, twin *corev1.PersistentVolumeClaim) {
			twin.UID = "restored"
			if err := env.peer.Tracker().Add(twin); err != nil {
				env.Fatal(err)
			}
		},
		"the user asks for an empty volume": func(env *testEnv, _ *corev1.PersistentVolumeClaim) {
			pv := env.pv("pvc-c1")
			pv.Annotations["spillway.dev/twin-state"] = "Pending"
			env.update(env.home, pvResource, pv)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRemoteVolume(t, func(env *testEnv) {
				twin := env.twinPVC("data")
				env.remove(env.peer, pvcResource, tenantNamespace, "data")
				env.advance(time.Hour)
				env.expectEvent(volumes.ReasonVolumeLost, "kubectl annotate pv pvc-c1 --overwrite spillway.dev/twin-state=Pending")
				env.add(podWithPVC("data"))
				env.expectPodBlocked(volumes.ReasonVolumeLost, "data")
				env.expectNoPVCCreated()
				repair(env, twin)
				env.settle()
				env.expectTwinMounts("data")
			})
		})
	}
}

// No pod starts before the volume records its twin, so that a volume with data is never mistaken for one without a
// twin.
func TestPair_PodWaitsForTheRecord(t *testing.T) {
	prepare := func(env *testEnv) {
		env.home.PrependReactor("patch", pvResource, func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewServiceUnavailable("down")
		})
	}

	runPair(t, objs(PendingPVC("far"), VolumeClass(nil), NewNode("far", "west"), podWithPVC("data")), nil, prepare, func(env *testEnv) {
		env.bind()
		env.advance(time.Minute)
		if writes := env.writes(env.peer); !slices.Equal(writes, []string{createTwinPVC}) {
			t.Errorf("writes in the peer: %q", writes)
		}
	})
}

// unrecordedVolume returns a bound PVC, its volume and its twin, as releases without the record left them.
func unrecordedVolume() (*corev1.PersistentVolumeClaim, *corev1.PersistentVolume, *corev1.PersistentVolumeClaim) {
	pvc := PendingPVC("far")
	pv := provisionedVolume(pvc, "west")
	pv.Annotations = map[string]string{"pv.kubernetes.io/provisioned-by": v1alpha1.VolumeProvisioner}
	pv.Status.Phase = corev1.VolumeBound
	pvc.Spec.VolumeName = pv.Name
	pvc.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: Gigabytes(1)}
	twin := translate.PersistentVolumeClaim(pvc, "", translate.Env{Origin: "consumer-1", RemoteNamespace: tenantNamespace})
	twin.UID = "t1"
	twin.Spec.VolumeName = "disk-1"
	return pvc, pv, twin
}

func TestPair_VolumesOfEarlierReleases(t *testing.T) {
	t.Run("in use", func(t *testing.T) {
		pvc, pv, twin := unrecordedVolume()
		runPair(t, objs(pvc, pv, podWithPVC("data")), objs(twin), nil, func(env *testEnv) {
			env.advance(time.Hour)
			env.expectDistinctWrites("after the upgrade", []string{recordVolume}, []string{"create pods shop-1f2e/web"})
			env.expectTwinMounts("data")
		})
	})

	t.Run("without a twin", func(t *testing.T) {
		pvc, pv, _ := unrecordedVolume()
		runPair(t, objs(pvc, pv, podWithPVC("data")), nil, nil, func(env *testEnv) {
			env.expectPodBlocked(volumes.ReasonVolumeLost, "data")
			env.expectNoPVCCreated()
		})
	})

	t.Run("retained, without a claimRef", func(t *testing.T) {
		_, pv, twin := unrecordedVolume()
		pv.Spec.ClaimRef = nil
		pv.Status.Phase = corev1.VolumeAvailable
		pvc := staticPVC("other", "c2", pv.Name)
		runPair(t, objs(pv, pvc), objs(twin), nil, func(env *testEnv) {
			env.bindPVC(pvc, pv.Name)
			env.add(podWithPVC("other"))
			env.expectTwinMounts("data")
		})
	})

	t.Run("given a second twin, which pods have used since", func(t *testing.T) {
		pvc, pv, first := unrecordedVolume()
		pvc.Name = "other"
		pvc.UID = "c2"
		pv.Spec.ClaimRef.Name = "other"
		pv.Spec.ClaimRef.UID = "c2"

		second := translate.PersistentVolumeClaim(pvc, "", translate.Env{Origin: "consumer-1", RemoteNamespace: tenantNamespace})
		second.Spec.VolumeName = "disk-2"
		runPair(t, objs(pv, pvc), objs(first, second), nil, func(env *testEnv) {
			env.add(podWithPVC("other"))
			env.expectTwinMounts("other")
		})
	})

	t.Run("given a second twin in a namespace that syncs late", func(t *testing.T) {
		pvc, pv, first := unrecordedVolume()
		pvc.Namespace = "blog"
		pvc.UID = "c2"
		pv.Spec.ClaimRef.Namespace = "blog"
		pv.Spec.ClaimRef.UID = "c2"

		second := translate.PersistentVolumeClaim(pvc, "", translate.Env{Origin: "consumer-1", RemoteNamespace: "blog-1f2e"})
		second.Spec.VolumeName = "disk-2"
		blog := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "blog", Labels: map[string]string{"leave": "yes"}}}
		prepare := func(env *testEnv) {
			env.setState(func(s *State) { s.Namespaces = map[string]string{"shop": tenantNamespace, "blog": "blog-1f2e"} })
			available := time.Now().Add(10 * time.Second)
			env.peer.PrependReactor("list", pvcResource, func(a clienttesting.Action) (bool, runtime.Object, error) {
				return a.GetNamespace() == "blog-1f2e" && time.Now().Before(available), nil, apierrors.NewServiceUnavailable("starting")
			})
		}

		runPair(t, objs(pv, pvc, blog), objs(first, second), prepare, func(env *testEnv) {
			env.advance(time.Minute)
			if got := env.pv(pv.Name); got.Annotations[v1alpha1.AnnotationTwinState] != "Created" ||
				got.Annotations[v1alpha1.AnnotationOriginNamespace] != "blog" {
				t.Errorf("the volume records %v", got.Annotations)
			}
		})
	})
}

func cloneOf(source, node string) *corev1.PersistentVolumeClaim {
	pvc := namedPVC("copy", "c2", node)
	pvc.Spec.DataSource = &corev1.TypedLocalObjectReference{Kind: core.PVCKind, Name: source}
	return pvc
}

func TestPair_CloneInPeer(t *testing.T) {
	for _, node := range []string{"far", "n1"} {
		t.Run("scheduled to "+node, func(t *testing.T) {
			withRemoteVolume(t, func(env *testEnv) {
				env.add(cloneOf("data", node))
				env.bindPVC(env.pvc("copy"), "pvc-c2")
				if node == "n1" {
					env.expectEvent(volumes.ReasonClonedAtSource, "peer west")
				}
				spec := env.twinPVC("copy").Spec
				if spec.DataSource == nil || spec.DataSource.Name != "data" || ptr.Deref(spec.StorageClassName, "") != "disk" {
					t.Errorf("the twin is no clone of its source: %+v", spec)
				}
			})
		})
	}
}

func TestPair_NoEmptyVolumeInPlaceOfData(t *testing.T) {
	for name, row := range map[string]struct {
		change  func(*testEnv, *corev1.PersistentVolumeClaim)
		message string
	}{
		"a snapshot": {func(_ *testEnv, pvc *corev1.PersistentVolumeClaim) {
			pvc.Spec.DataSource = &corev1.TypedLocalObjectReference{APIGroup: new("snapshot.storage.k8s.io"),
				Kind: "VolumeSnapshot", Name: "daily"}
		}, "VolumeSnapshot daily"},
		"a populator": {func(_ *testEnv, pvc *corev1.PersistentVolumeClaim) {
			pvc.Spec.DataSource = nil
			pvc.Spec.DataSourceRef = &corev1.TypedObjectReference{APIGroup: new("example.com"),
				Kind: "Import", Name: "dump"}
		}, "Import dump"},
		"another namespace": {func(_ *testEnv, pvc *corev1.PersistentVolumeClaim) {
			pvc.Spec.DataSource = nil
			pvc.Spec.DataSourceRef = &corev1.TypedObjectReference{Kind: core.PVCKind,
				Name: "data", Namespace: new("blog")}
		}, "another namespace"},
		"a missing source": {func(_ *testEnv, pvc *corev1.PersistentVolumeClaim) { pvc.Spec.DataSource.Name = "typo" },
			"typo does not exist"},
		"a source of an ordinary class": {func(env *testEnv, pvc *corev1.PersistentVolumeClaim) {
			env.add(ordinaryPVC())
			pvc.Spec.DataSource.Name = "uploads"
		}, "uploads has a StorageClass of home"},
		"a provisioner that ignores data sources": {func(env *testEnv, _ *corev1.PersistentVolumeClaim) {
			env.provisionTwin("data", "rancher.io/local-path")
		}, "no CSI driver"},
		"a selector": {func(_ *testEnv, pvc *corev1.PersistentVolumeClaim) {
			pvc.Spec.DataSource = nil
			pvc.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{"data": "orders"}}
		}, "selector"},
	} {
		for _, node := range []string{"far", "n1"} {
			t.Run(name+" on "+node, func(t *testing.T) {
				withRemoteVolume(t, func(env *testEnv) {
					pvc := cloneOf("data", node)
					row.change(env, pvc)
					env.add(defaultDiskClass(), pvc)
					env.expectEvent(volumes.ReasonProvisioningFailed, row.message)
					env.expectWrites("refused", nil, nil)
				})
			})
		}
	}
}

func defaultDiskClass() *storagev1.StorageClass {
	return &storagev1.StorageClass{
		ObjectMeta:  metav1.ObjectMeta{Name: "disk", Annotations: map[string]string{"storageclass.kubernetes.io/is-default-class": "true"}},
		Provisioner: "disks.example.com",
	}
}

func ordinaryPVC() *corev1.PersistentVolumeClaim {
	pvc := staticPVC("uploads", "u1", "nfs-1")
	pvc.Status.Phase = corev1.ClaimBound
	return pvc
}

func TestPair_PVCThatCannotBeOffloaded(t *testing.T) {
	for name, atHome := range map[string][]runtime.Object{"of an ordinary class": objs(ordinaryPVC()), "missing": nil} {
		t.Run(name, func(t *testing.T) {
			runPair(t, append(atHome, podWithPVC("uploads")), nil, nil, func(env *testEnv) {
				env.expectPodBlocked(volumes.ReasonVolumeUnavailable, "uploads")
				env.expectEvent(volumes.ReasonVolumeUnavailable, "uploads")
			})
		})
	}
}

func TestPair_PVCOwnedByPod(t *testing.T) {
	owned := func(name string) *corev1.PersistentVolumeClaim {
		pvc := namedPVC(name, "c1", "far")
		pvc.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: "driver", UID: "d1", Controller: new(true)}}
		return pvc
	}

	driver := func() *corev1.Pod {
		return LocalPod(func(pod *corev1.Pod) {
			pod.Name = "driver"
			pod.UID = "d1"
			pod.Spec.Volumes = []corev1.Volume{{Name: "scratch", VolumeSource: corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{
				VolumeClaimTemplate: &corev1.PersistentVolumeClaimTemplate{},
			}}}}
		})
	}

	for name, twin := range map[string]bool{"exec-1-pvc-0": true, "driver-exec-1": true, "driver-scratch": false} {
		t.Run(name, func(t *testing.T) {
			runPair(t, objs(owned(name), driver(), podWithPVC(name), VolumeClass(nil), NewNode("far", "west")), nil,
				nil, func(env *testEnv) {
					env.bindPVC(env.pvc(name), "pvc-c1")
					env.expectTwinMounts(name)
					if got := slices.Contains(env.writes(env.peer), "create "+pvcResource+" shop-1f2e/"+name); got != twin {
						t.Errorf("a twin PVC is created: %v, want %v", got, twin)
					}
				})
		})
	}
}

func TestPair_RefusedUpdateBlocksNoPod(t *testing.T) {
	withRemoteVolume(t, func(env *testEnv) {
		env.peer.PrependReactor("update", pvcResource, func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewForbidden(corev1.Resource(pvcResource), "data", errors.New("the class does not support resize"))
		})
		pvc := env.pvc("data")
		pvc.Spec.Resources.Requests = Gigabytes(2)
		env.update(env.home, pvcResource, pvc)
		env.settle()
		env.expectEvent(v1alpha1.ReasonTwinRefused, "does not support resize", "stays usable")
		env.add(podWithPVC("data"))
		env.expectTwinMounts("data")
	})
}

func TestPair_RemoteClassCanBeCorrected(t *testing.T) {
	for name, row := range map[string]struct {
		class string // that the annotation is changed to
		bound bool
		want  string
	}{
		"to another class":             {"fast", false, "fast"},
		"to the default class":         {"", false, ""},
		"not after it has been in use": {"fast", true, "disk"},
	} {
		t.Run(name, func(t *testing.T) {
			pvc := PendingPVC("far")
			pvc.Annotations[v1alpha1.KeyRemoteClass] = "fsat"
			runPair(t, objs(pvc, VolumeClass(nil), NewNode("far", "west")), nil, nil, func(env *testEnv) {
				env.bind()
				if row.bound {
					env.provisionTwin("data", "disks.example.com")
				}

				before := env.twinPVC("data").UID
				pvc := env.pvc("data")
				pvc.Annotations[v1alpha1.KeyRemoteClass] = row.class
				env.update(env.home, pvcResource, pvc)
				env.advance(time.Minute)

				twin := env.twinPVC("data")
				if got := ptr.Deref(twin.Spec.StorageClassName, ""); got != row.want || (twin.UID == before) != row.bound {
					t.Errorf("the twin has class %q and UID %s (before: %s), want class %q", got, twin.UID, before, row.want)
				}

				env.add(podWithPVC("data"))
				env.expectTwinMounts("data")
			})
		})
	}
}

func TestPair_RestoredTwinIsNotReplaced(t *testing.T) {
	withRemoteVolume(t, func(env *testEnv) {
		pvc := env.pvc("data")
		restored := env.twinPVC("data")
		pvc.Annotations[v1alpha1.KeyRemoteClass] = "fast"
		env.update(env.home, pvcResource, pvc)
		if err := env.peer.CoreV1().PersistentVolumeClaims(tenantNamespace).Delete(env.Context(), "data",
			metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}

		env.settle()
		restored.UID = "restored"
		restored.Spec.VolumeName = ""
		restored.Status = corev1.PersistentVolumeClaimStatus{}
		if err := env.peer.Tracker().Add(restored); err != nil {
			t.Fatal(err)
		}

		env.advance(time.Minute)
		if got := env.twinPVC("data").UID; got != restored.UID {
			t.Errorf("the restored twin was replaced by %s", got)
		}
	})
}

func TestPair_PVCEventsAndConditionsAreForwarded(t *testing.T) {
	withRemoteVolume(t, func(env *testEnv) {
		twin := env.twinPVC("data")
		for name, uid := range map[string]types.UID{"current": twin.UID, "earlier": "earlier"} {
			if err := env.peer.Tracker().Add(&corev1.Event{
				ObjectMeta:     metav1.ObjectMeta{Name: name, Namespace: tenantNamespace},
				InvolvedObject: corev1.ObjectReference{Kind: core.PVCKind, Namespace: tenantNamespace, Name: "data", UID: uid},
				Type:           corev1.EventTypeNormal, Reason: "FailedBinding", Message: name + " shop-1f2e/data",
				LastTimestamp: metav1.Now(),
			}); err != nil {
				t.Fatal(err)
			}
		}

		twin.Status.Conditions = []corev1.PersistentVolumeClaimCondition{
			{Type: corev1.PersistentVolumeClaimFileSystemResizePending, Status: corev1.ConditionTrue},
			{Type: "Unused", Status: corev1.ConditionTrue},
		}
		env.update(env.peer, pvcResource, twin)
		env.advance(time.Minute)

		events, err := env.home.CoreV1().Events("shop").List(t.Context(), metav1.ListOptions{})
		if err != nil {
			t.Fatal(err)
		}

		want := corev1.ObjectReference{APIVersion: "v1", Kind: core.PVCKind, Namespace: "shop", Name: "data", UID: "c1"}
		if len(events.Items) != 1 || events.Items[0].Message != "current shop/data" || events.Items[0].InvolvedObject != want {
			t.Errorf("Events at home: %+v", events.Items)
		}
		if got := env.pvc("data").Status.Conditions; len(got) != 1 || got[0].Type != corev1.PersistentVolumeClaimFileSystemResizePending {
			t.Errorf("conditions at home: %+v", got)
		}

		twin.Status.Conditions = nil
		env.update(env.peer, pvcResource, twin)
		env.settle()
		if got := env.pvc("data").Status.Conditions; len(got) != 0 {
			t.Errorf("conditions at home after the resize: %+v", got)
		}
	})
}

func TestPair_UnboundBackingPVC(t *testing.T) {
	const (
		create  = "create persistentvolumeclaims spillway-system/pvc-c1"
		discard = "delete persistentvolumeclaims spillway-system/pvc-c1"
	)
	for name, row := range map[string]struct {
		change func(env *testEnv, backing *corev1.PersistentVolumeClaim)
		want   []string
	}{
		"its PVC is deleted": {func(env *testEnv, _ *corev1.PersistentVolumeClaim) {
			env.remove(env.home, pvcResource, "shop", "data")
		}, []string{discard}},
		"its provisioner asks for another node": {func(env *testEnv, backing *corev1.PersistentVolumeClaim) {
			delete(backing.Annotations, volumes.AnnotationSelectedNode)
			env.update(env.home, pvcResource, backing)
		}, []string{"patch persistentvolumeclaims shop/data", discard}},
		"the default class is corrected": {func(env *testEnv, _ *corev1.PersistentVolumeClaim) {
			newer := defaultDiskClass()
			newer.Name = "working"
			newer.CreationTimestamp = metav1.Now()
			env.add(newer)
		}, []string{discard, create}},
	} {
		t.Run(name, func(t *testing.T) {
			runPair(t, objs(PendingPVC("n1"), VolumeClass(nil), NewNode("n1", ""), defaultDiskClass()), nil, nil, func(env *testEnv) {
				env.advance(time.Minute)
				env.expectDistinctWrites("scheduled", []string{create}, nil)
				env.expectEvent(volumes.ReasonProvisioningFailed, "kubectl -n spillway-system describe pvc pvc-c1")
				backing, err := env.home.CoreV1().PersistentVolumeClaims("spillway-system").Get(t.Context(), "pvc-c1", metav1.GetOptions{})
				if err != nil {
					t.Fatal(err)
				}

				row.change(env, backing)
				env.advance(time.Minute)
				env.expectDistinctWrites(name, row.want, nil)
			})
		})
	}
}
