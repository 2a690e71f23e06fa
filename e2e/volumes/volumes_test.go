//go:build linux

package volumes

import (
	"context"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const spillwayClass = "storageClassName: spillway"

func remoteClass(name string) string { return "annotations: {spillway.dev/remote-class: " + name + "}" }

// TestClone checks that a clone has its source's data and that its pod is scheduled to the same cluster. Restoring a
// snapshot is rejected.
func TestClone(t *testing.T) {
	t.Parallel()
	for where, reader := range map[string]string{home: home, peer: anywhere} {
		t.Run(where, func(t *testing.T) {
			f := newFixture(t)
			f.createPVC("original", "", spillwayClass)
			f.write(where, "original")
			f.awaitDetached("original") // so that the data is on the disk
			f.createPVC("copy", "", spillwayClass+", dataSource: {kind: PersistentVolumeClaim, name: original}")
			f.read(reader, "copy")

			f.createPVC("restored", "",
				spillwayClass+", dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: daily}")
			f.startReader(where, "restored")
			f.awaitEvent("restored", "ProvisioningFailed", "VolumeSnapshot daily")
			if volume := f.pvc("restored").Spec.VolumeName; volume != "" {
				t.Errorf("the PVC of a snapshot was bound to the empty volume %s", volume)
			}
		})
	}
}

// TestRetain checks that a retained volume keeps its data under any PVC, that a new PVC with the old name is empty, and
// that the data is deleted with the volume.
func TestRetain(t *testing.T) {
	t.Parallel()
	for _, where := range []string{home, peer} {
		t.Run(where, func(t *testing.T) {
			f := newFixture(t)
			const class = "storageClassName: spillway-keep"
			f.createPVC("data", "", class)
			f.write(where, "data")
			volume := f.pvc("data").Spec.VolumeName
			deletePVC := func(name string) {
				f.check(f.pvcs.Delete(t.Context(), name, metav1.DeleteOptions{}))
				awaitGone(f, f.pvcs.Get, name)
			}
			// The claimRef is replaced and not removed, so that the PVC of another test cannot get the volume.
			bindAgain := func(name string) {
				f.patchPV(volume, fmt.Sprintf(`{"spec":{"claimRef":{"name":%q,"uid":null,"resourceVersion":null}}}`, name))
				f.createPVC(name, "", class+", volumeName: "+volume)
				f.read(anywhere, name)
			}
			deletePVC("data")
			bindAgain("data")
			deletePVC("data")
			bindAgain("other")

			f.createPVC("data", "", class)
			if report := f.finish(f.startReader(where, "data")); !strings.Contains(report, "no such file") {
				t.Errorf("a new PVC with the old name is not empty: %q", report)
			}

			f.patchPV(volume, `{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}`)
			deletePVC("other")
			awaitGone(f, f.Home.CoreV1().PersistentVolumes().Get, volume)
			awaitGone(f, f.twins.Get, "data")
			awaitGone(f, f.Home.CoreV1().PersistentVolumeClaims(lab.SpillwayNamespace).Get, volume)
		})
	}
}

// TestLostTwin checks that after the provider has deleted a PVC's twin, no pod starts until the user requests an empty
// volume.
func TestLostTwin(t *testing.T) {
	f := newFixture(t)
	f.createPVC("data", "", spillwayClass)
	f.write(peer, "data")
	f.check(f.twins.Delete(t.Context(), "data", metav1.DeleteOptions{}))
	f.awaitEvent("data", "VolumeLost", "is gone")

	pod := f.startReader(anywhere, "data")
	f.awaitEvent(pod, "VolumeLost", "persistentvolumeclaim data")
	f.expectNoTwin(pod)
	f.patchPV(f.pvc("data").Spec.VolumeName, `{"metadata":{"annotations":{"spillway.dev/twin-state":"Pending"}}}`)
	if report := f.finish(pod); !strings.Contains(report, "no such file") {
		t.Errorf("the pod reports %q", report)
	}
}

// TestOrdinaryClass checks that a pod on the virtual node that mounts a local volume gets no twin, and an Event that
// names the PVC.
func TestOrdinaryClass(t *testing.T) {
	f := newFixture(t)
	f.createPVC("uploads", "", "storageClassName: "+lab.ClassShared+", accessModes: [ReadWriteMany]")
	pod := f.startReader(peer, "uploads")
	f.awaitEvent(pod, "VolumeUnavailable", "persistentvolumeclaim uploads")
	f.expectNoTwin(pod)
}

// TestOwnedByPod checks that a PVC owned by a pod, as Spark creates them, is reflected like any other.
func TestOwnedByPod(t *testing.T) {
	f := newFixture(t)
	driver := f.newPod("driver", peer, "", "sleep")
	driver.Spec.Volumes[0].VolumeSource = corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{
		VolumeClaimTemplate: &corev1.PersistentVolumeClaimTemplate{Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: new("spillway"), AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("64Mi")}},
		}},
	}}

	owner := fmt.Sprintf("ownerReferences: [{apiVersion: v1, kind: Pod, name: driver, uid: %s, controller: true}]", f.createPod(driver).UID)
	f.createPVC("driver-exec-1-pvc-0", owner, spillwayClass)
	f.write(peer, "driver-exec-1-pvc-0")
	f.awaitEvent("driver-data", "ProvisioningSucceeded", "") // from the peer's own PVC for the ephemeral volume
	f.check(f.pods.Delete(t.Context(), "driver", metav1.DeleteOptions{}))
	awaitGone(f, f.twins.Get, "driver-exec-1-pvc-0")
	awaitGone(f, f.twins.Get, "driver-data")
}

// TestMistypedClass checks that the provider's Event is reflected home, and that the pod starts once the annotation is
// corrected.
func TestMistypedClass(t *testing.T) {
	f := newFixture(t)
	f.createPVC("data", remoteClass("dsik"), spillwayClass)
	pod := f.startReader(peer, "data")
	f.awaitEvent("data", "ProvisioningFailed", `"dsik" not found`)
	f.patchPVC("data", `{"metadata":{"annotations":{"spillway.dev/remote-class":"`+lab.ClassDisk+`"}}}`)
	f.finish(pod)
}

// TestProvisionerRefuses checks that an error of the provider's CSI driver is reflected home as an Event.
func TestProvisionerRefuses(t *testing.T) {
	f := newFixture(t)
	f.createPVC("data", "", spillwayClass+", accessModes: [ReadWriteMany]")
	f.startReader(peer, "data")
	f.awaitEvent("data", "ProvisioningFailed", "rpc error")
}

const expandPatch = `{"spec":{"resources":{"requests":{"storage":"128Mi"}}}}`

// TestRefusedResize checks that a resize that the provider rejects is reported and blocks no pod.
func TestRefusedResize(t *testing.T) {
	f := newFixture(t)
	f.createPVC("data", remoteClass(lab.ClassFixed), spillwayClass)
	f.write(peer, "data")
	f.patchPVC("data", expandPatch)
	f.awaitEvent("data", "RefusedByProvider", "support resize")
	f.read(anywhere, "data")
}

// TestResize checks that a PVC reports its new capacity only after a kubelet has expanded the file system.
func TestResize(t *testing.T) {
	t.Parallel()
	for _, where := range []string{home, peer} {
		t.Run(where, func(t *testing.T) {
			f := newFixture(t)
			f.createPVC("data", "", spillwayClass)
			f.write(where, "data")
			f.awaitDetached("data")
			f.patchPVC("data", expandPatch)

			awaitStatus := func(capacity string, pending bool) {
				framework.Eventually(t, timeout, "the PVC has "+capacity, func(ctx context.Context) error {
					pvc, err := f.pvcs.Get(ctx, "data", metav1.GetOptions{})
					if err == nil && (pvc.Status.Capacity.Storage().String() != capacity || resizePending(pvc) != pending) {
						err = fmt.Errorf("its status is %+v", pvc.Status)
					}
					return err
				})
			}

			awaitStatus("64Mi", true)
			f.read(anywhere, "data")
			awaitStatus("128Mi", false)
		})
	}
}

func resizePending(pvc *corev1.PersistentVolumeClaim) bool {
	for _, c := range pvc.Status.Conditions {
		if c.Type == corev1.PersistentVolumeClaimFileSystemResizePending {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}

// awaitDetached waits until no node of either cluster has the volume of a PVC attached.
func (f *fixture) awaitDetached(pvc string) {
	f.Helper()
	kube := f.Home
	volume := f.pvc(pvc).Spec.VolumeName
	if twin, err := f.twins.Get(f.Context(), pvc, metav1.GetOptions{}); err == nil {
		kube = f.Provider
		volume = twin.Spec.VolumeName
	}

	framework.Eventually(f, timeout, "volume "+volume+" is detached", func(ctx context.Context) error {
		attachments, err := kube.StorageV1().VolumeAttachments().List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}

		for _, a := range attachments.Items {
			if name := a.Spec.Source.PersistentVolumeName; name != nil && *name == volume {
				return fmt.Errorf("it is attached to %s", a.Spec.NodeName)
			}
		}
		return nil
	})
}
