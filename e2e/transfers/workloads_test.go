//go:build linux

package transfers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestStatefulSet moves two writers (three in the long form) and a scaled-down ordinal in steps, and then uses the
// StatefulSet as at home.
func TestStatefulSet(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	n := framework.ShortOrLong(2, 3)
	steps := framework.ShortOrLong("50,100", "33,66,100")
	set := testbed.StatefulSet("db", f.writerSpec(testbed.PodName), lab.ClassDisk, "320Mi") // XFS needs 300Mi
	set.Spec.Replicas = new(int32(n + 1))
	set.Spec.PodManagementPolicy = appsv1.ParallelPodManagement
	f.create(set)
	var writers []*writer
	var pvcs []string
	for i := range n + 2 {
		writers = append(writers, f.newWriter(fmt.Sprint("db-", i)))
		pvcs = append(pvcs, fmt.Sprint("data-db-", i))
	}
	expectServing := func(cluster string, replicas int) {
		t.Helper()
		for _, w := range writers[:replicas] {
			f.expectServing(cluster, w)
		}
	}
	expectServing(home, n+1)
	f.scale("db", n)
	f.awaitPodGone(writers[n].name)
	before := f.pvc(statefulPVC)
	retained := f.disks(home)

	f.migrate(statefulSet, peer, "--steps", steps, "--storage-class", lab.ClassDisk+"="+lab.ClassXFS)
	expectServing(peer, n)
	f.expectStoppedInReverse(pvcs[:n])
	if after := f.pvc(statefulPVC); after.UID != before.UID || *after.Spec.StorageClassName != lab.ClassDisk {
		t.Errorf("the PVC was %s, and is %s of class %s", before.UID, after.UID, *after.Spec.StorageClassName)
	}

	f.scale("db", n+2) // ordinal n has old records, and the last is new
	expectServing(peer, n+2)
	twins, err := f.Provider.CoreV1().PersistentVolumeClaims(f.NamespaceIn(peer, f.namespace)).List(t.Context(), metav1.ListOptions{})
	f.check(err)
	for _, twin := range twins.Items {
		if class := ptr.Deref(twin.Spec.StorageClassName, ""); class != lab.ClassXFS {
			t.Errorf("the twin PVC %s has the class %q", twin.Name, class)
		}
	}
	f.expectResize(statefulPVC, f.awaitPod(peer, "db-0"))
	f.expectDisks(home, retained)

	f.release()
	f.expectOnlyVolumes(0, n+2)
	f.scale("db", n)
	for _, pvc := range pvcs[n:] {
		f.check(f.Home.CoreV1().PersistentVolumeClaims(f.namespace).Delete(t.Context(), pvc, metav1.DeleteOptions{}))
	}
	f.expectOnlyVolumes(0, n)
	expectServing(peer, n)
	f.expectDeletionLeavesNothing()
}

func (f *fixture) awaitPodGone(name string) {
	f.Helper()
	f.eventually("pod "+name+" is gone", func(ctx context.Context) error {
		list, err := f.Home.CoreV1().Pods(f.namespace).List(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + name})
		if err == nil && len(list.Items) > 0 {
			err = errors.New("it exists")
		}
		return err
	})
}

// expectStoppedInReverse checks that the pod of each PVC was stopped after the transfer of the next PVC had committed.
func (f *fixture) expectStoppedInReverse(pvcs []string) {
	f.Helper()
	var previous time.Time
	for _, pvc := range slices.Backward(pvcs) {
		status := f.awaitTransfer("has moved "+pvc, func(t v1alpha1.VolumeTransfer) bool {
			return t.Spec.PVCs[0].Name == pvc && t.Status.StopTime != nil && t.Status.CommitTime != nil
		}).Status
		if status.StopTime.Time.Before(previous) {
			f.Errorf("the pod of %s was stopped at %s, before the commit at %s", pvc, status.StopTime, previous)
		}
		previous = status.CommitTime.Time
	}
}

// expectResize doubles a PVC of 320Mi, and waits until its status and its pod show that.
func (f *fixture) expectResize(name string, pod testbed.Pod) {
	f.Helper()
	pvcs := f.Home.CoreV1().PersistentVolumeClaims(f.namespace)
	_, err := pvcs.Patch(f.Context(), name, types.MergePatchType, []byte(`{"spec":{"resources":{"requests":{"storage":"640Mi"}}}}`),
		metav1.PatchOptions{})
	f.check(err)

	path := f.hostPath(pod, testbed.DataDir)
	f.eventually("PVC "+name+" grows", func(ctx context.Context) error {
		var stat syscall.Statfs_t
		pvc, err := pvcs.Get(ctx, name, metav1.GetOptions{})
		if err := errors.Join(err, syscall.Statfs(path, &stat)); err != nil {
			return err
		}
		if size := int64(stat.Blocks) * stat.Bsize; size <= 320*mebibyte || pvc.Status.Capacity.Storage().String() != "640Mi" {
			return fmt.Errorf("its file system has %d bytes, and its status is %+v", size, pvc.Status)
		}
		return nil
	})
}

// TestSwitchNamespace moves a Deployment under default-deny. Its pods follow the volume without the Migration.
func TestSwitchNamespace(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	_, err := f.Home.NetworkingV1().NetworkPolicies(f.namespace).Create(t.Context(), &networkingv1.NetworkPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: "default-deny"},
		Spec: networkingv1.NetworkPolicySpec{
			PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress, networkingv1.PolicyTypeEgress},
		},
	}, metav1.CreateOptions{})
	f.check(err)
	f.create(testbed.PVC("data", lab.ClassDisk, "64Mi"), testbed.Deployment("web", testbed.WithPVC(f.writerSpec("web"), "data")))
	w := f.newWriter("web")
	f.expectServing(home, w)

	f.spillway("switch", "namespace", f.namespace, "--to", peer, "--name", migration, "--soak", "1s", "--volumes")
	first := f.expectServing(peer, w)

	f.deleteMigration()
	f.check(f.Home.CoreV1().Pods(f.namespace).Delete(t.Context(), first.Name, metav1.DeleteOptions{}))
	f.awaitPodGone(first.Name)
	f.expectServing(peer, w)

	f.spillway("migrate", "release", "volumetransfer/"+f.transfers()[0].Name, "--timeout", timeout.String())
	f.expectOnlyVolumes(0, 1)
	f.expectNoTransfers()
	// Now only the volume keeps the namespace open.
	second := f.expectServing(peer, w)
	f.check(f.Home.CoreV1().Pods(f.namespace).Delete(t.Context(), second.Name, metav1.DeleteOptions{}))
	f.awaitPodGone(second.Name)
	f.expectServing(peer, w)
	f.expectDeletionLeavesNothing()
}

// TestRestricted moves a writer under the Pod Security Standard restricted, where the movers have its user. They must
// refuse a directory that this user cannot read, and not skip it.
func TestRestricted(t *testing.T) {
	t.Parallel()
	f := newFixture(t, map[string]string{"pod-security.kubernetes.io/enforce": "restricted"})
	f.create(testbed.StatefulSet("db", asNonRoot(f.writerSpec(testbed.PodName)), lab.ClassDisk, "64Mi"))
	w := f.newWriter("db-0")
	pod := f.expectServing(home, w)
	private := f.hostPath(pod, testbed.DataDir+"/of-another-user")
	f.check(errors.Join(os.Mkdir(private, 0o700), os.WriteFile(private+"/secret", nil, 0o600), os.Chown(private, 4242, 4242)))

	f.expectRefusal(home, f.migrateArgs(statefulSet, peer), "of-another-user")
	f.expectNeverStopped(w, pod)
	f.expectOnlyVolumes(1, 0)

	f.deleteMigration()
	f.check(os.RemoveAll(private))
	f.migrate(statefulSet, peer)
	f.expectServing(peer, w)
	f.control("rollback")
	f.expectServing(home, w)
	f.release()
	f.expectOnlyVolumes(1, 0)
}

// TestRescheduledPod checks that the sender runs on the node of the pod, and frees the disk when the pod goes to
// another.
func TestRescheduledPod(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	deployment := testbed.Deployment("web", testbed.WithPVC(f.writerSpec("web"), "data"))
	deployment.Spec.Strategy.Type = appsv1.RecreateDeploymentStrategyType
	f.create(testbed.PVC("data", lab.ClassDisk, "64Mi"), deployment)
	w := f.newWriter("web")
	first := f.expectServing(home, w)
	f.migrateUntilStop("deployment/web", peer)
	f.awaitSenderBeside(first)

	const avoid = `{"spec":{"template":{"spec":{"affinity":{"nodeAffinity":{"requiredDuringSchedulingIgnoredDuringExecution":
		{"nodeSelectorTerms":[{"matchExpressions":[{"key":"kubernetes.io/hostname","operator":"NotIn","values":[%q]}]}]}}}}}}}`
	_, err := f.Home.AppsV1().Deployments(f.namespace).Patch(t.Context(), "web", types.MergePatchType,
		fmt.Appendf(nil, avoid, first.Spec.NodeName), metav1.PatchOptions{})
	f.check(err)
	f.awaitPodGone(first.Name)
	f.awaitSenderBeside(f.expectServing(home, w))

	f.allowStop()
	f.awaitEnd(v1alpha1.MigrationCompleted)
	f.expectServing(peer, w)
	f.release()
	f.expectOnlyVolumes(0, 1)
}

func (f *fixture) awaitSenderBeside(pod testbed.Pod) {
	f.Helper()
	f.eventually("the sender runs on "+pod.Spec.NodeName, func(context.Context) error {
		var nodes []string
		for _, mover := range f.Movers(f.namespace) {
			nodes = append(nodes, mover.Spec.NodeName)
		}
		if len(nodes) != 2 || !slices.Contains(nodes, pod.Spec.NodeName) {
			return fmt.Errorf("movers run on %v", nodes)
		}
		return nil
	})
}

// TestLongCopy checks that copied bytes count as progress for stepTimeout, and that users can see them.
func TestLongCopy(t *testing.T) {
	t.Parallel()
	const (
		stepTimeout    = time.Minute
		bytesPerSecond = 256 << 10
		size           = bytesPerSecond * 75
	)
	f := newFixture(t, nil)
	w, pod := f.startDefaultWriter()
	f.addFile(w, pod, "large", size)
	f.migrate(statefulSet, peer, "--step-timeout", stepTimeout.String(), "--bandwidth-limit", fmt.Sprint(bytesPerSecond),
		"--no-wait")

	f.eventually("the Migration shows the progress", func(ctx context.Context) error {
		m, err := f.Migrations(f.namespace).Get(ctx, migration, metav1.GetOptions{})
		if err != nil || len(m.Status.Transfers) == 0 {
			return errors.Join(errors.New("it has no transfer"), err)
		}
		p := ptr.Deref(m.Status.Transfers[0].Progress, v1alpha1.TransferProgress{})
		if p.TotalBytes < size || p.CopiedBytes == 0 || p.CopiedBytes >= p.TotalBytes || p.BytesPerSecond == 0 || p.RemainingSeconds == 0 {
			return fmt.Errorf("it is %+v", p)
		}
		return nil
	})
	if out := f.control("status"); !strings.Contains(out, statefulPVC) || !strings.Contains(out, "/s") {
		t.Errorf("the status lacks the PVC or the rate:\n%s", out)
	}
	f.awaitEnd(v1alpha1.MigrationCompleted)
	transfer := f.transfers()[0]
	if took := transfer.Status.StopTime.Sub(transfer.CreationTimestamp.Time); took <= stepTimeout {
		t.Errorf("the copy took only %s: the bandwidth limit did not apply", took)
	}
	f.expectServing(peer, w)
	f.release()
	f.expectOnlyVolumes(0, 1)
}

// TestLossyRollback checks that each flag loses what it names, and nothing else. The short form leaves
// --discard-writes to TestRollback_DeadPeer.
func TestLossyRollback(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		flag     string
		discards bool
	}{
		"overwrite": {"--overwrite-retained-disks", false},
		"discard":   {"--discard-writes", true},
	} {
		if row.discards && !framework.IsLong() {
			continue
		}

		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, nil)
			w, _ := f.startDefaultWriter()
			retained := f.disks(home)
			f.migrate(statefulSet, peer)
			f.expectServing(peer, w)
			if row.discards {
				w.stopLoad() // the record numbers will start again
			}

			f.control("rollback", row.flag)
			if row.discards {
				file, err := f.ReadFile(f.awaitPod(home, w.name), testbed.RecordsFile)
				f.check(err)
				if n := w.ledger.CountIn(file, peer); n > 0 {
					t.Errorf("%d records of the peer were copied", n)
				}
				w.ledger.Discard(peer)
				f.startLoad(w)
			}

			f.expectServing(home, w)
			f.expectDisks(home, retained)
			if disks := f.disks(peer); len(disks) != 1 {
				t.Errorf("before the release, the peer has the disks %v", disks)
			}

			f.release()
			f.expectOnlyVolumes(1, 0)
			f.expectDisks(home, retained)
			f.expectServing(home, w)
		})
	}
}
