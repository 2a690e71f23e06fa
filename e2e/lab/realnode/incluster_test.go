//go:build linux

package realnode_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// TestInCluster checks that the API servers of two clusters with the same CIDRs each reach their own pods, Services and
// kubelets, even after a node is killed.
func TestInCluster(t *testing.T) {
	requireRealNodes(t)
	const (
		pods     = "10.9.0.0/16"
		services = "10.8.0.0/16"
	)

	l, err := lab.Up(t.Context(), lab.Options{InCluster: true, Progress: logWriter{t}, Clusters: []lab.ClusterOptions{
		{Name: "east", Real: 2, Metrics: true, PodCIDR: pods, ServiceCIDR: services},
		{Name: "west", Real: 2, PodCIDR: pods, ServiceCIDR: services},
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Down(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})

	c := &testLab{T: t, lab: l, nodes: l.RealNodes(), names: []string{"east", "west"},
		kube: map[string]kubernetes.Interface{}, pods: map[string][]corev1.Pod{}}
	c.startPods()
	for _, name := range c.names {
		c.eventually(2*time.Minute, func() error { return c.checkServiceProxy(name) })
		for _, pod := range c.pods[name] {
			c.checkKubeletAccess(name, pod)
		}
		if _, err := c.nodes.Dial(t.Context(), c.pods["east"][0].Spec.NodeName, c.lab.Cluster(name).Link().Addr()); err != nil {
			t.Errorf("the proxy of %s is not reached from a node: %v", name, err)
		}
	}

	gone := c.pods["east"][0]
	left := c.pods["east"][1]
	if gone.Spec.NodeName > left.Spec.NodeName {
		gone, left = left, gone // connections were dialed from the first node
	}
	if err := l.Cluster("east").Kill(t.Context(), gone.Spec.NodeName); err != nil {
		t.Fatal(err)
	}

	c.checkKubeletAccess("east", left)
	if err := c.checkProxy("east", "pods", left.Name+":8080", left.Name); err != nil {
		t.Errorf("a pod is not reached when the first node is gone: %v", err)
	}
}

// checkServiceProxy requests the cluster's Service through its API server. A pod of the same cluster must respond.
func (c *testLab) checkServiceProxy(cluster string) error {
	return c.checkProxy(cluster, "services", "app:80", c.pods[cluster][0].Name, c.pods[cluster][1].Name)
}

// checkProxy sends a request through the API server proxy. The response must name one of pods.
func (c *testLab) checkProxy(cluster, resource, name string, pods ...string) error {
	answer, err := c.kube[cluster].CoreV1().RESTClient().Get().Namespace("default").
		Resource(resource).Name(name).SubResource("proxy").DoRaw(c.Context())
	if err != nil {
		return fmt.Errorf("%s: %s %s: %w", cluster, resource, name, err)
	}

	for _, pod := range pods {
		if strings.Contains(string(answer), pod) {
			return nil
		}
	}
	return fmt.Errorf("%s: %s %s: none of %q has answered: %s", cluster, resource, name, pods, answer)
}

// checkKubeletAccess reads a pod's log and runs a command in the pod.
func (c *testLab) checkKubeletAccess(cluster string, pod corev1.Pod) {
	c.Helper()
	logs, err := c.kube[cluster].CoreV1().Pods("default").GetLogs(pod.Name, &corev1.PodLogOptions{}).DoRaw(c.Context())
	if err != nil || !strings.Contains(string(logs), "serving") {
		c.Errorf("%s: logs of %s: %v: %s", cluster, pod.Name, err, logs)
	}
	if out, err := c.execApp(cluster, pod, "say", "hello", "", "0"); err != nil || !strings.Contains(out, "hello") {
		c.Errorf("%s: exec in %s: %v: %s", cluster, pod.Name, err, out)
	}
}
