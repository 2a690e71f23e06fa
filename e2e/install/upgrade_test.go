//go:build linux

package install

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// TestUpgrade upgrades one cluster after the other from the previous release and then rolls both back, while a pod at
// home sends 200 requests per second to a Service whose pods are offloaded. No request may fail, or stall while a control
// does not. No offloaded pod may restart, and each step must replace all of Spillway's pods. The short form sends 120
// requests per second and changes only home.
func TestUpgrade(t *testing.T) {
	env := sharedEnv(t)
	previous := lab.PreviousRelease()
	env.installRelease(t, previous)
	ns := env.testNamespace(t, offloadLabels())
	url := env.createOffloadedService(t, ns, 3)

	twins := env.podIdentities(t, ns)
	client := env.startLoad(t, ns, url)
	for _, step := range []struct {
		cluster *testCluster
		to      string
		args    []string
	}{
		{env.home, env.version, []string{"upgrade", "--chart", env.chart}},
		{env.away, env.version, []string{"upgrade", "--chart", env.chart}},
		{env.away, previous.Version, []string{"rollback"}},
		{env.home, previous.Version, []string{"rollback"}},
	} {
		if step.cluster == env.away && !framework.IsLong() {
			continue
		}

		what := fmt.Sprintf("%s of %s to %s", step.args[0], step.cluster.Name(), step.to)
		old := step.cluster.spillwayPods(t)
		began := time.Now()
		t.Logf("%s:\n%s", what, env.spillway(t, append(step.args, "--context", step.cluster.Name())...))
		step.cluster.awaitRollout(t, step.to, old)
		env.tunnelIsUp(t)
		if sum := client.expectNoFailures(t, what, began); len(sum.Stalled()) > 0 {
			t.Errorf("%s: %s", what, sum.DescribeSlow())
		}
		if now := env.podIdentities(t, ns); !maps.Equal(now, twins) {
			t.Errorf("%s: the offloaded pods were %v and are %v", what, twins, now)
		}
	}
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
