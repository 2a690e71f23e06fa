//go:build linux

package install

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/version"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// TestUpgrade upgrades one cluster after the other and then rolls both back, while a pod at home sends 200 requests per
// second to a Service whose pods are offloaded. No request may fail, no offloaded pod may restart, and each step must
// replace all of Spillway's pods. The short form sends 120 requests per second and changes only home.
//
// Both versions are built from this checkout. The test shows that a rollout is not disruptive and that clusters with
// different version numbers interoperate. It cannot catch incompatibilities between releases.
func TestUpgrade(t *testing.T) {
	env := sharedEnv(t)
	env.ensurePeered(t)
	next := env.buildNextRelease(t)
	ns := env.testNamespace(t, offloadLabels())
	url := env.createOffloadedService(t, ns, 3)
	twins := env.podIdentities(t, ns)
	client := env.startLoad(t, ns, url)
	for _, step := range []struct {
		cluster *testCluster
		to      string
		args    []string
	}{
		{env.home, next.version, []string{"upgrade", "--chart", next.chart}},
		{env.away, next.version, []string{"upgrade", "--chart", next.chart}},
		{env.away, env.version, []string{"rollback"}},
		{env.home, env.version, []string{"rollback"}},
	} {
		if step.cluster == env.away && !framework.IsLong() {
			continue
		}
		what := fmt.Sprintf("%s of %s to %s", step.args[0], step.cluster.Name(), step.to)
		old, began := step.cluster.spillwayPods(t), time.Now()
		out, err := env.command(t.Context(), next.cli, append(step.args, "--context", step.cluster.Name())...)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s:\n%s", what, out)
		step.cluster.awaitRollout(t, step.to, old)
		env.tunnelIsUp(t)
		client.expectNoFailures(t, what, began)
		if now := env.podIdentities(t, ns); !maps.Equal(now, twins) {
			t.Errorf("%s: the offloaded pods were %v and are %v", what, twins, now)
		}
	}
}

// release is a version of Spillway that can be installed.
type release struct {
	version string
	cli     string // path of the binary
	chart   string // directory
}

// buildNextRelease builds the binaries and the chart of this checkout under the next minor version, and imports the
// image on all nodes.
func (env *testEnv) buildNextRelease(t *testing.T) release {
	t.Helper()
	now, err := version.ParseSemantic(env.version)
	if err != nil {
		t.Fatal(err)
	}
	next := now.WithMinor(now.Minor() + 1).WithPatch(0).String()
	dir, err := lab.BuildSpillwayVersion(t.Context(), next)
	if err != nil {
		t.Fatal(err)
	}
	if err := env.lab.LoadSpillwayd(t.Context(), filepath.Join(dir, "spillwayd"), next); err != nil {
		t.Fatal(err)
	}
	chart := filepath.Join(t.TempDir(), "chart")
	if err := os.CopyFS(chart, charts.Spillway()); err != nil {
		t.Fatal(err)
	}
	text, err := fs.ReadFile(charts.Spillway(), "Chart.yaml")
	if err != nil {
		t.Fatal(err)
	}
	text = regexp.MustCompile(`(?m)^(version|appVersion):.*$`).ReplaceAll(text, []byte("$1: "+next))
	if err := os.WriteFile(filepath.Join(chart, "Chart.yaml"), text, 0o644); err != nil {
		t.Fatal(err)
	}
	return release{version: next, cli: filepath.Join(dir, "spillway"), chart: chart}
}

// podsByUID holds the controller and agent pods of one cluster.
type podsByUID map[types.UID]corev1.Pod

func (s *testCluster) listSpillwayPods(ctx context.Context) (podsByUID, error) {
	found := podsByUID{}
	for _, namespace := range []string{lab.SpillwayNamespace, lab.AgentNamespace} {
		list, err := s.Kube.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=spillway"})
		if err != nil {
			return nil, err
		}
		for _, pod := range list.Items {
			found[pod.UID] = pod
		}
	}
	return found, nil
}

func (s *testCluster) spillwayPods(t testing.TB) podsByUID {
	t.Helper()
	found, err := s.listSpillwayPods(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// awaitRollout waits until the old pods are gone, and fails the test unless the new ones run the wanted version.
func (s *testCluster) awaitRollout(t *testing.T, want string, old podsByUID) {
	t.Helper()
	var now podsByUID
	framework.Eventually(t, waitTimeout, "the old Spillway pods are gone from "+s.Name(), func(ctx context.Context) (err error) {
		if now, err = s.listSpillwayPods(ctx); err != nil {
			return err
		}
		for uid, pod := range now {
			if _, was := old[uid]; was {
				return fmt.Errorf("pod %s still exists", pod.Name)
			}
		}
		return nil
	})
	if len(now) != len(old) {
		t.Errorf("%s has %d pods of Spillway, and had %d", s.Name(), len(now), len(old))
	}
	for _, pod := range now {
		if image := pod.Spec.Containers[0].Image; !strings.HasSuffix(image, ":"+want) {
			t.Errorf("pod %s of %s runs %s, want version %s", pod.Name, s.Name(), image, want)
		}
		if n := restartCount(&pod); n > 0 {
			t.Errorf("pod %s of %s was restarted %d times", pod.Name, s.Name(), n)
		}
	}
}

func restartCount(pod *corev1.Pod) (n int32) {
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		n += c.RestartCount
	}
	return n
}

// podIdentity changes when an offloaded pod or its twin is replaced or restarted.
type podIdentity struct {
	home, away types.UID
	node       string // in the provider
	restarts   int32
}

// podIdentities returns the identity of each offloaded pod in a namespace, by name.
func (env *testEnv) podIdentities(t *testing.T, namespace string) map[string]podIdentity {
	t.Helper()
	away, err := env.away.Kube.CoreV1().Pods(env.remoteNamespace(t, namespace)).List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]podIdentity{}
	for _, pod := range away.Items {
		local, err := env.home.Kube.CoreV1().Pods(namespace).Get(t.Context(), pod.Name, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		found[pod.Name] = podIdentity{local.UID, pod.UID, pod.Spec.NodeName, restartCount(&pod)}
	}
	return found
}
