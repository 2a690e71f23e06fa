//go:build linux

package install

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/internal/network/proxydial/proxytest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// homeName is the consumer and awayName the provider. Both are also kubeconfig context names.
	homeName = "home"
	awayName = "away"
	// virtualNode is the node that represents away at home.
	virtualNode = "spillway-" + awayName
	// nodesPerCluster counts real nodes.
	nodesPerCluster = 2

	// waitTimeout bounds every wait. It allows for saturated CPUs.
	waitTimeout = 2 * time.Minute

	appImage = "spillway.dev/lab/app:v1" // preloaded on every real node
)

var shared = framework.SharedFixture[*testEnv]{
	Start: startEnv, Down: func(ctx context.Context, env *testEnv) error { return env.down(ctx) },
}

func TestMain(m *testing.M) {
	if address := os.Getenv(proxyEnvVar); address != "" {
		fmt.Fprintln(os.Stderr, http.ListenAndServe(address, proxytest.Handler(func(r *http.Request) string { return r.Host })))
		os.Exit(1)
	}
	os.Exit(shared.Main(m))
}

// testEnv is two clusters of real nodes that have the image built from this checkout, and the CLI.
type testEnv struct {
	lab        *lab.Lab
	bin        string // directory with spillway and spillwayd
	workDir    string // temporary directory for images and release archives
	releaseDir string // directory with the CLI, unpacked from a release archive
	chart      string // path of the release's chart archive
	kubectl    string // path of the binary
	version    string // of the chart and of the image
	home, away *testCluster

	baseline map[string]footprints // the state before the first installation, by cluster

	peered     bool        // whether both clusters have Spillway and are peered; see ensurePeered
	firstSetup *setupTimes // timings of the first ensurePeered
}

// testCluster is a cluster with an administrator's clients.
type testCluster struct {
	*framework.ClusterClients
}

// sharedEnv returns the shared lab in the state that the previous test left it in. Initially nothing is installed.
// Tests that need a peering call ensurePeered.
func sharedEnv(t testing.TB) *testEnv {
	t.Helper()
	framework.SkipUnlessRealNodes(t)
	env := shared.Get(t)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(env.diagnostics())
		}
	})
	return env
}

func startEnv(ctx context.Context) (env *testEnv, err error) {
	env = &testEnv{}
	defer func() {
		if err != nil {
			err = errors.Join(err, env.down(ctx))
			env = nil
		}
	}()

	chart, err := charts.Load()
	if err != nil {
		return env, err
	}

	env.version = chart.AppVersion()
	if env.workDir, err = os.MkdirTemp("", "spillway-install-"); err != nil {
		return env, err
	}
	if env.bin, err = lab.BuildSpillway(ctx, os.Stderr); err != nil {
		return env, err
	}
	if err := env.buildRelease(ctx); err != nil {
		return env, err
	}
	if env.kubectl, err = lab.Binary(ctx, "kubectl", os.Stderr); err != nil {
		return env, err
	}

	env.lab, err = lab.Up(ctx, lab.Options{InCluster: true, Audit: true, Progress: os.Stderr, Clusters: []lab.ClusterOptions{
		{Name: homeName, Real: nodesPerCluster}, {Name: awayName, Real: nodesPerCluster},
	}})
	if err != nil {
		return env, err
	}
	if env.home, err = newTestCluster(ctx, env.lab.Cluster(homeName)); err != nil {
		return env, err
	}
	if env.away, err = newTestCluster(ctx, env.lab.Cluster(awayName)); err != nil {
		return env, err
	}

	if err := env.loadImage(ctx, env.version, filepath.Join(env.bin, "spillwayd")); err != nil {
		return env, err
	}

	env.baseline, err = env.snapshotAll(ctx)
	return env, err
}

func newTestCluster(ctx context.Context, c *lab.Cluster) (*testCluster, error) {
	s, err := framework.NewClusterClients(ctx, c, "install-test")
	return &testCluster{s}, err
}

func (env *testEnv) clusters() []*testCluster { return []*testCluster{env.home, env.away} }

// loadImage packs a spillwayd binary as the image of a version, and imports it on all nodes of both clusters.
func (env *testEnv) loadImage(ctx context.Context, version, binary string) error {
	archive, err := lab.PackSpillwayd(ctx, binary, version, filepath.Join(env.workDir, "images"))
	if err != nil {
		return err
	}
	return env.lab.ImportImage(ctx, archive)
}

func (env *testEnv) down(ctx context.Context) error {
	var err error
	if env.lab != nil {
		err = env.lab.Down(ctx)
	}
	return errors.Join(err, os.RemoveAll(env.workDir))
}

// run runs the CLI and returns its combined output.
func (env *testEnv) run(ctx context.Context, args ...string) (string, error) {
	return env.command(ctx, env.cli(), args...)
}

// cli returns the path of the checkout's CLI.
func (env *testEnv) cli() string { return filepath.Join(env.releaseDir, "spillway") }

func (env *testEnv) command(ctx context.Context, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+env.lab.Kubeconfig())
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s", filepath.Base(program), strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// spillway runs the CLI and fails the test on error.
func (env *testEnv) spillway(t testing.TB, args ...string) string {
	t.Helper()
	out, err := env.run(t.Context(), args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// mustKubectl runs kubectl and fails the test on error.
func (env *testEnv) mustKubectl(t *testing.T, args ...string) string {
	t.Helper()
	out, err := env.command(t.Context(), env.kubectl, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// diagnostics returns the status and the last log lines of Spillway's pods.
func (env *testEnv) diagnostics() string {
	const maxPods = 20 // per namespace: a cluster may have hundreds of agents
	var b bytes.Buffer
	for _, s := range env.clusters() {
		for _, namespace := range []string{lab.SpillwayNamespace, lab.AgentNamespace} {
			pods, err := s.Kube.CoreV1().Pods(namespace).List(context.Background(), metav1.ListOptions{})
			if err != nil {
				fmt.Fprintln(&b, err)
				continue
			}

			for _, p := range pods.Items[:min(len(pods.Items), maxPods)] {
				lines := int64(100)
				ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second) // simulated nodes never answer
				logs, _ := s.Kube.CoreV1().Pods(namespace).GetLogs(p.Name, &corev1.PodLogOptions{TailLines: &lines}).DoRaw(ctx)
				cancel()
				fmt.Fprintf(&b, "%s: %s/%s on %s: %s %+v\n%s\n", s.Name(), namespace, p.Name, p.Spec.NodeName,
					p.Status.Phase, p.Status.ContainerStatuses, logs)
			}
		}
	}

	return b.String()
}

// testNamespace creates a namespace at home that is named after the test and deleted when it ends.
func (env *testEnv) testNamespace(t *testing.T, labels map[string]string) string {
	t.Helper()
	name := strings.ToLower(strings.NewReplacer("/", "-", "_", "-").Replace(t.Name()))
	t.Cleanup(func() { env.deleteNamespace(name) })
	env.createNamespace(t, name, labels)
	return name
}

// createNamespace creates a namespace at home, and waits until it accepts pods.
func (env *testEnv) createNamespace(t testing.TB, name string, labels map[string]string) {
	t.Helper()
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}}
	if _, err := env.home.Kube.CoreV1().Namespaces().Create(t.Context(), ns, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, waitTimeout, "the ServiceAccount of namespace "+name, func(ctx context.Context) error {
		_, err := env.home.Kube.CoreV1().ServiceAccounts(name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
}

// deleteNamespace deletes a namespace at home and waits until it is gone. Finalizing it needs Spillway, which the next
// test may uninstall.
func (env *testEnv) deleteNamespace(name string) {
	ctx := context.Background()
	_ = env.home.Kube.CoreV1().Namespaces().Delete(ctx, name, metav1.DeleteOptions{})
	_ = framework.PollUntil(ctx, waitTimeout, func(ctx context.Context) error {
		if _, err := env.home.Kube.CoreV1().Namespaces().Get(ctx, name, metav1.GetOptions{}); err == nil {
			return fmt.Errorf("namespace %s still exists", name)
		}
		return nil
	})
}

// offloadLabels returns the labels that enable offloading for a namespace.
func offloadLabels() map[string]string {
	return map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}
}

// appPod returns a pod that serves HTTP on port 8080. Its app label is its name.
func appPod(name string, nodeSelector map[string]string) *corev1.Pod {
	grace := int64(1)
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": name}},
		Spec: corev1.PodSpec{
			TerminationGracePeriodSeconds: &grace, NodeSelector: nodeSelector,
			Containers: []corev1.Container{{
				Name: "app", Image: appImage, ImagePullPolicy: corev1.PullNever, Args: []string{"serve"}, ReadinessProbe: readinessProbe(),
			}},
		},
	}
}

// offloadedPod returns an appPod that is scheduled to the virtual node.
func offloadedPod(name string) *corev1.Pod {
	pod := appPod(name, framework.NodeSelector(virtualNode))
	pod.Spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}
	return pod
}
