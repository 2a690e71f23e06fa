//go:build linux

package install

import (
	"context"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/load"
)

const requestTimeout = 30 * time.Second

// asked is a pod at home that asks a URL at a steady rate, and what has come of it.
type asked struct{ load.Tally }

// offloadedService makes a Service at home whose pods, web-0 and so on, all run away, and gives its URL. It has no name in it, so that
// nobody but Spillway is on the way.
func (w *world) offloadedService(t *testing.T, namespace string, pods int) string {
	t.Helper()
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"service": "web"}, Ports: []corev1.ServicePort{{Port: 80, TargetPort: intstr.FromInt32(8080)}},
	}}
	made, err := w.home.Kube.CoreV1().Services(namespace).Create(t.Context(), service, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for i := range pods {
		pod := offloadedPod(fmt.Sprintf("web-%d", i))
		pod.Labels["service"] = "web"
		w.start(t, namespace, pod)
	}
	return "http://" + made.Spec.ClusterIP + "/"
}

// ask has a pod on a node of home ask a URL until the test is over.
func (w *world) ask(t *testing.T, namespace, url string) *asked {
	t.Helper()
	a := &asked{}
	pod := appPod("asks", map[string]string{corev1.LabelHostname: w.home.Nodes[0]})
	pod.Spec.Containers[0].ReadinessProbe = nil
	pod.Spec.Containers[0].Args = []string{"load", url, fmt.Sprint(framework.RequestRate()), requestTimeout.String()}
	w.start(t, namespace, pod)
	lines, err := w.home.Kube.CoreV1().Pods(namespace).GetLogs(pod.Name, &corev1.PodLogOptions{Follow: true}).Stream(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	var read sync.WaitGroup
	read.Go(func() { _, _ = io.Copy(a, lines) }) // a test that finds no more seconds says so
	t.Cleanup(func() { _ = lines.Close(); read.Wait() })
	since := time.Now()
	framework.Eventually(t, soon, "requests are answered", func(context.Context) error {
		settled := a.Settled()
		sum := a.Since(since)
		if sum.Failed > 0 {
			since = a.Last() // the Service is not programmed yet
		}
		if sum.OK == 0 || settled.Before(since.Add(3*time.Second)) {
			return fmt.Errorf("%s", sum)
		}
		return nil
	})
	return a
}

// noneFailed waits until every request that has begun by now has ended. It fails the test if one has failed since began, or if none was made.
func (a *asked) noneFailed(t *testing.T, what string, began time.Time) {
	t.Helper()
	now := time.Now()
	framework.Eventually(t, soon, "the requests are counted", func(context.Context) error {
		if settled := a.Settled(); settled.Before(now) {
			return fmt.Errorf("requests are counted until %s", settled)
		}
		return nil
	})
	if sum := a.Since(began); sum.Failed > 0 || sum.OK == 0 {
		t.Errorf("%s: %s", what, sum)
	}
}
