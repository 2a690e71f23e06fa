package main

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/bench"
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// runPods fakes the scheduler and kubelets. Server pods run, and client pods succeed with a result that is slower
// through the tunnel. A pod named in failures fails with that message.
func (p *pair) runPods(t *testing.T, failures map[string]string) {
	ctx, cancel := context.WithCancel(t.Context())
	c := p.Open(t, "home")
	var group sync.WaitGroup
	group.Go(func() {
		_ = cluster.WatchUntil(ctx, cluster.PodSource(c), metav1.ListOptions{}, func(pods map[string]*corev1.Pod) bool {
			for _, pod := range pods {
				if pod.Status.Phase == "" && strings.HasPrefix(pod.Namespace, bench.NamespacePrefix) {
					p.Home.Put("/api/v1/namespaces/"+pod.Namespace+"/pods/"+pod.Name, runPod(pod, failures[pod.Name]))
				}
			}
			return false
		})
	})
	t.Cleanup(func() {
		cancel()
		group.Wait()
	})
}

func runPod(pod *corev1.Pod, failures string) map[string]any {
	pod = pod.DeepCopy()
	pod.Spec.NodeName = "near-1"
	pod.Status.PodIP = "10.244.1.7"
	pod.Status.Phase = corev1.PodRunning
	if pod.Spec.NodeSelector[v1alpha1.LabelPeer] != "" {
		pod.Spec.NodeName = "spillway-cloud"
		pod.Status.PodIP = "100.64.1.9"
	}

	if args := strings.Join(pod.Spec.Containers[0].Args, " "); strings.HasPrefix(args, "netbench run ") {
		pod.Status.Phase = corev1.PodSucceeded
		message := `{"upBitsPerSecond":4e9,"downBitsPerSecond":5e9,"tcp":{"count":9,"medianMicros":100,"p99Micros":200},"udp":{"count":9,"medianMicros":80,"p99Micros":160}}`
		if strings.Contains(args, "100.64.1.9") {
			message = `{"upBitsPerSecond":2e9,"downBitsPerSecond":4.5e8,"tcp":{"count":9,"medianMicros":12000,"p99Micros":20000},"udp":{"count":200,"lost":1,"medianMicros":11900,"p99Micros":16000}}`
		}
		if failures != "" {
			pod.Status.Phase = corev1.PodFailed
			message = failures
		}

		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "netbench",
			State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Message: message}}}}
	}

	if pod.Spec.Containers[0].Args[0] == "canary" {
		pod.Status.Phase = corev1.PodSucceeded
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{State: corev1.ContainerState{
			Terminated: &corev1.ContainerStateTerminated{Message: `{"hostIP":"192.0.2.7","dnsError":"` + failures + `"}`}}}}
	}

	data, _ := json.Marshal(pod)
	var object map[string]any
	_ = json.Unmarshal(data, &object)
	return object
}

// newTunnelPair returns peered clusters with a tunnel, and spillwayd's Deployment at home.
func newTunnelPair(t *testing.T) *pair {
	p := newPair(t)
	p.RunControllers(t)
	p.AddGateways()
	p.mustRun(t, "peer", "--remote-context", "cloud")
	p.Home.Put("/apis/apps/v1/namespaces/spillway-system/deployments/spillwayd", map[string]any{
		"metadata": map[string]any{"name": "spillwayd", "namespace": "spillway-system"},
		"spec": map[string]any{"template": map[string]any{"spec": map[string]any{"containers": []any{map[string]any{"name": "a",
			"image": "registry.example.org/spillwayd:v1"}}}}},
	})
	return p
}

// benchLeftovers returns the paths of the objects that a benchmark left behind. It omits Services, which are deleted
// with their namespace.
func (p *pair) benchLeftovers() []string {
	return slices.DeleteFunc(p.Home.Paths(), func(path string) bool {
		return !strings.Contains(path, bench.NamespacePrefix) || strings.Contains(path, "/services/")
	})
}

func TestBench_TunnelAndBaseline(t *testing.T) {
	p := newTunnelPair(t)
	p.runPods(t, nil)
	p.Home.Written()
	out := p.mustRun(t, "bench", "network", "cloud")
	want := `
From a pod on near-1 to one on spillway-cloud (through the tunnel) and to one on near-1 (beside it):

                         TUNNEL       BESIDE       RATIO
TCP to the peer          2.0 Gbit/s   4.0 Gbit/s   0.50
TCP from the peer        450 Mbit/s   5.0 Gbit/s   0.09
TCP round trip, median   12.0 ms      0.10 ms      120.00
TCP round trip, p99      20.0 ms      0.20 ms      100.00
UDP round trip, median   11.9 ms      0.08 ms      148.75
UDP round trip, p99      16.0 ms      0.16 ms      100.00
UDP lost                 0.5 %        0.0 %        -
`
	if !strings.HasSuffix(out, want) {
		t.Errorf("-want +got:\n%s", cmp.Diff(want, out))
	}
	if left := p.benchLeftovers(); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	var result bench.Result
	if err := json.Unmarshal([]byte(p.mustRun(t, "bench", "network", "-o", "json", "--duration", "1s")), &result); err != nil {
		t.Fatal(err)
	}
	if !result.OK || result.Image != "registry.example.org/spillwayd:v1" || result.Tunnel.Server != "spillway-cloud" ||
		result.Beside.UDP.MedianMicros != 80 {
		t.Errorf("result: %+v", result)
	}
}

func TestBench_CleansUpAfterFailure(t *testing.T) {
	p := newTunnelPair(t)
	p.runPods(t, map[string]string{"far-server-client": "connect to 100.64.1.9:5201: i/o timeout"})
	code, out, errs := p.run(t, "bench", "network")
	if code != exitFailed || !strings.Contains(errs, "i/o timeout") || !strings.Contains(errs, "spillway doctor cloud") ||
		!strings.Contains(out, "✓ temporary namespace is gone") {
		t.Errorf("exit %d:\n%s%s", code, out, errs)
	}
	if left := p.benchLeftovers(); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestBench_PodsThatNeverRun(t *testing.T) {
	p := newTunnelPair(t)
	code, _, errs := p.run(t, "bench", "network", "--timeout", "1s")
	if code != exitFailed || !strings.Contains(errs, "timed out waiting for pod near-server; it is Pending") {
		t.Errorf("exit %d: %s", code, errs)
	}
	if left := p.benchLeftovers(); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestBench_Errors(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	for _, test := range []struct{ command, want string }{
		{"bench network", "does not borrow from any peer"},
		{"peer --remote-context cloud", ""},
		{"bench network", `the tunnel of Peering "cloud" is Off`},
		{"bench network --duration 0s", "--duration 0s is out of range"},
		{"peer --remote-context cloud --tunnel External", ""},
		{"bench network", "uses a spillwayd image"},
		{"bench network --context cloud", "does not borrow from any peer"},
	} {
		t.Run(test.command, func(t *testing.T) {
			code, out, errs := p.run(t, strings.Fields(test.command)...)
			if (code == 0) != (test.want == "") || !strings.Contains(errs, test.want) {
				t.Errorf("%s: exit %d, want %q\n%s%s", test.command, code, test.want, out, errs)
			}
		})
	}
}

func TestDoctor_PodToPod(t *testing.T) {
	for name, test := range map[string]struct {
		failures map[string]string
		want     string
	}{
		"both ways":         {nil, "both ways, 12.0 ms round trip"},
		"canary":            {map[string]string{"canary-0-0": "no such host"}, "DNS fails on node 192.0.2.7: no such host"},
		"to the provider":   {map[string]string{"near-client": "i/o timeout"}, "a pod of the consumer does not reach one at the provider"},
		"from the provider": {map[string]string{"far-client": "i/o timeout"}, "a pod at the provider does not reach one of the consumer"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newTunnelPair(t)
			p.Home.PutYAML(t, "/api/v1/nodes/spillway-cloud", `{metadata: {name: spillway-cloud, labels: {spillway.dev/peer: cloud}},
  status: {conditions: [{type: Ready, status: "True"}]}}`)
			p.runPods(t, test.failures)
			_, out, errs := p.run(t, "doctor", "--remote-context", "cloud", "--pods")
			if !strings.Contains(out, test.want) {
				t.Errorf("output lacks %q:\n%s%s", test.want, out, errs)
			}
			if left := p.benchLeftovers(); len(left) > 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
}
