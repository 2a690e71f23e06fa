//go:build linux

package transfers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The class shared does not enforce a volume's size, so that its data can exceed a disk of the same size.
const (
	smallVolume = "32Mi"
	tooMuchData = 48 * mebibyte
)

func TestRefused_TargetTooSmall(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	w, pod := f.startWriter(lab.ClassShared, smallVolume)
	f.addFile(w, pod, "large", tooMuchData)
	f.expectRefusal(home, f.migrateArgs(statefulSet, peer))

	message := f.awaitTransfer("is aborted", isAborted).Status.Message
	if sizes := regexp.MustCompile(`\d+ bytes`).FindAllString(message, -1); len(sizes) < 2 {
		t.Errorf("the message lacks the size of the data or that of the target: %s", message)
	}

	f.expectNeverStopped(w, pod)
	f.expectOnlyVolumes(1, 0)
}

func isAborted(t v1alpha1.VolumeTransfer) bool { return t.Status.Phase == v1alpha1.TransferAborted }

// TestRefused_DiskFillsUp lets the data outgrow the target after the first rounds.
func TestRefused_DiskFillsUp(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	w, pod := f.startWriter(lab.ClassShared, smallVolume)
	f.migrateUntilStop(statefulSet, peer)
	f.addFile(w, pod, "large", tooMuchData)

	// This fails if a round has already noticed.
	_, _ = f.RunCLI(t.Context(), timeout, home, "migrate", "resume", migration, "-n", f.namespace, "--max-downtime", "5m", "--no-wait")
	f.awaitEnd(v1alpha1.MigrationRolledBack)
	f.expectServing(home, w)
	f.expectOnlyVolumes(1, 0)
	f.deleteMigration()
	f.expectNoTransfers()
}

func TestRefused_MissingClass(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	w, pod := f.startDefaultWriter()
	f.expectRefusal(home, f.migrateArgs(statefulSet, peer, "--storage-class", lab.ClassDisk+"=dsik"), "dsik")
	f.expectNeverStopped(w, pod)
	f.expectOnlyVolumes(1, 0)
}

func TestRefused_WithoutAsking(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	w, pod := f.startDefaultWriter()
	f.expectRefusal(home, []string{"migrate", statefulSet, "-n", f.namespace, "--to", peer}, "--volumes")
	f.expectNeverStopped(w, pod)
	f.expectOnlyVolumes(1, 0)
}

func TestRefused_SharedPVC(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]corev1.PersistentVolumeAccessMode{"many": corev1.ReadWriteMany, "two-pods": corev1.ReadWriteOnce} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, nil)
			pvc := testbed.PVC("uploads", lab.ClassShared, smallVolume)
			pvc.Spec.AccessModes[0] = mode
			f.create(pvc, testbed.Deployment("web", testbed.WithPVC(f.writerSpec("web"), pvc.Name)))

			w := f.newWriter("web")
			pod := f.expectServing(home, w)
			if mode == corev1.ReadWriteOnce {
				spec := testbed.WithPVC(testbed.PodSpec(realnode.AppImage, "sleep"), pvc.Name)
				spec.NodeName = pod.Spec.NodeName
				f.create(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "backup"}, Spec: spec})
				f.awaitPod(home, "backup")
			}

			f.expectRefusal(home, f.migrateArgs("deployment/web", peer), pvc.Name)
			f.expectNeverStopped(w, pod)
			f.expectOnlyVolumes(1, 0)
		})
	}
}

// TestRehearse checks that a driver is refused until a rehearsal has succeeded. The result applies to the whole cluster.
func TestRehearse(t *testing.T) {
	f := newFixture(t, nil)
	f.check(f.SetRehearsed(t.Context(), false))
	t.Cleanup(func() { f.check(f.SetRehearsed(context.Background(), true)) })
	w, pod := f.startDefaultWriter()
	f.expectRefusal(home, f.migrateArgs(statefulSet, peer), lab.StorageDriver, "rehearse")

	before, err := f.storageInventory(t.Context())
	f.check(err)
	f.spillway("migrate", "rehearse", "--storage-class", lab.ClassDisk, "--to", peer)
	f.eventually("the rehearsal leaves nothing", func(ctx context.Context) error {
		after, err := f.storageInventory(ctx)
		if left := slices.DeleteFunc(after, func(name string) bool { return slices.Contains(before, name) }); len(left) > 0 {
			return fmt.Errorf("it has left %v", left)
		}
		return err
	})
	class, err := f.Home.StorageV1().StorageClasses().Get(t.Context(), lab.ClassDisk, metav1.GetOptions{})
	f.check(err)
	if got := class.Annotations[v1alpha1.AnnotationRehearsed]; got != lab.StorageDriver {
		t.Errorf("the class has the rehearsed driver %q", got)
	}
	f.migrate(statefulSet, peer, "--dry-run")
	f.expectNeverStopped(w, pod)
}

// storageInventory names the transfers, and all disks and PersistentVolumes of both clusters.
func (f *fixture) storageInventory(ctx context.Context) (names []string, err error) {
	for _, cluster := range []string{home, peer} {
		disks, readErr := os.ReadDir(f.Lab.Cluster(cluster).VolumesDir())
		pvs, err := f.Kube(cluster).CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
		if err := errors.Join(readErr, err); err != nil {
			return nil, err
		}

		for _, disk := range disks {
			names = append(names, cluster+"/disk/"+disk.Name())
		}

		for _, pv := range pvs.Items {
			names = append(names, cluster+"/pv/"+pv.Name)
		}
	}

	transfers, err := f.Transfers.List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, err
	}

	for _, t := range transfers.Items {
		names = append(names, "volumetransfer/"+t.Name)
	}
	return names, nil
}
