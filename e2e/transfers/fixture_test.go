//go:build linux

package transfers

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/records"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	home = testbed.Home
	peer = testbed.Peer

	// These end a test that is stuck. They are not latency assertions.
	timeout          = 4 * time.Minute
	migrationTimeout = 10 * time.Minute

	// linger is how long a writer acknowledges records after its eviction.
	linger = 2 * time.Second
	// migration is the name of a test's Migration.
	migration = "move"
	mebibyte  = 1 << 20
)

var clusters = framework.SharedFixture[*testbed.Testbed]{
	Start: func(ctx context.Context) (*testbed.Testbed, error) { return testbed.Start(ctx, 2, os.Stderr) },
	Down:  func(ctx context.Context, b *testbed.Testbed) error { return b.Down(ctx) },
}

func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "8"); err != nil { // the tests mostly wait
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(clusters.Main(m))
}

// fixture is the namespace of one test.
type fixture struct {
	*testing.T
	*testbed.Testbed
	namespace string
}

// newFixture creates a namespace, which only a Migration opens for offloading. A test that fails leaves it behind.
func newFixture(t *testing.T, labels map[string]string) *fixture {
	t.Helper()
	skipUnlessStorage(t)
	return newFixtureOn(t, clusters.Get(t), labels)
}

func skipUnlessStorage(t *testing.T) {
	t.Helper()
	framework.SkipUnlessRealNodes(t)
	if missing := testbed.MissingPrerequisites(); len(missing) > 0 {
		t.Skip(strings.Join(missing, "; "))
	}
}

func newFixtureOn(t *testing.T, b *testbed.Testbed, labels map[string]string) *fixture {
	t.Helper()
	name := strings.ToLower(strings.NewReplacer("Test", "", "/", "-", "_", "-").Replace(t.Name()))
	f := &fixture{T: t, Testbed: b, namespace: fmt.Sprintf("%.36s-%s", name, rand.String(4))}
	t.Log("namespace", f.namespace)
	f.check(f.CreatePlainNamespace(t.Context(), f.namespace, labels))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(f.diagnostics())
			return
		}
		_ = f.Home.CoreV1().Namespaces().Delete(context.Background(), f.namespace, metav1.DeleteOptions{}) // may be gone
	})
	return f
}

func (f *fixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) eventually(description string, condition func(context.Context) error) {
	f.Helper()
	framework.Eventually(f, timeout, description, condition)
}

// create creates objects in the namespace.
func (f *fixture) create(objects ...any) {
	f.Helper()
	ctx := f.Context()
	options := metav1.CreateOptions{}
	for _, object := range objects {
		var err error
		switch o := object.(type) {
		case *corev1.PersistentVolumeClaim:
			_, err = f.Home.CoreV1().PersistentVolumeClaims(f.namespace).Create(ctx, o, options)
		case *corev1.Pod:
			_, err = f.Home.CoreV1().Pods(f.namespace).Create(ctx, o, options)
		case *corev1.Service:
			_, err = f.Home.CoreV1().Services(f.namespace).Create(ctx, o, options)
		case *appsv1.Deployment:
			_, err = f.Home.AppsV1().Deployments(f.namespace).Create(ctx, o, options)
		case *appsv1.StatefulSet:
			_, err = f.Home.AppsV1().StatefulSets(f.namespace).Create(ctx, o, options)
		default:
			err = fmt.Errorf("cannot create a %T", o)
		}
		f.check(err)
	}
}

func (f *fixture) pvc(name string) *corev1.PersistentVolumeClaim {
	f.Helper()
	pvc, err := f.Home.CoreV1().PersistentVolumeClaims(f.namespace).Get(f.Context(), name, metav1.GetOptions{})
	f.check(err)
	return pvc
}

func (f *fixture) scale(statefulSet string, replicas int) {
	f.Helper()
	patch := fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas)
	_, err := f.Home.AppsV1().StatefulSets(f.namespace).Patch(f.Context(), statefulSet, types.MergePatchType,
		patch, metav1.PatchOptions{})
	f.check(err)
}

// awaitPod waits until the named pod, or that of the named Deployment, is Ready in a cluster and runs nowhere else.
func (f *fixture) awaitPod(cluster, name string) (pod testbed.Pod) {
	f.Helper()
	f.eventually(name+" is Ready in "+cluster, func(context.Context) (err error) {
		pod, err = f.ReadyPod(cluster, f.namespace, name)
		return err
	})
	return pod
}

func (f *fixture) hostPath(pod testbed.Pod, path string) string {
	f.Helper()
	path, err := f.HostPath(pod, path)
	f.check(err)
	return path
}

// spillway runs the CLI against home. It must succeed.
func (f *fixture) spillway(args ...string) string {
	f.Helper()
	out, err := f.RunCLI(f.Context(), migrationTimeout, home, args...)
	f.check(err)
	f.Logf("spillway %s\n%s", strings.Join(args, " "), out)
	return out
}

// expectRefusal runs the CLI against a cluster. It must exit with 1, and print all of want.
func (f *fixture) expectRefusal(cluster string, args []string, want ...string) string {
	f.Helper()
	out, err := f.RunCLI(f.Context(), migrationTimeout, cluster, args...)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
		f.Fatalf("spillway %s was not refused in %s (%v):\n%s", strings.Join(args, " "), cluster, err, out)
	}
	f.Logf("spillway %s\n%s", strings.Join(args, " "), out)
	f.expectText(out, want...)
	return out
}

func (f *fixture) expectText(text string, want ...string) {
	f.Helper()
	for _, part := range want {
		if !strings.Contains(text, part) {
			f.Errorf("there is no %q in:\n%s", part, text)
		}
	}
}

// migrateArgs returns the command that moves a workload with its volumes to a cluster.
func (f *fixture) migrateArgs(workload, cluster string, flags ...string) []string {
	to := map[string]string{home: "home", peer: peer}[cluster]
	return append([]string{"migrate", workload, "-n", f.namespace, "--to", to, "--name", migration, "--soak", "1s", "--volumes"},
		flags...)
}

func (f *fixture) migrate(workload, cluster string, flags ...string) string {
	f.Helper()
	return f.spillway(f.migrateArgs(workload, cluster, flags...)...)
}

// control runs a subcommand of migrate for the Migration.
func (f *fixture) control(verb string, flags ...string) string {
	f.Helper()
	return f.spillway(append([]string{"migrate", verb, migration, "-n", f.namespace}, flags...)...)
}

func (f *fixture) release() {
	f.Helper()
	f.control("release", "--timeout", timeout.String())
}

// migrateUntilStop starts a Migration whose transfer has copied all data, but cannot stop the pod until allowStop.
func (f *fixture) migrateUntilStop(workload, cluster string, flags ...string) {
	f.Helper()
	f.migrate(workload, cluster, slices.Concat(flags, []string{"--max-downtime", "1us", "--no-wait"})...)
	f.awaitTransfer("waits for a longer maxDowntime", func(t v1alpha1.VolumeTransfer) bool {
		return t.Status.Phase == v1alpha1.TransferCopying && t.Status.Reason == v1alpha1.ReasonTransferDowntimeTooLong
	})
}

func (f *fixture) allowStop() {
	f.Helper()
	f.control("resume", "--max-downtime", "5m", "--no-wait")
}

func (f *fixture) transfers() []v1alpha1.VolumeTransfer {
	f.Helper()
	transfers, err := f.TransfersOf(f.Context(), f.namespace)
	f.check(err)
	return transfers
}

// awaitTransfer waits for a transfer that matches.
func (f *fixture) awaitTransfer(description string, matches func(v1alpha1.VolumeTransfer) bool) (found v1alpha1.VolumeTransfer) {
	f.Helper()
	f.eventually("a transfer "+description, func(ctx context.Context) error {
		transfers, err := f.TransfersOf(ctx, f.namespace)
		if i := slices.IndexFunc(transfers, matches); i >= 0 {
			found = transfers[i]
			return nil
		}
		for _, t := range transfers {
			err = errors.Join(err, fmt.Errorf("%s is %s: %s", t.Name, t.Status.Phase, t.Status.Message))
		}
		return errors.Join(errors.New("there is none"), err)
	})
	return found
}

// awaitEnd waits until the Migration has ended, which must be in one of these phases.
func (f *fixture) awaitEnd(want ...v1alpha1.MigrationPhase) (status v1alpha1.MigrationStatus) {
	f.Helper()
	framework.Eventually(f, migrationTimeout, "the Migration ends", func(ctx context.Context) error {
		m, err := f.Migrations(f.namespace).Get(ctx, migration, metav1.GetOptions{})
		if err != nil {
			return err
		}

		status = m.Status
		switch status.Phase {
		case v1alpha1.MigrationCompleted, v1alpha1.MigrationRolledBack, v1alpha1.MigrationRefused:
			return nil
		}
		return fmt.Errorf("it is %s: %s", status.Phase, status.Message)
	})

	if !slices.Contains(want, status.Phase) {
		f.Fatalf("the Migration is %s, want %v: %s", status.Phase, want, status.Message)
	}
	return status
}

func (f *fixture) deleteMigration() {
	f.Helper()
	f.check(f.Migrations(f.namespace).Delete(f.Context(), migration, metav1.DeleteOptions{}))
	f.eventually("the Migration is gone", func(ctx context.Context) error {
		list, err := f.Migrations(f.namespace).List(ctx, metav1.ListOptions{})
		if err == nil && len(list.Items) > 0 {
			err = fmt.Errorf("it has the finalizers %v", list.Items[0].Finalizers)
		}
		return err
	})
}

// writer is a pod of a StatefulSet, or a Deployment, whose pods append records to a volume.
type writer struct {
	name     string
	ledger   records.Ledger
	stopLoad func()
	// files holds the SHA-256 of each other file that the test has written to the volume.
	files map[string][sha256.Size]byte
}

func (f *fixture) writerSpec(name string) corev1.PodSpec {
	spec := testbed.WriterSpec(f.namespace, name, linger)
	spec.TerminationGracePeriodSeconds = new(int64(10))
	return spec
}

// newWriter starts the load of a writer, which lasts until the test ends.
func (f *fixture) newWriter(name string) *writer {
	w := &writer{name: name, files: map[string][sha256.Size]byte{}}
	f.startLoad(w)
	return w
}

func (f *fixture) startLoad(w *writer) {
	w.stopLoad = f.StartLoad(f.Context(), &w.ledger, f.namespace, w.name)
	f.Cleanup(w.stopLoad)
}

// The workload and the PVC of startWriter.
const (
	statefulSet = "statefulset/db"
	statefulPVC = "data-db-0"
)

// startWriter creates a StatefulSet with one writer, and waits until that acknowledges records.
func (f *fixture) startWriter(class, size string) (*writer, testbed.Pod) {
	f.Helper()
	f.create(testbed.StatefulSet("db", f.writerSpec(testbed.PodName), class, size))
	w := f.newWriter("db-0")
	return w, f.expectServing(home, w)
}

// startDefaultWriter is startWriter with a small disk.
func (f *fixture) startDefaultWriter() (*writer, testbed.Pod) {
	f.Helper()
	return f.startWriter(lab.ClassDisk, "64Mi")
}

// addFile writes a file into a writer's volume, which expectServing checks from then on.
func (f *fixture) addFile(w *writer, pod testbed.Pod, name string, size int64) {
	f.Helper()
	path := testbed.DataDir + "/" + name
	f.check(testbed.WriteRandom(f.hostPath(pod, path), size))
	content, err := f.ReadFile(pod, path)
	f.check(err)
	w.files[path] = sha256.Sum256(content)
}

// expectServing waits until a writer acknowledges new records in a cluster, and checks that its volume has all data.
func (f *fixture) expectServing(cluster string, w *writer) (pod testbed.Pod) {
	f.Helper()
	since := time.Now()
	f.eventually(w.name+" acknowledges records in "+cluster, func(context.Context) (err error) {
		if pod, err = f.ReadyPod(cluster, f.namespace, w.name); err != nil {
			return err
		}
		if _, err := f.ReadFile(pod, testbed.RecordsFile); err != nil {
			return err // after a node's restart, the pod's status is out of date
		}
		return testbed.CheckAcknowledged(&w.ledger, cluster, since)
	})

	if err := w.ledger.Verify(func() ([]byte, error) { return f.ReadFile(pod, testbed.RecordsFile) }); err != nil {
		f.Fatalf("DATA LOSS in %s: %v", w.name, err)
	}

	for path, want := range w.files {
		if content, err := f.ReadFile(pod, path); err != nil || sha256.Sum256(content) != want {
			f.Fatalf("DATA LOSS in %s: %s differs (%v)", w.name, path, err)
		}
	}
	return pod
}

// expectNeverStopped checks that a writer still serves from the same container.
func (f *fixture) expectNeverStopped(w *writer, before testbed.Pod) {
	f.Helper()
	now := f.expectServing(before.Cluster, w)
	if now.Status.ContainerStatuses[0].ContainerID != before.Status.ContainerStatuses[0].ContainerID {
		f.Errorf("%s was stopped: its pod was %s, and is %s", w.name, before.UID, now.UID)
	}
}

// asNonRoot makes a pod comply with the Pod Security Standard restricted.
func asNonRoot(spec corev1.PodSpec) corev1.PodSpec {
	const user = 65532
	spec.SecurityContext = &corev1.PodSecurityContext{
		RunAsNonRoot: new(true), RunAsUser: new(int64(user)), RunAsGroup: new(int64(user)), FSGroup: new(int64(user)),
		SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
	}
	spec.Containers[0].SecurityContext = &corev1.SecurityContext{
		AllowPrivilegeEscalation: new(false), Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
	}
	return spec
}
