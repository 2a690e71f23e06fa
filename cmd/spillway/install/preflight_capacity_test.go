package install

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
)

func resourceList(cpu, memory, pods string) corev1.ResourceList {
	return corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourceMemory: resource.MustParse(memory),
		corev1.ResourcePods: resource.MustParse(pods),
	}
}

func TestCheckCapacity(t *testing.T) {
	sized := func(n *corev1.Node) { n.Status.Allocatable = resourceList("2", "4Gi", "110") }
	for name, row := range map[string]struct {
		used    corev1.ResourceList
		release string
		want    string // part of the message
	}{
		"empty":       {nil, "", "every node has capacity"},
		"just enough": {resourceList("1980m", "4056Mi", "109"), "", "every node has capacity"},
		"no CPU": {resourceList("1990m", "1Gi", "20"), "",
			"1 node has no capacity for an agent, which requests 20m of CPU and 40Mi of memory: a"},
		"no memory":                   {resourceList("1", "4Gi", "20"), "", "1 node has no capacity"},
		"at the pod limit":            {resourceList("1", "1Gi", "110"), "", "1 node has no capacity"},
		"full, but already installed": {resourceList("2", "4Gi", "110"), "deployed", "already installed"},
	} {
		t.Run(name, func(t *testing.T) {
			f := healthyState()
			f.nodes = []corev1.Node{clustertest.RealNode("a", sized), clustertest.RealNode("b", sized)}
			f.requested = map[string]corev1.ResourceList{"a": row.used}
			f.releaseStatus = row.release
			if got := checkCapacity(f); !strings.Contains(got.Message, row.want) {
				t.Errorf("got %q, want %q", got.Message, row.want)
			}
		})
	}
}

func TestAgentRequests(t *testing.T) {
	requests := func(all map[string]any) map[string]any {
		return map[string]any{"node": map[string]any{"resources": map[string]any{"requests": all}}}
	}
	got := agentRequests(requests(map[string]any{"cpu": "20m", "memory": "40Mi"}), requests(map[string]any{"cpu": "5m"}))
	cpu := got[corev1.ResourceCPU]
	memory := got[corev1.ResourceMemory]
	if cpu.String() != "5m" || memory.String() != "40Mi" {
		t.Errorf("got %s of CPU and %s of memory", cpu.String(), memory.String())
	}
}
