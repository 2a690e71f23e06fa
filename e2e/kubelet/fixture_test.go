//go:build linux

package kubelet

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// waitTimeout ends a wait or a stream that is stuck. It is not a latency assertion.
const waitTimeout = 2 * time.Minute

var namespace = framework.Namespace("streams") // of all test pods, at home

// fixture is two peered clusters, with pods of east that run in west.
type fixture struct {
	*framework.ClusterPair
	home, provider endpoint
}

// endpoint is an API server through which the test pods can be reached: home's or the provider's.
type endpoint struct {
	name      string
	config    *rest.Config
	kube      kubernetes.Interface
	namespace string
	context   string // in the kubeconfig
}

func (f *fixture) endpoints() []endpoint { return []endpoint{f.home, f.provider} }

// TestKubelet runs the independent subtests in parallel, and the disruptive ones last.
func TestKubelet(t *testing.T) {
	framework.SkipUnlessPair(t)
	f := newFixture(t)
	scaled := make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	if framework.InLab() {
		go func() { scaled <- f.autoscale(ctx) }() // mostly waits for metrics
	}
	t.Run("AtOnce", func(t *testing.T) {
		for name, run := range map[string]func(*testing.T){
			"Logs": f.testLogs, "Exec": f.testExec, "Attach": f.testAttach, "PortForward": f.testPortForward,
			"Debug": f.testDebug, "Rights": labOnly(f.testAuthorization), "Top": labOnly(f.testTop), "Clients": labOnly(f.testClientExit),
			"Copy": f.testCopy, "LogStore": labOnly(f.testLogStore),
			"Prometheus": labOnly(f.testPrometheus),
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				run(t)
			})
		}
	})

	t.Run("ManyStreams", func(t *testing.T) { // each number must exceed leakTolerance
		framework.SkipUnlessLab(t)
		f.manyStreams(t, framework.ShortOrLong(40, numFollows), framework.ShortOrLong(20, numExecs))
	})
	t.Run("Autoscaler", func(t *testing.T) {
		framework.SkipUnlessLab(t)
		if err := <-scaled; err != nil {
			t.Error(err)
		}
	})

	t.Run("KilledDuringStreams", labOnly(f.testKilled))
	t.Run("Unreachable", labOnly(f.testUnreachable))
}

// labOnly skips a subtest on a user's clusters.
func labOnly(run func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) {
		framework.SkipUnlessLab(t)
		run(t)
	}
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	f := &fixture{}
	var err error
	if f.ClusterPair, err = framework.Start(t.Context(), framework.Options{Metrics: true, Debug: true, Progress: os.Stderr}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.Down(context.Background()); err != nil {
			t.Error(err)
		}
	})

	if err := f.createPods(t.Context()); err != nil {
		t.Fatal(err)
	}
	return f
}

// createPods creates the test pods and waits until they are running.
func (f *fixture) createPods(ctx context.Context) error {
	if err := f.CreateNamespace(ctx, namespace); err != nil {
		return err
	}

	pods := f.Home.CoreV1().Pods(namespace)
	for _, p := range []*corev1.Pod{loggingPod(), toolPod(), serverPod(), restartingPod()} {
		if _, err := pods.Create(ctx, p, metav1.CreateOptions{}); err != nil {
			return err
		}
	}

	remote, err := f.TenantNamespace(ctx, namespace)
	if err != nil {
		return err
	}

	east := f.Config(framework.East)
	west := f.Config(framework.West)
	f.home = endpoint{"home", east, kubernetes.NewForConfigOrDie(east), namespace, framework.KubeContext(framework.East)}
	f.provider = endpoint{"provider", west, kubernetes.NewForConfigOrDie(west), remote, framework.KubeContext(framework.West)}

	for _, p := range []*corev1.Pod{loggingPod(), toolPod(), serverPod(), restartingPod()} {
		if err := f.waitForRunning(ctx, p.Name); err != nil {
			return err
		}
	}

	return framework.PollUntil(ctx, waitTimeout, func(ctx context.Context) error { // wait for the first restart
		p, err := pods.Get(ctx, restartingPod().Name, metav1.GetOptions{})
		if err == nil && (len(p.Status.ContainerStatuses) == 0 || p.Status.ContainerStatuses[0].RestartCount == 0) {
			err = fmt.Errorf("pod %s has not restarted", p.Name)
		}
		return err
	})
}

// waitForRunning waits until a pod at home is Running.
func (f *fixture) waitForRunning(ctx context.Context, name string) error {
	return framework.PollUntil(ctx, waitTimeout, func(ctx context.Context) error {
		p, err := f.Home.CoreV1().Pods(namespace).Get(ctx, name, metav1.GetOptions{})
		if err == nil && p.Status.Phase != corev1.PodRunning {
			err = fmt.Errorf("pod %s is %s: %+v", name, p.Status.Phase, p.Status)
		}
		return err
	})
}

// container returns a container that runs the lab's test app.
func container(name string, args ...string) corev1.Container {
	return corev1.Container{Name: name, Image: framework.AppImage(), ImagePullPolicy: framework.PullPolicy(), Args: args}
}

func pod(name string, containers ...corev1.Container) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: podSpec(containers...)}
}

func podSpec(containers ...corev1.Container) corev1.PodSpec {
	grace := int64(1)
	return corev1.PodSpec{
		Containers: containers, TerminationGracePeriodSeconds: &grace,
		NodeSelector: framework.NodeSelector(framework.VirtualNode),
		Tolerations:  framework.PeerTolerations(),
	}
}

// loggingPod has logs from an init container, a terminated container and a running container.
func loggingPod() *corev1.Pod {
	p := pod("talker", container("lines", "fill", "2000"), container("ticks", "log", "100000", "50ms"))
	p.Spec.InitContainers = []corev1.Container{container("first", "log", "3")}
	p.Spec.RestartPolicy = corev1.RestartPolicyNever
	return p
}

// toolPod is the target of exec and attach.
func toolPod() *corev1.Pod {
	reader := container("reader", "copy")
	terminal := container("terminal", "tty")
	reader.Stdin = true
	terminal.Stdin = true
	terminal.TTY = true
	return pod("tool", container("main", "sleep"), reader, terminal)
}

// serverPod is the target of port-forward.
func serverPod() *corev1.Pod {
	return pod("network", container("echo", "echo", ":7"), container("web", "serve", ":8080"))
}

// restartingPod fails once and then keeps running.
func restartingPod() *corev1.Pod {
	c := container("main", "see", "to:-", "env:WHO", "first:/data/x:3", "stay")
	c.Env = []corev1.EnvVar{{Name: "WHO", Value: "again"}}
	c.VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
	c.Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("10m")}
	p := pod("again", c)
	p.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}}
	return p
}

// consumer returns home's spillwayd process.
func (f *fixture) consumer() *lab.Proc { return f.Lab.Cluster(framework.East).Component(lab.Spillwayd) }
