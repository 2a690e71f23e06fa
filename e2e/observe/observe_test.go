//go:build linux

package observe

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	namespace = "shop"
	numPods   = 20
	timeout   = 2 * time.Minute // of each wait
)

// fixture is two clusters, with east as the consumer and west as the provider.
type fixture struct {
	*testing.T
	lab         *lab.Lab
	home        kubernetes.Interface
	metricsURLs map[string]string // by cluster
	traces      *receiver
}

// TestObserve offloads pods and then checks spillwayd's metrics and traces.
func TestObserve(t *testing.T) {
	if testing.Short() {
		t.Skip("starts two clusters")
	}
	f := newFixture(t)
	f.offload()
	f.Run("Metrics", func(t *testing.T) { f.withT(t).checkMetrics() })
	f.Run("RequestCounts", func(t *testing.T) { f.withT(t).checkRequestCounts() })
	f.Run("Traces", func(t *testing.T) { f.withT(t).checkTraces() })
	f.Run("Watches", func(t *testing.T) { f.withT(t).checkWatches() })
}

func (f *fixture) withT(t *testing.T) *fixture {
	sub := *f
	sub.T = t
	return &sub
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, metricsURLs: map[string]string{}, traces: startReceiver(t)}
	bin, err := lab.BuildSpillway(t.Context(), os.Stderr)
	f.must(err)
	f.lab, err = lab.Up(t.Context(), lab.Options{Clusters: lab.DefaultClusters(2), Audit: true})
	f.must(err)
	t.Cleanup(func() {
		if err := f.lab.Down(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})

	arguments := map[string][]string{}
	for _, cluster := range []string{framework.East, framework.West} {
		address := freeAddress(t)
		f.metricsURLs[cluster] = "http://" + address + "/metrics"
		arguments[cluster] = []string{"--http-address", address, "--otlp-endpoint", f.traces.address, "--otlp-protocol", "http/protobuf",
			"--otlp-insecure", "--otlp-sample-ratio", "1"}
	}

	f.must(f.lab.StartSpillway(t.Context(), lab.SpillwayOptions{
		Binary: filepath.Join(bin, "spillwayd"), ArgsFor: func(cluster string) []string { return arguments[cluster] },
	}))
	f.home, err = kubernetes.NewForConfig(f.lab.Cluster(framework.East).Config())
	f.must(err)

	provider, err := kubernetes.NewForConfig(f.lab.Cluster(framework.West).Config())
	f.must(err)
	for _, kube := range []kubernetes.Interface{f.home, provider} {
		f.must(framework.WaitForLeader(t.Context(), kube))
	}

	peer := exec.CommandContext(t.Context(), filepath.Join(bin, "spillway"), "peer", "--context", framework.East,
		"--remote-context", framework.West, "--timeout", timeout.String())
	peer.Env = append(os.Environ(), "KUBECONFIG="+f.lab.Kubeconfig())
	if out, err := peer.CombinedOutput(); err != nil {
		t.Fatalf("peer: %v\n%s", err, out)
	}
	return f
}

// freeAddress returns a loopback address that is currently unused.
func freeAddress(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	return listener.Addr().String()
}

// offload creates pods on the virtual node and waits until all are Ready at home.
func (f *fixture) offload() {
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace,
		Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
	_, err := f.home.CoreV1().Namespaces().Create(f.Context(), ns, metav1.CreateOptions{})
	f.must(err)
	f.must(framework.PollUntil(f.Context(), timeout, func(ctx context.Context) error {
		_, err := f.home.CoreV1().ServiceAccounts(namespace).Get(ctx, "default", metav1.GetOptions{})
		return err
	}))

	for i := range numPods {
		_, err := f.home.CoreV1().Pods(namespace).Create(f.Context(), &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("web-%d", i)},
			Spec: corev1.PodSpec{
				AutomountServiceAccountToken: new(false), NodeSelector: map[string]string{v1alpha1.LabelPeer: framework.West},
				Tolerations: []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}},
				Containers:  []corev1.Container{{Name: "app", Image: "app:1"}},
			},
		}, metav1.CreateOptions{})
		f.must(err)
	}

	f.must(framework.PollUntil(f.Context(), timeout, func(ctx context.Context) error {
		list, err := f.home.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}

		ready := 0
		for _, pod := range list.Items {
			if slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
				return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
			}) {
				ready++
			}
		}

		if ready < numPods {
			return fmt.Errorf("%d of %d pods are Ready", ready, numPods)
		}
		return nil
	}))
}

// scrape returns the metrics of a cluster's spillwayd.
func (f *fixture) scrape(ctx context.Context, cluster string) (map[string]*dto.MetricFamily, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, f.metricsURLs[cluster], nil)
	if err != nil {
		return nil, err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()

	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("scrape %s: %s", cluster, response.Status)
	}

	parser := expfmt.NewTextParser(model.LegacyValidation)
	return parser.TextToMetricFamilies(response.Body)
}

// sum adds up the series that have the given labels. A histogram contributes its sample count.
func sum(families map[string]*dto.MetricFamily, name string, labels map[string]string) (total float64) {
	for _, m := range families[name].GetMetric() {
		actual := map[string]string{}
		for _, l := range m.Label {
			actual[l.GetName()] = l.GetValue()
		}

		want := maps.Clone(actual)
		maps.Copy(want, labels)
		if !maps.Equal(actual, want) {
			continue
		}
		total += m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
	}

	return total
}

func (f *fixture) checkMetrics() {
	type row struct {
		name      string
		labels    map[string]string
		low, high float64
	}

	labelSet := func(pairs ...string) map[string]string {
		labels := map[string]string{}
		for i := 0; i < len(pairs); i += 2 {
			labels[pairs[i]] = pairs[i+1]
		}
		return labels
	}

	const unbounded = 1e12
	f.must(framework.PollUntil(f.Context(), timeout, func(ctx context.Context) error {
		got, err := f.scrape(ctx, framework.East)
		if err != nil {
			return err
		}

		for _, r := range []row{
			{"spillway_leader", nil, 1, 1},
			{"spillway_build_info", nil, 1, 1},
			{"spillway_peering_condition", labelSet("peer", framework.West, "condition", "Ready", "status", "true"), 1, 1},
			{"spillway_virtual_node_registered", labelSet("peer", framework.West), 1, 1},
			{"spillway_peer_lost", labelSet("peer", framework.West), 0, 0},
			{"spillway_pods", labelSet("peer", framework.West, "phase", "Running"), numPods, numPods},
			{"spillway_pods_ready", labelSet("peer", framework.West), numPods, numPods},
			{"spillway_twins", labelSet("peer", framework.West), numPods, numPods},
			{"spillway_capacity_offered", labelSet("peer", framework.West, "resource", "cpu", "unit", "core"), 0.001, unbounded},
			{"spillway_capacity_requested", labelSet("peer", framework.West, "resource", "pods"), numPods, numPods},
			{"spillway_pod_steps_total", labelSet("peer", framework.West, "step", "create", "result", "done"), numPods, numPods},
			{"spillway_pod_steps_total", labelSet("peer", framework.West, "step", "set_status", "result", "done"), numPods, 4 * numPods},
			{"spillway_reflection_duration_seconds",
				labelSet("peer", framework.West, "direction", "to_peer", "kind", "pod"), numPods, numPods},
			{"spillway_reflection_duration_seconds",
				labelSet("peer", framework.West, "direction", "to_home", "kind", "pod"), numPods, 4 * numPods},
			{"spillway_pod_ready_duration_seconds", labelSet("peer", framework.West), numPods, numPods},
			{"spillway_workqueue_depth", labelSet("queue", "twins"), 0, 0},
			{"spillway_workqueue_work_duration_seconds", labelSet("queue", "twins"), numPods, unbounded},
			{"spillway_api_watches", labelSet("cluster", "peer", "peer", framework.West, "resource", "pods"), 1, 3},
			{"spillway_api_request_duration_seconds", labelSet("cluster", "home", "verb", "patch"), numPods, unbounded},
			{"process_resident_memory_bytes", nil, 1, unbounded},
		} {
			if v := sum(got, r.name, r.labels); v < r.low || v > r.high {
				return fmt.Errorf("%s%v is %v, want %v to %v", r.name, r.labels, v, r.low, r.high)
			}
		}

		return nil
	}))

	got, err := f.scrape(f.Context(), framework.East)
	f.must(err)
	series := 0
	values := 0
	for _, family := range got {
		for _, m := range family.Metric {
			series++
			values += 1 + len(m.GetHistogram().GetBucket())
		}
	}

	f.Logf("a scrape of the consumer's controller has %d families, %d series and %d values", len(got), series, values)
	if got, err = f.scrape(f.Context(), framework.West); err != nil {
		f.Fatal(err)
	}
	if v := sum(got, "spillway_tenant_namespaces", labelSet("peer", framework.East)); v != 1 {
		f.Errorf("the provider keeps %v namespaces for its tenant, want 1", v)
	}
}

// checkRequestCounts compares spillwayd's count of pod creations in the peer with the audit log of the peer's API
// server.
func (f *fixture) checkRequestCounts() {
	requests, err := f.lab.Cluster(framework.West).Requests(f.Context())
	f.must(err)
	served := 0.0
	for _, r := range requests {
		if r.Client == "spillwayd" && r.Verb == "create" && r.Resource == "pods" && r.Subresource == "" {
			served += float64(r.Count)
		}
	}

	got, err := f.scrape(f.Context(), framework.East)
	f.must(err)
	counted := sum(got, "spillway_api_requests_total",
		map[string]string{"cluster": "peer", "peer": framework.West, "verb": "create", "resource": "pods"})
	if served == 0 || counted != served {
		f.Errorf("spillwayd counted %v creations of pods at the peer, whose API server served %v", counted, served)
	}
}

// checkTraces checks that each pod has a trace with a span for every startup step and its API requests.
func (f *fixture) checkTraces() {
	list, err := f.home.CoreV1().Pods(namespace).List(f.Context(), metav1.ListOptions{})
	f.must(err)
	want := []string{"offload pod", "create twin", "create pods", "schedule at peer", "start containers", "report", "patch pods/status"}
	f.must(framework.PollUntil(f.Context(), timeout, func(context.Context) error {
		for _, pod := range list.Items {
			have := f.traces.spanNames(string(pod.UID))
			for _, name := range want {
				if !have[name] {
					return fmt.Errorf("the trace of pod %s has no %q: %v", pod.Name, name, slices.Sorted(maps.Keys(have)))
				}
			}
		}
		return nil
	}))
}
