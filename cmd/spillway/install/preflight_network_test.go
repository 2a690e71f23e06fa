package install

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestCheckCIDRs_ConfiguredPodCIDRs(t *testing.T) {
	pod := func(node, ip string, hostNetwork bool) corev1.Pod {
		return corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: ip}, Spec: corev1.PodSpec{NodeName: node, HostNetwork: hostNetwork},
			Status: corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: ip}}}}
	}
	pods := []corev1.Pod{pod("a", "10.224.0.4", true), pod("virtual", "10.225.0.9", false),
		pod("a", "10.244.0.5", false), pod("b", "10.244.1.5", false)}
	wrong := map[string]any{"network": map[string]any{"podRanges": []any{"10.224.0.0/12"}}}

	chart, err := charts.Load()
	if err != nil {
		t.Fatal(err)
	}

	for name, row := range map[string]struct {
		set     string
		release map[string]any
		pods    []corev1.Pod
		want    string
	}{
		"all pods":                             {"{10.244.0.0/16}", nil, pods, console.LevelOK},
		"some pods":                            {"{10.244.0.0/24}", nil, pods, console.LevelWarning},
		"only host network and offloaded pods": {"{10.224.0.0/12}", nil, pods, console.LevelProblem},
		"no pod on the pod network yet":        {"{10.1.0.0/16}", nil, pods[:2], console.LevelOK},
		"an upgrade keeps a wrong value":       {"{10.224.0.0/12}", wrong, pods, console.LevelWarning},
		"an upgrade sets a wrong value":        {"{10.1.0.0/16}", wrong, pods, console.LevelProblem},
		"an upgrade follows the advice":        {"null", wrong, pods, console.LevelOK},
	} {
		t.Run(name, func(t *testing.T) {
			values, err := valueFlags{set: []string{"network.podRanges=" + row.set}}.read()
			if err != nil {
				t.Fatal(err)
			}

			values = MergeValues(values, row.release)
			if err := checkValues(chart, values); err != nil {
				t.Fatal(err)
			}

			g := &collector{cluster: &cluster.Cluster{Kube: fake.NewClientset(&corev1.PodList{Items: row.pods})},
				finder: podnet.NewFinder(func() {}), state: healthyState()}
			g.state.nodes = append(g.state.nodes, clustertest.RealNode("virtual", clustertest.Labelled(v1alpha1.LabelPeer, "west")))
			if err := g.readPods(t.Context()); err != nil {
				t.Fatal(err)
			}

			g.state.applyValues(values)
			g.state.releasePodCIDRs = configuredCIDRs(row.release, "podRanges")
			if got := checkCIDRs(g.state); got.Level != row.want {
				t.Errorf("level %q, want %q: %s", got.Level, row.want, got)
			}
		})
	}
}
