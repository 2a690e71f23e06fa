//go:build linux

package volumes

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// timeout ends a test that is stuck. It is not a latency assertion.
	timeout = 3 * time.Minute
	// wantFileContent is what a reader pod reports for the file that a writer pod created.
	wantFileContent = "0:0 x"
)

// Where a pod runs.
const (
	home     = "home"
	peer     = "peer"
	anywhere = "anywhere"
)

const retainClass = `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: spillway-keep}
provisioner: spillway.dev/volumes
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Retain
`

var clusters = framework.SharedFixture[*framework.ClusterPair]{
	Start: func(ctx context.Context) (*framework.ClusterPair, error) {
		d, err := framework.Start(ctx, framework.Options{Storage: true, Progress: os.Stderr})
		if err != nil {
			return nil, err
		}
		if err := d.Lab.Cluster(framework.East).Apply(ctx, []byte(retainClass)); err != nil {
			return nil, errors.Join(err, d.Down(ctx))
		}
		return d, nil
	},
	Down: func(ctx context.Context, d *framework.ClusterPair) error { return d.Down(ctx) },
}

func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "6"); err != nil { // the tests mostly wait
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(clusters.Main(m))
}

// fixture is the namespace of one test.
type fixture struct {
	*testing.T
	*framework.ClusterPair
	namespace, remote string
	pods              typedcorev1.PodInterface
	pvcs, twins       typedcorev1.PersistentVolumeClaimInterface
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	framework.SkipUnlessRealNodes(t)
	t.Parallel()
	name := strings.ToLower(strings.NewReplacer("Test", "", "/", "-", "_", "-").Replace(t.Name()))
	f := &fixture{T: t, ClusterPair: clusters.Get(t), namespace: name}
	f.check(f.CreateNamespace(t.Context(), name))

	var err error
	f.remote, err = f.TenantNamespace(t.Context(), name)
	f.check(err)
	f.pods = f.Home.CoreV1().Pods(name)
	f.pvcs = f.Home.CoreV1().PersistentVolumeClaims(name)
	f.twins = f.Provider.CoreV1().PersistentVolumeClaims(f.remote)
	t.Cleanup(func() {
		if events, err := f.Home.CoreV1().Events(name).List(context.Background(), metav1.ListOptions{}); t.Failed() && err == nil {
			for _, e := range events.Items {
				t.Logf("%s %s: %s: %s", e.InvolvedObject.Kind, e.InvolvedObject.Name, e.Reason, e.Message)
			}
		}
	})
	return f
}

func (f *fixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// createPVC creates a PVC of 64Mi. metadata and spec are further fields in YAML flow style.
func (f *fixture) createPVC(name, metadata, spec string) {
	f.Helper()
	if !strings.Contains(spec, "accessModes") {
		spec += ", accessModes: [ReadWriteOnce]"
	}
	f.check(f.Lab.Cluster(framework.East).Apply(f.Context(), fmt.Appendf(nil, `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %s, namespace: %s, %s}
spec: {resources: {requests: {storage: 64Mi}}, %s}
`, name, f.namespace, metadata, spec)))
}

func (f *fixture) pvc(name string) *corev1.PersistentVolumeClaim {
	f.Helper()
	pvc, err := f.pvcs.Get(f.Context(), name, metav1.GetOptions{})
	f.check(err)
	return pvc
}

func (f *fixture) patchPVC(name, patch string) {
	f.Helper()
	_, err := f.pvcs.Patch(f.Context(), name, types.MergePatchType, []byte(patch), metav1.PatchOptions{})
	f.check(err)
}

func (f *fixture) patchPV(name, patch string) {
	f.Helper()
	_, err := f.Home.CoreV1().PersistentVolumes().Patch(f.Context(), name, types.MergePatchType, []byte(patch), metav1.PatchOptions{})
	f.check(err)
}

// newPod returns a pod that mounts a PVC at /data and runs the test app with args.
func (f *fixture) newPod(name, where, pvc string, args ...string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PodSpec{
		RestartPolicy: corev1.RestartPolicyNever, TerminationGracePeriodSeconds: new(int64(1)),
		NodeSelector: map[string]map[string]string{home: framework.NodeSelector(f.Node),
			peer: framework.NodeSelector(framework.VirtualNode)}[where],
		Tolerations: []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}},
		Containers: []corev1.Container{{
			Name: "app", Image: "spillway.dev/lab/app:v1", ImagePullPolicy: corev1.PullNever, Args: args,
			VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data"}},
		}},
		Volumes: []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: pvc},
		}}},
	}}
}

func (f *fixture) createPod(pod *corev1.Pod) *corev1.Pod {
	f.Helper()
	pod, err := f.pods.Create(f.Context(), pod, metav1.CreateOptions{})
	f.check(err)
	return pod
}

// finish waits until a pod has succeeded, deletes it, and returns its termination message.
func (f *fixture) finish(name string) (report string) {
	f.Helper()
	framework.Eventually(f, timeout, "pod "+name+" succeeds", func(ctx context.Context) error {
		pod, err := f.pods.Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if pod.Status.Phase != corev1.PodSucceeded {
			return fmt.Errorf("it is %s on %q: %+v", pod.Status.Phase, pod.Spec.NodeName, pod.Status.Conditions)
		}
		report = pod.Status.ContainerStatuses[0].State.Terminated.Message
		return nil
	})

	f.check(f.pods.Delete(f.Context(), name, metav1.DeleteOptions{}))
	return report
}

// write runs a pod that writes a file to a PVC.
func (f *fixture) write(where, pvc string) {
	f.Helper()
	f.createPod(f.newPod("writes-"+pvc, where, pvc, "see", "write:/data/orders"))
	if report := f.finish("writes-" + pvc); !strings.Contains(report, "written") {
		f.Fatalf("the writer pod reports %q", report)
	}
}

// startReader creates the pod reads-PVC, which reports the file created by write.
func (f *fixture) startReader(where, pvc string) (name string) {
	f.Helper()
	return f.createPod(f.newPod("reads-"+pvc, where, pvc, "see", "file:/data/orders")).Name
}

// read runs a pod, and fails the test unless the PVC has the file created by write.
func (f *fixture) read(where, pvc string) {
	f.Helper()
	if report := f.finish(f.startReader(where, pvc)); !strings.Contains(report, wantFileContent) {
		f.Fatalf("PVC %s does not have the data: %q", pvc, report)
	}
}

// awaitEvent waits for an Event at home about the named pod or PVC, with this reason and a message that contains text.
func (f *fixture) awaitEvent(name, reason, text string) {
	f.Helper()
	framework.Eventually(f, timeout, fmt.Sprintf("%s gets an Event %s with %q", name, reason, text), func(ctx context.Context) error {
		events, err := f.Home.CoreV1().Events(f.namespace).List(ctx,
			metav1.ListOptions{FieldSelector: "involvedObject.name=" + name + ",reason=" + reason})
		if err != nil {
			return err
		}

		for _, e := range events.Items {
			if strings.Contains(e.Message, text) {
				return nil
			}
		}
		return errors.New("no such Event")
	})
}

// awaitGone waits until get returns NotFound.
func awaitGone[T any](f *fixture, get func(context.Context, string, metav1.GetOptions) (T, error), name string) {
	f.Helper()
	framework.Eventually(f, timeout, name+" is gone", func(ctx context.Context) error {
		if _, err := get(ctx, name, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			return errors.Join(errors.New("it exists"), err)
		}
		return nil
	})
}

// expectNoTwin fails the test if the peer has a pod with the given name.
func (f *fixture) expectNoTwin(pod string) {
	f.Helper()
	if _, err := f.Provider.CoreV1().Pods(f.remote).Get(f.Context(), pod, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		f.Errorf("pod %s has a twin (%v)", pod, err)
	}
}
