package install

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
)

func amounts(cpu, memory, pods string) corev1.ResourceList {
	return corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourceMemory: resource.MustParse(memory), corev1.ResourcePods: resource.MustParse(pods),
	}
}

func TestJudgeRoom(t *testing.T) {
	sized := func(n *corev1.Node) { n.Status.Allocatable = amounts("2", "4Gi", "110") }
	for name, row := range map[string]struct {
		used    corev1.ResourceList
		release string
		want    string // in what is said
	}{
		"empty":                        {nil, "", "every node has room"},
		"just enough":                  {amounts("1980m", "4056Mi", "109"), "", "every node has room"},
		"no CPU":                       {amounts("1990m", "1Gi", "20"), "", "1 node has no room for an agent, which asks for 20m of CPU and 40Mi of memory: a"},
		"no memory":                    {amounts("1", "4Gi", "20"), "", "1 node has no room"},
		"as many pods as it takes":     {amounts("1", "1Gi", "110"), "", "1 node has no room"},
		"full, but installed long ago": {amounts("2", "4Gi", "110"), "deployed", "the agents have theirs"},
	} {
		t.Run(name, func(t *testing.T) {
			f := fitFacts()
			f.nodes = []corev1.Node{clustertest.RealNode("a", sized), clustertest.RealNode("b", sized)}
			f.used, f.release = map[string]corev1.ResourceList{"a": row.used}, row.release
			if got := judgeRoom(f); !strings.Contains(got.Message, row.want) {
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
	if cpu, memory := got[corev1.ResourceCPU], got[corev1.ResourceMemory]; cpu.String() != "5m" || memory.String() != "40Mi" {
		t.Errorf("got %s of CPU and %s of memory", cpu.String(), memory.String())
	}
}
