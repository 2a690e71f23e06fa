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

// times are how long after the beginning the steps of arrive were done.
type times struct {
	installed, peered, ready time.Duration
}

// arrive brings Spillway into both clusters and peers them, if that has not been done or has been undone (see left), and waits for a
// Ready offloaded pod.
func (w *world) arrive(t testing.TB) {
	t.Helper()
	if w.peered {
		return
	}
	begun, now := time.Now(), times{}
	g, ctx := errgroup.WithContext(t.Context())
	for _, s := range w.sides() {
		g.Go(func() error {
			_, err := w.run(ctx, "install", "--context", s.Name(), "--chart", w.chart)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	now.installed = time.Since(begun)
	w.spillway(t, "peer", "--context", homeName, "--remote-context", awayName, "--timeout", soon.String())
	now.peered = time.Since(begun)
	const ns = "first-pod"
	defer w.deleteNamespace(ns)
	w.createNamespace(t, ns, offloadable())
	w.start(t, ns, offloadedPod("first"))
	now.ready = time.Since(begun)
	w.peered = true
	if w.took == nil {
		w.took = &now
	}
}

// left says that Spillway has been removed from a cluster, or the peering.
func (w *world) left() { w.peered = false }

// start makes a pod at home and waits until it is Ready.
func (w *world) start(t testing.TB, namespace string, pod *corev1.Pod) *corev1.Pod {
	t.Helper()
	if _, err := w.home.Kube.CoreV1().Pods(namespace).Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	return w.started(t, namespace, pod.Name)
}

// started waits until a pod at home is Ready.
func (w *world) started(t testing.TB, namespace, name string) *corev1.Pod {
	t.Helper()
	var now *corev1.Pod
	framework.Eventually(t, soon, "pod "+name+" is Ready", func(ctx context.Context) (err error) {
		now, err = readyPod(ctx, w.home.Kube, namespace, name)
		return err
	})
	return now
}

// readyPod is an error until the pod is Ready.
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

func ready() *corev1.Probe {
	return &corev1.Probe{PeriodSeconds: 1, TimeoutSeconds: 30, ProbeHandler: corev1.ProbeHandler{
		HTTPGet: &corev1.HTTPGetAction{Path: "/healthz", Port: intstr.FromInt32(8080)},
	}}
}

// remote is the namespace at away that stands for one of home.
func (w *world) remote(t *testing.T, local string) string {
	t.Helper()
	name, err := (&framework.Duo{Home: w.home.Kube, Away: w.away.Kube}).Remote(t.Context(), local)
	if err != nil {
		t.Fatal(err)
	}
	return name
}
