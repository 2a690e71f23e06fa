//go:build linux

package transfers

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestReservation lets the provider's own pods take the room of a large pod during the copy. The pod must keep running
// until it has a place again, and then start there.
func TestReservation(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	nodes, err := f.Provider.CoreV1().Nodes().List(t.Context(), metav1.ListOptions{LabelSelector: "!" + v1alpha1.LabelPeer})
	f.check(err)
	large := corev1.ResourceList{corev1.ResourceMemory: *resource.NewQuantity(nodes.Items[0].Status.Allocatable.Memory().Value()/20*11, "BinarySI")}
	spec := f.writerSpec(testbed.PodName)
	spec.Containers[0].Resources.Requests = large
	f.create(testbed.StatefulSet("db", spec, lab.ClassDisk, "64Mi"))
	w := f.newWriter("db-0")
	pod := f.expectServing(home, w)
	f.migrateUntilStop(statefulSet, peer)

	own := f.Provider.CoreV1().Pods(metav1.NamespaceDefault)
	selector := metav1.ListOptions{LabelSelector: "test=" + f.namespace}
	freeRoom := func() { f.check(own.DeleteCollection(context.Background(), *metav1.NewDeleteOptions(0), selector)) }
	t.Cleanup(freeRoom)
	for range nodes.Items {
		spec := testbed.PodSpec(realnode.AppImage, "sleep")
		spec.Containers[0].VolumeMounts = nil
		spec.Containers[0].Resources.Requests = large
		meta := metav1.ObjectMeta{GenerateName: "large-", Labels: map[string]string{"test": f.namespace}}
		_, err := own.Create(t.Context(), &corev1.Pod{ObjectMeta: meta, Spec: spec}, metav1.CreateOptions{})
		f.check(err)
	}
	f.awaitTransfer("has lost its receiver", func(t v1alpha1.VolumeTransfer) bool {
		return t.Status.Reason == v1alpha1.ReasonTransferMoversNotReady
	})
	f.allowStop()
	framework.Sleep(f, 10*time.Second)
	f.expectNeverStopped(w, pod)

	f.control("resume", "--max-downtime", "1us", "--no-wait")
	freeRoom()
	var reserved string
	f.eventually("the holder runs", func(context.Context) error {
		pods := f.RunningPods(f.namespace)
		if i := slices.IndexFunc(pods, func(p testbed.Pod) bool { return p.Is("spillway-holder") && p.DeletionTimestamp == nil }); i >= 0 {
			reserved = pods[i].Spec.NodeName
			return nil
		}
		return errors.New("there is none")
	})
	f.allowStop()
	f.awaitEnd(v1alpha1.MigrationCompleted)
	if node := f.expectServing(peer, w).Spec.NodeName; node != reserved {
		t.Errorf("the pod runs on %s, and not on %s", node, reserved)
	}
	f.finishRun(w, peer)
}

// TestRestartsDuringTheCopy replaces a pod with a long grace period several times. No restart may count as forced.
func TestRestartsDuringTheCopy(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	spec := testbed.WriterSpec(f.namespace, testbed.PodName, 0)
	spec.TerminationGracePeriodSeconds = new(int64(900))
	f.create(testbed.StatefulSet("db", spec, lab.ClassDisk, "64Mi"))

	w := f.newWriter("db-0")
	f.expectServing(home, w)
	f.migrateUntilStop(statefulSet, peer)
	for i := range framework.ShortOrLong(3, 6) {
		pod := f.awaitPod(home, w.name)
		f.awaitTransfer("tracks the pod", func(t v1alpha1.VolumeTransfer) bool {
			return len(t.Status.Pods) == 1 && t.Status.Pods[0].UID == pod.UID
		})
		f.check(f.Home.CoreV1().Pods(f.namespace).Delete(t.Context(), w.name, metav1.DeleteOptions{}))
		if i%2 == 0 { // as if the pod had been deleted before it got the finalizer
			_, err := f.Home.CoreV1().Pods(f.namespace).Patch(t.Context(), w.name, types.MergePatchType,
				[]byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{})
			if !apierrors.IsNotFound(err) {
				f.check(err)
			}
		}

		f.eventually("the pod is replaced", func(context.Context) error {
			if next, err := f.ReadyPod(home, f.namespace, w.name); err != nil || next.UID == pod.UID {
				return errors.Join(errors.New("not yet"), err)
			}
			return nil
		})
	}

	f.allowStop()
	f.awaitEnd(v1alpha1.MigrationCompleted)
	f.finishRun(w, peer)
}

// TestChangedFiles skips a cold file in both directions, so that the release audits a disk in each cluster.
func TestChangedFiles(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	w, pod := f.startDefaultWriter()
	const cold = 16 * mebibyte
	f.addFile(w, pod, "cold", cold)

	finishOnceSettled := func(phase v1alpha1.MigrationPhase) {
		f.awaitTransfer("skips the cold file", func(t v1alpha1.VolumeTransfer) bool {
			return t.Status.Phase == v1alpha1.TransferCopying && t.Status.Progress != nil && t.Status.Progress.SkippedBytes >= cold
		})
		f.allowStop()
		f.awaitEnd(phase)
	}

	f.migrateUntilStop(statefulSet, peer, "--final-copy", "changed")
	finishOnceSettled(v1alpha1.MigrationCompleted)
	f.expectServing(peer, w)
	f.control("rollback", "--max-downtime", "1us", "--no-wait")
	finishOnceSettled(v1alpha1.MigrationRolledBack)
	f.expectServing(home, w)
	f.release()

	for _, transfer := range f.transfers() {
		if transfer.Status.Audit != v1alpha1.AuditPassed {
			t.Errorf("the audit of %s is %q", transfer.Name, transfer.Status.Audit)
		}
	}
	f.finishRun(w, home)
}

// TestSharedStorage moves from storage that, like NFS, ignores fsGroup and sizes, with the options that it may need.
func TestSharedStorage(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	f.create(testbed.StatefulSet("db", asNonRoot(f.writerSpec(testbed.PodName)), lab.ClassShared, smallVolume))
	w := f.newWriter("db-0")
	pod := f.expectServing(home, w)
	f.addFile(w, pod, "a.key", tooMuchData)
	key := f.hostPath(pod, testbed.DataDir+"/a.key")
	f.check(errors.Join(os.Chmod(key, 0o600), os.Chown(key, 65532, 65532)))
	f.expectRefusal(home, f.migrateArgs(statefulSet, peer), "a.key", "fsGroup")
	f.expectNeverStopped(w, pod)
	f.deleteMigration()

	f.migrate(statefulSet, peer, "--skip-checks", "fsgroup", "--target-size", "data-*=128Mi", "--offline-copy", "--run-as-workload-user")
	pod = f.expectServing(peer, w)
	if _, err := os.Stat(f.hostPath(pod, testbed.DataDir+"/lost+found")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the target has a lost+found: %v", err)
	}
	f.control("rollback")
	f.finishRun(w, home)
}

// TestUpgrade finishes, rolls back and releases transfers that the previous release has begun or completed.
func TestUpgrade(t *testing.T) { testUpgrade(t, lab.PreviousRelease()) }

// TestUpgradeFromThirdRelease is like TestUpgrade for transfers of 0.3, which have no reservation.
func TestUpgradeFromThirdRelease(t *testing.T) { testUpgrade(t, lab.ThirdRelease()) }

func testUpgrade(t *testing.T, from lab.Release) {
	skipUnlessStorage(t)
	b, err := testbed.StartRelease(t.Context(), &from, 1, os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Down(context.Background()) })
	completed := newFixtureOn(t, b, nil)
	begun := newFixtureOn(t, b, nil)
	first, _ := completed.startDefaultWriter()
	second, _ := begun.startDefaultWriter()
	completed.migrate(statefulSet, peer, "--no-wait")
	begun.migrateUntilStop(statefulSet, peer, "--step-timeout", "1h") // the step makes no progress during the upgrades
	completed.awaitEnd(v1alpha1.MigrationCompleted)
	movers := begun.Movers(begun.namespace)

	completed.check(b.Upgrade(t.Context(), from.UpgradePath()...))
	if now := begun.Movers(begun.namespace); len(now) != 2 || now[0].UID != movers[0].UID || now[1].UID != movers[1].UID {
		t.Error("the upgrade has replaced the movers")
	}
	completed.control("rollback", "--no-wait")
	begun.allowStop()
	begun.awaitEnd(v1alpha1.MigrationCompleted)
	begun.finishRun(second, peer)
	completed.awaitEnd(v1alpha1.MigrationRolledBack)
	completed.finishRun(first, home)
}
