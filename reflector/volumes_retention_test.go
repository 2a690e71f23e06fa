package reflector

import (
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/volumes"
)

// withProtectedTwin is withTransferredVolume after the transfer has ended, and the provider has added its finalizer.
func withProtectedTwin(t *testing.T, test func(*testEnv)) {
	t.Helper()
	withTransferredVolume(t, func(env *testEnv) {
		env.releaseVolume("pvc-t1", corev1.PersistentVolumeReclaimRetain)
		env.remove(env.home, pvResource, "", "pvc-t1")
		env.changeTwinPVC(func(twin *corev1.PersistentVolumeClaim) { twin.Finalizers = []string{v1alpha1.FinalizerRetainDisk} })
		test(env)
	})
}

func (env *testEnv) changeTwinPVC(change func(*corev1.PersistentVolumeClaim)) {
	env.Helper()
	twin := env.twinPVC("target")
	change(twin)
	env.update(env.peer, pvcResource, twin)
	env.settle()
}

func terminatePVC(twin *corev1.PersistentVolumeClaim) { twin.DeletionTimestamp = new(metav1.Now()) }

// removeTwinPVC removes the twin, and returns a function that restores it as the provider does.
func (env *testEnv) removeTwinPVC() (restore func()) {
	env.Helper()
	twin := env.twinPVC("target")
	env.remove(env.peer, pvcResource, tenantNamespace, twin.Name)
	env.settle()

	return func() {
		twin.UID = "second"
		twin.DeletionTimestamp = nil
		twin.Annotations[v1alpha1.AnnotationRestoredFrom] = "first"
		delete(twin.Labels, "app")
		if err := env.peer.Tracker().Add(twin); err != nil {
			env.Fatal(err)
		}
		env.settle()
	}
}

func (env *testEnv) expectTwinDeleted(want string) {
	env.Helper()
	if got := env.pv("disk").Annotations[v1alpha1.AnnotationTwinDeleted]; got != want {
		env.Errorf("the volume records the deletion of its twin as %q, want %q", got, want)
	}
}

func TestPair_AsksToRetainTheDiskOfAnExistingTwin(t *testing.T) {
	withProtectedTwin(t, func(env *testEnv) {
		env.changeTwinPVC(func(twin *corev1.PersistentVolumeClaim) { delete(twin.Annotations, v1alpha1.AnnotationRetainDisk) })
		if twin := env.twinPVC("target"); twin.Annotations[v1alpha1.AnnotationRetainDisk] == "" || len(twin.Finalizers) != 1 {
			env.Errorf("the twin is %+v", twin.ObjectMeta)
		}
	})
}

func TestPair_PodWaitsForTheRestoredTwin(t *testing.T) {
	withProtectedTwin(t, func(env *testEnv) {
		env.changeTwinPVC(terminatePVC)
		env.expectEvent(volumes.ReasonVolumeRetained, "restart the pod")
		env.expectTwinDeleted(v1alpha1.DiskRetained)

		restore := env.removeTwinPVC()
		env.add(podWithPVC("data"))
		env.advance(time.Minute)
		env.expectPodBlocked(volumes.ReasonVolumeRetained, "data")
		env.expectTwinDeleted(v1alpha1.DiskRetained)
		env.expectNoPVCCreated()

		restore()
		env.expectEvent(volumes.ReasonVolumeRestored)
		env.expectTwinDeleted("")
		env.expectTwinMounts("target")
		if twin := env.twinPVC("target"); twin.Labels["app"] != "db" || twin.Annotations[v1alpha1.AnnotationRestoredFrom] != "first" {
			env.Errorf("the twin is %+v", twin.ObjectMeta)
		}
	})
}

func TestPair_WarnsIfTheProviderRetainsNoDisk(t *testing.T) {
	withTransferredVolume(t, func(env *testEnv) {
		env.changeTwinPVC(terminatePVC)
		env.expectEvent(volumes.ReasonVolumeLost, "copy the data")
		env.expectTwinDeleted(v1alpha1.DiskAtRisk)
	})
}

func TestPair_GivesUpTheDiskOfADeletedPVC(t *testing.T) {
	release := func(env *testEnv) {
		pv := env.pv("disk")
		pv.Status.LastPhaseTransitionTime = new(metav1.Now())
		env.update(env.home, pvResource, pv)
		env.releaseVolume("disk", corev1.PersistentVolumeReclaimDelete)
	}

	for name, row := range map[string]struct {
		run                     func(*testEnv)
		deletes, keepsFinalizer bool
	}{
		"an intact twin": {deletes: true, run: release},
		"a terminating twin": {keepsFinalizer: true, run: func(env *testEnv) {
			env.changeTwinPVC(terminatePVC)
			release(env)
		}},
		"a twin that is being restored": {deletes: true, keepsFinalizer: true, run: func(env *testEnv) {
			env.changeTwinPVC(terminatePVC)
			restore := env.removeTwinPVC()
			release(env)
			env.advance(time.Minute)
			restore()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withProtectedTwin(t, func(env *testEnv) {
				env.peer.PrependReactor("delete", pvcResource, func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, nil })
				row.run(env)

				twin := env.twinPVC("target")
				if twin.Annotations[v1alpha1.AnnotationRetainDisk] != "" || (len(twin.Finalizers) > 0) != row.keepsFinalizer {
					env.Errorf("the twin is %+v", twin.ObjectMeta)
				}
				if got := slices.Contains(env.writes(env.peer), "delete persistentvolumeclaims shop-1f2e/target"); got != row.deletes {
					env.Errorf("the twin is deleted: %t", got)
				}

				env.removeTwinPVC()
				env.advance(time.Hour)
				if !slices.ContainsFunc(env.home.Actions(), func(a clienttesting.Action) bool { return a.Matches("delete", pvResource) }) {
					env.Error("the volume is not deleted")
				}
			})
		})
	}
}
