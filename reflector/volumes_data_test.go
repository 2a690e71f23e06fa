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

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const (
	tenantNamespace = "shop-1f2e"
	pvcResource     = "persistentvolumeclaims"
	pvResource      = "persistentvolumes"
)

func (l *testEnv) add(objects ...runtime.Object) {
	l.Helper()
	for _, o := range objects {
		if err := l.home.Tracker().Add(o); err != nil {
			l.Fatal(err)
		}
	}
	l.settle()
}

func (l *testEnv) pv(name string) *corev1.PersistentVolume {
	l.Helper()
	pv, err := l.home.CoreV1().PersistentVolumes().Get(l.Context(), name, metav1.GetOptions{})
	if err != nil {
		l.Fatal(err)
	}
	return pv
}

func (l *testEnv) pvc(name string) *corev1.PersistentVolumeClaim {
	l.Helper()
	pvc, err := l.home.CoreV1().PersistentVolumeClaims("shop").Get(l.Context(), name, metav1.GetOptions{})
	if err != nil {
		l.Fatal(err)
	}
	return pvc
}

func (l *testEnv) twinPVC(name string) *corev1.PersistentVolumeClaim {
	l.Helper()
	pvc, err := l.peer.CoreV1().PersistentVolumeClaims(tenantNamespace).Get(l.Context(), name, metav1.GetOptions{})
	if err != nil {
		l.Fatal(err)
	}
	return pvc
}

// bindPVC binds a PVC to a volume, as the PersistentVolume controller does.
func (l *testEnv) bindPVC(pvc *corev1.PersistentVolumeClaim, volume string) {
	l.Helper()
	pv := l.pv(volume)
	pv.Spec.ClaimRef = &corev1.ObjectReference{Namespace: pvc.Namespace, Name: pvc.Name, UID: pvc.UID}
	pv.Status.Phase = corev1.VolumeBound
	l.update(l.home, pvResource, pv)
	pvc = pvc.DeepCopy()
	pvc.Spec.VolumeName = volume
	pvc.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: pv.Spec.Capacity}
	l.update(l.home, pvcResource, pvc)
	l.settle()
}

// provisionTwin binds a twin, as a provisioner in the peer does.
func (l *testEnv) provisionTwin(name, provisioner string) {
	l.Helper()
	twin := l.twinPVC(name)
	twin.Annotations[annotationProvisioner], twin.Spec.VolumeName, twin.Spec.StorageClassName = provisioner, "disk-"+name, new("disk")
	twin.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: twin.Spec.Resources.Requests}
	l.update(l.peer, pvcResource, twin)
	l.settle()
}

// expectEvent drains the Events that were recorded, and fails the test unless one contains all parts.
func (l *testEnv) expectEvent(parts ...string) {
	l.Helper()
	var all []string
	for len(l.events.Events) > 0 {
		all = append(all, <-l.events.Events)
	}
	if !slices.ContainsFunc(all, func(e string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(e, part) })
	}) {
		l.Errorf("no Event contains %q: %q", parts, all)
	}
}

// expectPodBlocked fails the test unless the pod has no twin, and its condition has the reason and names the PVC.
func (l *testEnv) expectPodBlocked(reason, pvc string) {
	l.Helper()
	if _, err := l.peer.CoreV1().Pods(tenantNamespace).Get(l.Context(), "web", metav1.GetOptions{}); err == nil {
		l.Error("the pod has a twin")
	}
	c := translate.Condition(l.localPod().Status.Conditions, v1alpha1.PodConditionOffloaded)
	if c == nil || c.Reason != reason || !strings.Contains(c.Message, pvc) {
		l.Errorf("the pod's condition is %+v, want reason %s and PVC %s", c, reason, pvc)
	}
}

// expectTwinMounts fails the test unless the twin of the pod mounts this PVC of the peer.
func (l *testEnv) expectTwinMounts(want string) {
	l.Helper()
	if got := translate.Claims(&l.twin().Spec); !slices.Equal(got, []string{want}) {
		l.Errorf("the twin mounts %q, want %s", got, want)
	}
}

func (l *testEnv) expectNoPVCCreated() {
	l.Helper()
	for _, write := range l.writes(l.peer) {
		if strings.HasPrefix(write, "create "+pvcResource) {
			l.Errorf("unexpected write in the peer: %s", write)
		}
	}
}

func podWithPVC(name string) *corev1.Pod {
	return localPod(func(pod *corev1.Pod) {
		pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name},
		}}}
	})
}

func namedPVC(name string, uid types.UID, node string) *corev1.PersistentVolumeClaim {
	pvc := pendingPVC(node)
	pvc.Name, pvc.UID = name, uid
	return pvc
}

// staticPVC names a volume, so that no provisioner is asked.
func staticPVC(name string, uid types.UID, volume string) *corev1.PersistentVolumeClaim {
	pvc := namedPVC(name, uid, "")
	pvc.Annotations, pvc.Spec.VolumeName = nil, volume
	return pvc
}

// withRemoteVolume runs test with the PVC shop/data, whose volume pvc-c1 is provisioned in the peer.
func withRemoteVolume(t *testing.T, test func(*testEnv)) {
	t.Helper()
	runPair(t, objs(pendingPVC("far"), volumeClass(nil), newNode("far", "west"), newNode("n1", "")), nil, nil, func(l *testEnv) {
		l.bind()
		l.provisionTwin("data", "disks.example.com")
		l.writes(l.home)
		l.writes(l.peer)
		test(l)
	})
}

// makeAvailable deletes the PVC of the retained volume pvc-c1, and removes the claimRef.
func (l *testEnv) makeAvailable() {
	l.Helper()
	l.release(corev1.PersistentVolumeReclaimRetain)
	pv := l.pv("pvc-c1")
	pv.Spec.ClaimRef, pv.Status.Phase = nil, corev1.VolumeAvailable
	l.update(l.home, pvResource, pv)
	l.settle()
}

func TestPair_RetainedVolumeKeepsItsData(t *testing.T) {
	for _, name := range []string{"data", "other"} {
		t.Run("bound to PVC "+name, func(t *testing.T) {
			withRemoteVolume(t, func(l *testEnv) {
				l.makeAvailable()
				pvc := staticPVC(name, "c2", "pvc-c1")
				pvc.Spec.Resources.Requests = gigabytes(0)
				l.add(pvc)
				l.bindPVC(pvc, "pvc-c1")
				l.add(podWithPVC(name))
				l.expectTwinMounts("data")
				l.expectNoPVCCreated()
				if got := storage(l.twinPVC("data").Spec.Resources.Requests); got.Cmp(storage(gigabytes(1))) != 0 {
					t.Errorf("the twin requests %s", got.String())
				}

				l.remove(l.home, pvcResource, "shop", name)
				pv := l.pv("pvc-c1")
				pv.Status.Phase, pv.Spec.PersistentVolumeReclaimPolicy = corev1.VolumeReleased, corev1.PersistentVolumeReclaimDelete
				l.update(l.home, pvResource, pv)
				l.settle()
				if !slices.Contains(l.writes(l.peer), deleteTwinPVC) || !slices.Contains(l.writes(l.home), deleteVolume) {
					t.Error("the volume is not deleted with its second PVC")
				}
			})
		})
	}
}

func TestPair_RetainedVolumeInAnotherNamespace(t *testing.T) {
	withRemoteVolume(t, func(l *testEnv) {
		l.makeAvailable()
		pvc, pod := staticPVC("data", "c2", "pvc-c1"), podWithPVC("data")
		pvc.Namespace, pod.Namespace = "blog", "blog"
		l.add(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "blog", Labels: map[string]string{"leave": "yes"}}}, pvc)
		l.setState(func(s *State) { s.Namespaces = map[string]string{"shop": tenantNamespace, "blog": "blog-1f2e"} })
		l.bindPVC(pvc, "pvc-c1")
		l.add(pod)
		l.expectEvent(reasonVolumeUnavailable, "belongs to namespace shop")
		if writes := l.writes(l.peer); writes != nil {
			t.Errorf("writes in the peer: %q", writes)
		}
	})
}

func TestPair_NewPVCDoesNotGetRetainedData(t *testing.T) {
	withRemoteVolume(t, func(l *testEnv) {
		l.release(corev1.PersistentVolumeReclaimRetain)
		pvc := namedPVC("data", "c2", "far")
		l.add(pvc, podWithPVC("data"))
		l.bindPVC(pvc, "pvc-c2")
		l.expectTwinMounts("pvc-c2")
		if got := originUID(l.twinPVC("data")); got != "c1" {
			t.Errorf("the retained twin now belongs to %s", got)
		}
		l.writes(l.peer)
		l.advance(time.Hour)
		if writes := l.writes(l.peer); writes != nil {
			t.Errorf("writes in the peer an hour later: %q", writes)
		}
	})
}

func TestPair_LostTwinIsNotCreatedAgain(t *testing.T) {
	for name, repair := range map[string]func(l *testEnv, twin *corev1.PersistentVolumeClaim){
		"the provider restores it": func(l *testEnv, twin *corev1.PersistentVolumeClaim) {
			twin.UID = "restored"
			if err := l.peer.Tracker().Add(twin); err != nil {
				l.Fatal(err)
			}
		},
		"the user asks for an empty volume": func(l *testEnv, _ *corev1.PersistentVolumeClaim) {
			pv := l.pv("pvc-c1")
			pv.Annotations["spillway.dev/twin-state"] = "Pending"
			l.update(l.home, pvResource, pv)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRemoteVolume(t, func(l *testEnv) {
				twin := l.twinPVC("data")
				l.remove(l.peer, pvcResource, tenantNamespace, "data")
				l.advance(time.Hour)
				l.expectEvent(reasonVolumeLost, "kubectl annotate pv pvc-c1 --overwrite spillway.dev/twin-state=Pending")
				l.add(podWithPVC("data"))
				l.expectPodBlocked(reasonVolumeLost, "data")
				l.expectNoPVCCreated()
				repair(l, twin)
				l.settle()
				l.expectTwinMounts("data")
			})
		})
	}
}

// No pod starts before the volume records its twin, so that a volume with data is never mistaken for one without a
// twin.
func TestPair_PodWaitsForTheRecord(t *testing.T) {
	prepare := func(l *testEnv) {
		l.home.PrependReactor("patch", pvResource, func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewServiceUnavailable("down")
		})
	}
	runPair(t, objs(pendingPVC("far"), volumeClass(nil), newNode("far", "west"), podWithPVC("data")), nil, prepare, func(l *testEnv) {
		l.bind()
		l.advance(time.Minute)
		if writes := l.writes(l.peer); !slices.Equal(writes, []string{createTwinPVC}) {
			t.Errorf("writes in the peer: %q", writes)
		}
	})
}

// unrecordedVolume returns a bound PVC, its volume and its twin, as releases without the record left them.
func unrecordedVolume() (*corev1.PersistentVolumeClaim, *corev1.PersistentVolume, *corev1.PersistentVolumeClaim) {
	pvc := pendingPVC("far")
	pv := planVolume(provisionInput{pvc: pvc, class: volumeClass(nil), node: newNode("far", "west")}).pv
	pv.Annotations, pv.Status.Phase = map[string]string{annotationProvisionedBy: v1alpha1.VolumeProvisioner}, corev1.VolumeBound
	pvc.Spec.VolumeName, pvc.Status = pv.Name, corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: gigabytes(1)}
	twin := translate.PersistentVolumeClaim(pvc, "", translate.Env{Origin: "consumer-1", RemoteNamespace: tenantNamespace})
	twin.UID, twin.Spec.VolumeName = "t1", "disk-1"
	return pvc, pv, twin
}

func TestPair_VolumesOfEarlierReleases(t *testing.T) {
	t.Run("in use", func(t *testing.T) {
		pvc, pv, twin := unrecordedVolume()
		runPair(t, objs(pvc, pv, podWithPVC("data")), objs(twin), nil, func(l *testEnv) {
			l.advance(time.Hour)
			l.expectDistinctWrites("after the upgrade", []string{recordVolume}, []string{"create pods shop-1f2e/web"})
			l.expectTwinMounts("data")
		})
	})
	t.Run("without a twin", func(t *testing.T) {
		pvc, pv, _ := unrecordedVolume()
		runPair(t, objs(pvc, pv, podWithPVC("data")), nil, nil, func(l *testEnv) {
			l.expectPodBlocked(reasonVolumeLost, "data")
			l.expectNoPVCCreated()
		})
	})
	t.Run("retained, without a claimRef", func(t *testing.T) {
		_, pv, twin := unrecordedVolume()
		pv.Spec.ClaimRef, pv.Status.Phase = nil, corev1.VolumeAvailable
		pvc := staticPVC("other", "c2", pv.Name)
		runPair(t, objs(pv, pvc), objs(twin), nil, func(l *testEnv) {
			l.bindPVC(pvc, pv.Name)
			l.add(podWithPVC("other"))
			l.expectTwinMounts("data")
		})
	})
	t.Run("given a second twin, which pods have used since", func(t *testing.T) {
		pvc, pv, first := unrecordedVolume()
		pvc.Name, pvc.UID, pv.Spec.ClaimRef.Name, pv.Spec.ClaimRef.UID = "other", "c2", "other", "c2"
		second := translate.PersistentVolumeClaim(pvc, "", translate.Env{Origin: "consumer-1", RemoteNamespace: tenantNamespace})
		second.Spec.VolumeName = "disk-2"
		runPair(t, objs(pv, pvc), objs(first, second), nil, func(l *testEnv) {
			l.add(podWithPVC("other"))
			l.expectTwinMounts("other")
		})
	})
	t.Run("given a second twin in a namespace that syncs late", func(t *testing.T) {
		pvc, pv, first := unrecordedVolume()
		pvc.Namespace, pvc.UID, pv.Spec.ClaimRef.Namespace, pv.Spec.ClaimRef.UID = "blog", "c2", "blog", "c2"
		second := translate.PersistentVolumeClaim(pvc, "", translate.Env{Origin: "consumer-1", RemoteNamespace: "blog-1f2e"})
		second.Spec.VolumeName = "disk-2"
		blog := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "blog", Labels: map[string]string{"leave": "yes"}}}
		prepare := func(l *testEnv) {
			l.setState(func(s *State) { s.Namespaces = map[string]string{"shop": tenantNamespace, "blog": "blog-1f2e"} })
			available := time.Now().Add(10 * time.Second)
			l.peer.PrependReactor("list", pvcResource, func(a clienttesting.Action) (bool, runtime.Object, error) {
				return a.GetNamespace() == "blog-1f2e" && time.Now().Before(available), nil, apierrors.NewServiceUnavailable("starting")
			})
		}
		runPair(t, objs(pv, pvc, blog), objs(first, second), prepare, func(l *testEnv) {
			l.advance(time.Minute)
			if got := l.pv(pv.Name); stateOf(got) != onTwinCreated || namespaceOf(got) != "blog" {
				t.Errorf("the volume records %v", got.Annotations)
			}
		})
	})
}

func cloneOf(source, node string) *corev1.PersistentVolumeClaim {
	pvc := namedPVC("copy", "c2", node)
	pvc.Spec.DataSource = &corev1.TypedLocalObjectReference{Kind: pvcKind, Name: source}
	return pvc
}

func TestPair_CloneInPeer(t *testing.T) {
	for _, node := range []string{"far", "n1"} {
		t.Run("scheduled to "+node, func(t *testing.T) {
			withRemoteVolume(t, func(l *testEnv) {
				l.add(cloneOf("data", node))
				l.bindPVC(l.pvc("copy"), "pvc-c2")
				if node == "n1" {
					l.expectEvent(reasonClonedAtSource, "peer west")
				}
				spec := l.twinPVC("copy").Spec
				if spec.DataSource == nil || spec.DataSource.Name != "data" || ptrOr(spec.StorageClassName, "") != "disk" {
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
			pvc.Spec.DataSource = &corev1.TypedLocalObjectReference{APIGroup: new("snapshot.storage.k8s.io"), Kind: "VolumeSnapshot", Name: "daily"}
		}, "VolumeSnapshot daily"},
		"a populator": {func(_ *testEnv, pvc *corev1.PersistentVolumeClaim) {
			pvc.Spec.DataSource, pvc.Spec.DataSourceRef = nil, &corev1.TypedObjectReference{APIGroup: new("example.com"), Kind: "Import", Name: "dump"}
		}, "Import dump"},
		"another namespace": {func(_ *testEnv, pvc *corev1.PersistentVolumeClaim) {
			pvc.Spec.DataSource, pvc.Spec.DataSourceRef = nil, &corev1.TypedObjectReference{Kind: pvcKind, Name: "data", Namespace: new("blog")}
		}, "another namespace"},
		"a missing source": {func(_ *testEnv, pvc *corev1.PersistentVolumeClaim) { pvc.Spec.DataSource.Name = "typo" }, "typo does not exist"},
		"a source of an ordinary class": {func(l *testEnv, pvc *corev1.PersistentVolumeClaim) {
			l.add(ordinaryPVC())
			pvc.Spec.DataSource.Name = "uploads"
		}, "uploads has a StorageClass of home"},
		"a provisioner that ignores data sources": {func(l *testEnv, _ *corev1.PersistentVolumeClaim) {
			l.provisionTwin("data", "rancher.io/local-path")
		}, "no CSI driver"},
		"a selector": {func(_ *testEnv, pvc *corev1.PersistentVolumeClaim) {
			pvc.Spec.DataSource, pvc.Spec.Selector = nil, &metav1.LabelSelector{MatchLabels: map[string]string{"data": "orders"}}
		}, "selector"},
	} {
		for _, node := range []string{"far", "n1"} {
			t.Run(name+" on "+node, func(t *testing.T) {
				withRemoteVolume(t, func(l *testEnv) {
					pvc := cloneOf("data", node)
					row.change(l, pvc)
					l.add(defaultDiskClass(), pvc)
					l.expectEvent(reasonProvisioningFailed, row.message)
					l.expectWrites("refused", nil, nil)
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
			runPair(t, append(atHome, podWithPVC("uploads")), nil, nil, func(l *testEnv) {
				l.expectPodBlocked(reasonVolumeUnavailable, "uploads")
				l.expectEvent(reasonVolumeUnavailable, "uploads")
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
		return localPod(func(pod *corev1.Pod) {
			pod.Name, pod.UID = "driver", "d1"
			pod.Spec.Volumes = []corev1.Volume{{Name: "scratch", VolumeSource: corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{
				VolumeClaimTemplate: &corev1.PersistentVolumeClaimTemplate{},
			}}}}
		})
	}
	for name, twin := range map[string]bool{"exec-1-pvc-0": true, "driver-exec-1": true, "driver-scratch": false} {
		t.Run(name, func(t *testing.T) {
			runPair(t, objs(owned(name), driver(), podWithPVC(name), volumeClass(nil), newNode("far", "west")), nil, nil, func(l *testEnv) {
				l.bindPVC(l.pvc(name), "pvc-c1")
				l.expectTwinMounts(name)
				if got := slices.Contains(l.writes(l.peer), "create "+pvcResource+" shop-1f2e/"+name); got != twin {
					t.Errorf("a twin PVC is created: %v, want %v", got, twin)
				}
			})
		})
	}
}

func TestPair_RefusedUpdateBlocksNoPod(t *testing.T) {
	withRemoteVolume(t, func(l *testEnv) {
		l.peer.PrependReactor("update", pvcResource, func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewForbidden(corev1.Resource(pvcResource), "data", errors.New("the class does not support resize"))
		})
		pvc := l.pvc("data")
		pvc.Spec.Resources.Requests = gigabytes(2)
		l.update(l.home, pvcResource, pvc)
		l.settle()
		l.expectEvent(reasonRefused, "does not support resize", "stays usable")
		l.add(podWithPVC("data"))
		l.expectTwinMounts("data")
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
			pvc := pendingPVC("far")
			pvc.Annotations[v1alpha1.KeyRemoteClass] = "fsat"
			runPair(t, objs(pvc, volumeClass(nil), newNode("far", "west")), nil, nil, func(l *testEnv) {
				l.bind()
				if row.bound {
					l.provisionTwin("data", "disks.example.com")
				}
				before, pvc := l.twinPVC("data").UID, l.pvc("data")
				pvc.Annotations[v1alpha1.KeyRemoteClass] = row.class
				l.update(l.home, pvcResource, pvc)
				l.advance(time.Minute)
				twin := l.twinPVC("data")
				if got := ptrOr(twin.Spec.StorageClassName, ""); got != row.want || (twin.UID == before) != row.bound {
					t.Errorf("the twin has class %q and UID %s (before: %s), want class %q", got, twin.UID, before, row.want)
				}
				l.add(podWithPVC("data"))
				l.expectTwinMounts("data")
			})
		})
	}
}

func TestPair_RestoredTwinIsNotReplaced(t *testing.T) {
	withRemoteVolume(t, func(l *testEnv) {
		pvc, restored := l.pvc("data"), l.twinPVC("data")
		pvc.Annotations[v1alpha1.KeyRemoteClass] = "fast"
		l.update(l.home, pvcResource, pvc)
		if err := l.peer.CoreV1().PersistentVolumeClaims(tenantNamespace).Delete(l.Context(), "data", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		l.settle()
		restored.UID, restored.Spec.VolumeName, restored.Status = "restored", "", corev1.PersistentVolumeClaimStatus{}
		if err := l.peer.Tracker().Add(restored); err != nil {
			t.Fatal(err)
		}
		l.advance(time.Minute)
		if got := l.twinPVC("data").UID; got != restored.UID {
			t.Errorf("the restored twin was replaced by %s", got)
		}
	})
}

func TestPair_PVCEventsAndConditionsAreForwarded(t *testing.T) {
	withRemoteVolume(t, func(l *testEnv) {
		twin := l.twinPVC("data")
		for name, uid := range map[string]types.UID{"current": twin.UID, "earlier": "earlier"} {
			if err := l.peer.Tracker().Add(&corev1.Event{
				ObjectMeta:     metav1.ObjectMeta{Name: name, Namespace: tenantNamespace},
				InvolvedObject: corev1.ObjectReference{Kind: pvcKind, Namespace: tenantNamespace, Name: "data", UID: uid},
				Type:           corev1.EventTypeNormal, Reason: "FailedBinding", Message: name + " shop-1f2e/data", LastTimestamp: metav1.Now(),
			}); err != nil {
				t.Fatal(err)
			}
		}
		twin.Status.Conditions = []corev1.PersistentVolumeClaimCondition{
			{Type: corev1.PersistentVolumeClaimFileSystemResizePending, Status: corev1.ConditionTrue}, {Type: "Unused", Status: corev1.ConditionTrue},
		}
		l.update(l.peer, pvcResource, twin)
		l.advance(time.Minute)
		events, err := l.home.CoreV1().Events("shop").List(t.Context(), metav1.ListOptions{})
		if err != nil {
			t.Fatal(err)
		}
		want := corev1.ObjectReference{APIVersion: "v1", Kind: pvcKind, Namespace: "shop", Name: "data", UID: "c1"}
		if len(events.Items) != 1 || events.Items[0].Message != "current shop/data" || events.Items[0].InvolvedObject != want {
			t.Errorf("Events at home: %+v", events.Items)
		}
		if got := l.pvc("data").Status.Conditions; len(got) != 1 || got[0].Type != corev1.PersistentVolumeClaimFileSystemResizePending {
			t.Errorf("conditions at home: %+v", got)
		}
		twin.Status.Conditions = nil
		l.update(l.peer, pvcResource, twin)
		l.settle()
		if got := l.pvc("data").Status.Conditions; len(got) != 0 {
			t.Errorf("conditions at home after the resize: %+v", got)
		}
	})
}

func TestPair_UnboundBackingPVC(t *testing.T) {
	const create, discard = "create persistentvolumeclaims spillway-system/pvc-c1", "delete persistentvolumeclaims spillway-system/pvc-c1"
	for name, row := range map[string]struct {
		change func(l *testEnv, backing *corev1.PersistentVolumeClaim)
		want   []string
	}{
		"its PVC is deleted": {func(l *testEnv, _ *corev1.PersistentVolumeClaim) {
			l.remove(l.home, pvcResource, "shop", "data")
		}, []string{discard}},
		"its provisioner asks for another node": {func(l *testEnv, backing *corev1.PersistentVolumeClaim) {
			delete(backing.Annotations, annotationSelectedNode)
			l.update(l.home, pvcResource, backing)
		}, []string{"patch persistentvolumeclaims shop/data", discard}},
		"the default class is corrected": {func(l *testEnv, _ *corev1.PersistentVolumeClaim) {
			newer := defaultDiskClass()
			newer.Name, newer.CreationTimestamp = "working", metav1.Now()
			l.add(newer)
		}, []string{discard, create}},
	} {
		t.Run(name, func(t *testing.T) {
			runPair(t, objs(pendingPVC("n1"), volumeClass(nil), newNode("n1", ""), defaultDiskClass()), nil, nil, func(l *testEnv) {
				l.advance(time.Minute)
				l.expectDistinctWrites("scheduled", []string{create}, nil)
				l.expectEvent(reasonProvisioningFailed, "kubectl -n spillway-system describe pvc pvc-c1")
				backing, err := l.home.CoreV1().PersistentVolumeClaims("spillway-system").Get(t.Context(), "pvc-c1", metav1.GetOptions{})
				if err != nil {
					t.Fatal(err)
				}
				row.change(l, backing)
				l.advance(time.Minute)
				l.expectDistinctWrites(name, row.want, nil)
			})
		})
	}
}
