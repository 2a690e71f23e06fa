//go:build linux

package kubelet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/utils/ptr"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// metricsTimeout is how long metrics may take to appear. A rate needs two scrapes by metrics-server, and each sample is
// up to 15 s old.
const metricsTimeout = 3 * time.Minute

func (f *fixture) testTop(t *testing.T) {
	t.Run("metrics.k8s.io", f.testMetricsAPI)
	t.Run("resource metrics", f.testResourceMetrics)
}

// usage holds the fields of PodMetrics and NodeMetrics that the tests use.
type usage struct {
	Metadata   metav1.ObjectMeta   `json:"metadata"`
	Usage      corev1.ResourceList `json:"usage"`
	Containers []struct {
		Name  string              `json:"name"`
		Usage corev1.ResourceList `json:"usage"`
	} `json:"containers"`
}

func getMetrics(ctx context.Context, kube kubernetes.Interface, path string, into any) error {
	data, err := kube.Discovery().RESTClient().Get().AbsPath("/apis/metrics.k8s.io/v1beta1/"+path).SetHeader("Accept",
		"application/json").DoRaw(ctx)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// testMetricsAPI checks that home's metrics-server reports the virtual node and each container of an offloaded pod.
func (f *fixture) testMetricsAPI(t *testing.T) {
	var p, n usage
	framework.Eventually(t, metricsTimeout, "metrics are available", func(ctx context.Context) error {
		return errors.Join(
			getMetrics(ctx, f.Home, "namespaces/"+namespace+"/pods/tool", &p),
			getMetrics(ctx, f.Home, "nodes/"+framework.VirtualNode, &n),
		)
	})

	var names []string
	for _, c := range p.Containers {
		names = append(names, c.Name)
		if memory := c.Usage[corev1.ResourceMemory]; memory.Value() == 0 {
			t.Errorf("container %s has no memory: %+v", c.Name, c.Usage)
		}
	}

	slices.Sort(names)
	if diff := cmp.Diff([]string{"main", "reader", "terminal"}, names); diff != "" {
		t.Errorf("containers: -want +got:\n%s", diff)
	}

	memory := n.Usage[corev1.ResourceMemory]
	cpu := n.Usage[corev1.ResourceCPU]
	if memory.Value() == 0 || cpu.IsZero() {
		t.Errorf("the virtual node uses %+v", n.Usage)
	}

	for _, args := range [][]string{{"top", "pods"}, {"top", "pod", "tool", "--containers"}, {"top", "nodes"}} {
		out, err := f.kubectl(t, f.home, args...).CombinedOutput()
		if want := map[bool]string{true: framework.VirtualNode, false: "tool"}[args[1] == "nodes"]; err != nil ||
			!strings.Contains(string(out), want) {
			t.Errorf("%v: %v\n%s", args, err, out)
		}
	}
}

// sample is one line of /metrics/resource.
type sample struct{ series, value, timestamp string }

// parseSamples returns the samples of the namespace remote in their original order, relabeled with the namespace's name
// at home.
func parseSamples(text, remote string) []sample {
	var out []sample
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "#") || !strings.Contains(line, `namespace="`+remote+`"`) {
			continue
		}
		series, rest, _ := strings.Cut(line, "} ")
		value, at, _ := strings.Cut(rest, " ")
		out = append(out, sample{strings.ReplaceAll(series, `namespace="`+remote+`"`, `namespace="`+namespace+`"`), value, at})
	}

	return out
}

func resourceMetrics(ctx context.Context, kube kubernetes.Interface, node string) (string, error) {
	data, err := kube.CoreV1().RESTClient().Get().AbsPath("/api/v1/nodes/" + node + "/proxy/metrics/resource").DoRaw(ctx)
	return string(data), err
}

// testResourceMetrics checks that the virtual kubelet exposes the same series as the provider's kubelet, with the same
// label order, and that each has a value and timestamp that the provider exposed too. Other subtests start and stop
// containers meanwhile, so one side may briefly have extra series.
func (f *fixture) testResourceMetrics(t *testing.T) {
	nodes, err := f.Provider.CoreV1().Nodes().List(t.Context(), metav1.ListOptions{})
	if err != nil || len(nodes.Items) != 1 {
		t.Fatalf("%d nodes: %v", len(nodes.Items), err)
	}

	realNode := nodes.Items[0].Name
	seen := map[sample]bool{} // at the provider
	matched := map[string]bool{}
	var stable []string // series present in every scrape of the provider
	everSeen := map[string]bool{}
	framework.Eventually(t, metricsTimeout, "the metrics match", func(ctx context.Context) error {
		providerText, err := resourceMetrics(ctx, f.Provider, realNode)
		if err != nil {
			return err
		}

		var want []string
		for _, s := range parseSamples(providerText, f.provider.namespace) {
			seen[s] = true
			everSeen[s.series] = true
			want = append(want, s.series)
		}

		if stable == nil {
			stable = want
		}

		stable = slices.DeleteFunc(stable, func(series string) bool { return !slices.Contains(want, series) })
		homeText, err := resourceMetrics(ctx, f.Home, framework.VirtualNode)
		if err != nil {
			return err
		}

		var got []string
		for _, s := range parseSamples(homeText, namespace) {
			matched[s.series] = matched[s.series] || seen[s]
			got = append(got, s.series)
		}

		missing := slices.DeleteFunc(slices.Clone(stable), func(series string) bool { return slices.Contains(got, series) })
		extra := slices.DeleteFunc(slices.Clone(got), func(series string) bool { return everSeen[series] })
		if len(missing)+len(extra) > 0 || len(stable) == 0 {
			return fmt.Errorf("of %d series that the provider shows, home lacks %.1000q, and only home has %.1000q",
				len(stable), missing, extra)
		}

		for _, series := range got {
			if !matched[series] {
				return fmt.Errorf("no sample of %s} matches one of the provider's", series)
			}
		}
		return nil
	})
}

// worker returns a Deployment whose pods burn CPU while /tmp/busy exists.
func worker() *appsv1.Deployment {
	c := container("main", "busy", "/tmp/busy")
	c.Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("100m")}
	c.Resources.Limits = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("200m")}
	labels := map[string]string{"app": "worker"}
	return &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: "worker"}, Spec: appsv1.DeploymentSpec{
		Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: podSpec(c)},
	}}
}

// workerHPA targets 50% CPU utilization and scales down without a stabilization window.
func workerHPA() *autoscalingv2.HorizontalPodAutoscaler {
	return &autoscalingv2.HorizontalPodAutoscaler{ObjectMeta: metav1.ObjectMeta{Name: "worker"},
		Spec: autoscalingv2.HorizontalPodAutoscalerSpec{
			ScaleTargetRef: autoscalingv2.CrossVersionObjectReference{APIVersion: "apps/v1", Kind: "Deployment", Name: "worker"},
			MaxReplicas:    2,
			Metrics: []autoscalingv2.MetricSpec{{Type: autoscalingv2.ResourceMetricSourceType,
				Resource: &autoscalingv2.ResourceMetricSource{
					Name:   corev1.ResourceCPU,
					Target: autoscalingv2.MetricTarget{Type: autoscalingv2.UtilizationMetricType, AverageUtilization: ptr.To(int32(50))},
				}}},
			Behavior: &autoscalingv2.HorizontalPodAutoscalerBehavior{
				ScaleDown: &autoscalingv2.HPAScalingRules{StabilizationWindowSeconds: ptr.To(int32(0))},
			},
		}}
}

// autoscale checks that home's HorizontalPodAutoscaler adds a second offloaded pod under load, and removes it when the
// load stops.
func (f *fixture) autoscale(ctx context.Context) error {
	if _, err := f.Home.AppsV1().Deployments(namespace).Create(ctx, worker(), metav1.CreateOptions{}); err != nil {
		return err
	}
	if _, err := f.Home.AutoscalingV2().HorizontalPodAutoscalers(namespace).Create(ctx, workerHPA(), metav1.CreateOptions{}); err != nil {
		return err
	}
	if err := f.waitForReplicas(ctx, 1); err != nil {
		return err
	}

	pods, err := f.Home.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: "app=worker"})
	if err != nil {
		return err
	}

	name := pods.Items[0].Name
	for _, step := range []struct {
		command  string
		replicas int32
	}{{"touch", 2}, {"rm", 1}} {
		err := f.home.run(ctx, webSocketProtocol, name, "main",
			remotecommand.StreamOptions{Stdout: &syncBuffer{}, Stderr: &syncBuffer{}}, step.command, "/tmp/busy")
		if err != nil {
			return fmt.Errorf("%s: %w", step.command, err)
		}
		if err := f.waitForReplicas(ctx, step.replicas); err != nil {
			return fmt.Errorf("after %s: %w", step.command, err)
		}
	}

	return nil
}

// waitForReplicas waits until the worker Deployment has exactly want pods, all of them ready.
func (f *fixture) waitForReplicas(ctx context.Context, want int32) error {
	return framework.PollUntil(ctx, 2*metricsTimeout, func(ctx context.Context) error {
		d, err := f.Home.AppsV1().Deployments(namespace).Get(ctx, "worker", metav1.GetOptions{})
		if err != nil {
			return err
		}
		if d.Status.Replicas == want && d.Status.ReadyReplicas == want {
			return nil
		}

		h, err := f.Home.AutoscalingV2().HorizontalPodAutoscalers(namespace).Get(ctx, "worker", metav1.GetOptions{})
		if err != nil {
			return err
		}
		return fmt.Errorf("%d pods, %d ready, want %d; the autoscaler: %+v", d.Status.Replicas, d.Status.ReadyReplicas, want, h.Status)
	})
}
