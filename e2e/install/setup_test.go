//go:build linux

package install

import (
	"context"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// setupTimes holds the time from the start of ensurePeered to the end of each of its steps.
type setupTimes struct {
	installed, peered, ready time.Duration
}

// ensurePeered installs Spillway in both clusters, peers them and waits for a Ready offloaded pod. It does nothing if
// they are already peered.
func (env *testEnv) ensurePeered(t testing.TB) {
	t.Helper()
	if env.peered {
		return
	}

	began := time.Now()
	times := setupTimes{}
	g, ctx := errgroup.WithContext(t.Context())
	for _, s := range env.clusters() {
		g.Go(func() error {
			_, err := env.run(ctx, "install", "--context", s.Name(), "--chart", env.chart)
			return err
		})
	}

	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}

	times.installed = time.Since(began)
	env.spillway(t, "peer", "--context", homeName, "--remote-context", awayName, "--timeout", waitTimeout.String())
	times.peered = time.Since(began)
	const ns = "first-pod"
	defer env.deleteNamespace(ns)

	env.createNamespace(t, ns, offloadLabels())
	env.startPod(t, ns, offloadedPod("first"))
	times.ready = time.Since(began)
	env.peered = true
	if env.firstSetup == nil {
		env.firstSetup = &times
	}
}

// markUnpeered records that Spillway or the peering was removed from a cluster.
func (env *testEnv) markUnpeered() { env.peered = false }

// startPod creates a pod at home and waits until it is Ready.
func (env *testEnv) startPod(t testing.TB, namespace string, pod *corev1.Pod) *corev1.Pod {
	t.Helper()
	if _, err := env.home.Kube.CoreV1().Pods(namespace).Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	return env.awaitReady(t, namespace, pod.Name)
}

// awaitReady waits until a pod at home is Ready.
func (env *testEnv) awaitReady(t testing.TB, namespace, name string) *corev1.Pod {
	t.Helper()
	var pod *corev1.Pod
	framework.Eventually(t, waitTimeout, "pod "+name+" is Ready", func(ctx context.Context) (err error) {
		pod, err = readyPod(ctx, env.home.Kube, namespace, name)
		return err
	})
	return pod
}

// readyPod returns a pod, or an error if it is not Ready.
func readyPod(ctx context.Context, kube kubernetes.Interface, namespace, name string) (*corev1.Pod, error) {
	pod, err := kube.CoreV1().Pods(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue {
			return pod, nil
		}
	}
	return nil, fmt.Errorf("pod %s is not Ready: %+v", name, pod.Status)
}

func readinessProbe() *corev1.Probe {
	return &corev1.Probe{PeriodSeconds: 1, TimeoutSeconds: 30, ProbeHandler: corev1.ProbeHandler{
		HTTPGet: &corev1.HTTPGetAction{Path: "/healthz", Port: intstr.FromInt32(8080)},
	}}
}

// remoteNamespace returns the name of away's tenant namespace for a namespace at home.
func (env *testEnv) remoteNamespace(t *testing.T, local string) string {
	t.Helper()
	name, err := (&framework.ClusterPair{Home: env.home.Kube, Provider: env.away.Kube}).TenantNamespace(t.Context(), local)
	if err != nil {
		t.Fatal(err)
	}
	return name
}
