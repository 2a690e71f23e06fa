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

// loadClient tallies the results of a pod at home that requests a URL at a steady rate.
type loadClient struct{ load.Collector }

// createOffloadedService creates a Service at home whose pods (web-0, web-1, ...) are all offloaded, and returns its
// URL. The URL has the cluster IP, so that requests do not depend on DNS.
func (env *testEnv) createOffloadedService(t *testing.T, namespace string, pods int) string {
	t.Helper()
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"service": "web"}, Ports: []corev1.ServicePort{{Port: 80, TargetPort: intstr.FromInt32(8080)}},
	}}

	created, err := env.home.Kube.CoreV1().Services(namespace).Create(t.Context(), service, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	for i := range pods {
		pod := offloadedPod(fmt.Sprintf("web-%d", i))
		pod.Labels["service"] = "web"
		env.startPod(t, namespace, pod)
	}
	return "http://" + created.Spec.ClusterIP + "/"
}

// startLoad starts a pod at home that requests a URL, and a control at home, until the test ends.
func (env *testEnv) startLoad(t *testing.T, namespace, url string) *loadClient {
	t.Helper()
	client := &loadClient{}
	control := env.startPod(t, namespace, appPod("control", framework.NodeSelector(env.home.Nodes[1])))
	pod := appPod("asks", map[string]string{corev1.LabelHostname: env.home.Nodes[0]})
	pod.Spec.Containers[0].ReadinessProbe = nil
	pod.Spec.Containers[0].Args = []string{"load", url, fmt.Sprint(framework.RequestRate()), load.Timeout.String(),
		"http://" + control.Status.PodIP + ":8080/"}
	env.startPod(t, namespace, pod)

	lines, err := env.home.Kube.CoreV1().Pods(namespace).GetLogs(pod.Name, &corev1.PodLogOptions{Follow: true}).Stream(context.Background())
	if err != nil {
		t.Fatal(err)
	}

	var read sync.WaitGroup
	read.Go(func() { _, _ = io.Copy(client, lines) }) // if the stream breaks, expectNoFailures times out
	t.Cleanup(func() {
		_ = lines.Close()
		read.Wait()
	})

	since := time.Now()
	framework.Eventually(t, waitTimeout, "requests are answered", func(context.Context) error {
		settled := client.Settled()
		sum := client.Since(since)
		if sum.Failed > 0 {
			since = client.Last() // the Service is not programmed yet
		}
		if sum.OK == 0 || settled.Before(since.Add(3*time.Second)) {
			return fmt.Errorf("%s", sum)
		}
		return nil
	})
	return client
}

// expectNoFailures waits for all requests started so far. It fails the test if any has failed since began, or if none
// was made. It returns their summary.
func (c *loadClient) expectNoFailures(t *testing.T, what string, began time.Time) load.Summary {
	t.Helper()
	now := time.Now()
	framework.Eventually(t, waitTimeout, "the requests are counted", func(context.Context) error {
		if settled := c.Settled(); settled.Before(now) {
			return fmt.Errorf("requests are counted until %s", settled)
		}
		return nil
	})

	sum := c.Since(began)
	t.Logf("%s: %s", what, sum)
	if sum.Failed > 0 || sum.OK == 0 {
		t.Errorf("%s: %d requests failed, and %d succeeded", what, sum.Failed, sum.OK)
	}
	return sum
}
