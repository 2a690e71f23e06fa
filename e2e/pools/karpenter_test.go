//go:build linux

package pools

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	nodePoolLabel = "karpenter.sh/nodepool"
	comeHomeSoon  = "comeHome: {stabilization: 2s, headroomPercent: 0, maxConcurrent: 20}"
)

func newKarpenterScenario(t *testing.T) *scenario {
	t.Helper()
	t.Parallel()
	f := shared.Get(t)
	return newScenarioOf(t, f.home, f.cloud)
}

// addNodePool lets Karpenter add nodes of one instance type to a pool, up to a number of CPUs. It returns the name of
// the NodePool.
func (s *scenario) addNodePool(pool, instanceType string, cpu int) string {
	s.Helper()
	return s.addNodePoolOf(pool, instanceType, "on-demand", cpu)
}

// addNodePoolOf is addNodePool for lists of instance types and capacity types.
func (s *scenario) addNodePoolOf(pool, instanceType, capacityType string, cpu int) string {
	s.Helper()
	name := s.ns + "-" + pool
	taints := ""
	if instanceType == "gpu" {
		taints = "{key: " + gpu + ", value: present, effect: NoSchedule}"
	}

	s.apply(s.cloud, `{apiVersion: karpenter.sh/v1, kind: NodePool, metadata: {name: %[6]s}, spec: {limits: {cpu: %[2]d},
		disruption: {consolidationPolicy: WhenEmpty, consolidateAfter: 1s, budgets: [{nodes: 100%%}]},
		template: {metadata: {labels: {lab.spillway.dev/simulated: "true", case: %[1]s, pool: %[3]s}}, spec: {taints: [%[4]s],
			nodeClassRef: {group: karpenter.kwok.sh, kind: KWOKNodeClass, name: default},
			requirements: [{key: node.kubernetes.io/instance-type, operator: In, values: [%[5]s]},
				{key: karpenter.sh/capacity-type, operator: In, values: [%[7]s]}]}}}}`,
		s.ns, cpu, pool, taints, instanceType, name, capacityType)

	s.Cleanup(func() { s.must(s.nodePools().Delete(s.ctx, name, metav1.DeleteOptions{})) })
	return name
}

func (s *scenario) nodePools() dynamic.ResourceInterface {
	return dynamic.NewForConfigOrDie(s.cloud.Config()).Resource(lab.NodePools())
}

// bought returns the number of NodeClaims of a NodePool.
func (s *scenario) bought(nodePool string) int {
	s.Helper()
	claims := lab.NodePools().GroupVersion().WithResource("nodeclaims")
	list, err := dynamic.NewForConfigOrDie(s.cloud.Config()).Resource(claims).List(s.ctx, metav1.ListOptions{
		LabelSelector: nodePoolLabel + "=" + nodePool,
	})
	s.must(err)
	return len(list.Items)
}

// awaitShrunk waits until only the nodes that the test has added are left. If Karpenter evaluates the cluster while an
// empty node is not yet a candidate, it does so again only after a NodePool changes, or after five minutes.
func (s *scenario) awaitShrunk(nodePool string, static int) {
	s.Helper()
	s.eventually("Karpenter removes its nodes", func(ctx context.Context) error {
		patch := fmt.Appendf(nil, `{"spec":{"weight":%d}}`, 1+time.Now().Second()/5)
		if _, err := s.nodePools().Patch(ctx, nodePool, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			return err
		}
		nodes, err := s.listNodes(ctx, s.cloud)
		if claims := s.bought(nodePool); err == nil && (claims > 0 || len(nodes) != static) {
			err = fmt.Errorf("there are %d nodes and %d NodeClaims", len(nodes), claims)
		}
		return err
	})
}

// TestKarpenterPeak fills home with another workload, so that the pods that outlast the peak have to come home.
func TestKarpenterPeak(t *testing.T) {
	s := newKarpenterScenario(t)
	s.addNodes(s.home, nodes{count: 2, cpu: 10})
	nodePool := s.addNodePool("web", "large", 1000)
	at := s.addPool(s.cloud, pool{name: "web", nodes: nodes{count: 1, cpu: 2},
		grows: "upTo: {cpu: 256, memory: 1Ti}, nodeSize: {cpu: 31, memory: 120Gi}"})
	s.burst(comeHomeSoon)
	history := s.record()
	s.deploy(workload{name: "filler", pods: 2, cpu: 10})
	s.await("filler", counts{atHome: 2})
	if n := s.bought(nodePool); n > 0 {
		t.Fatalf("Karpenter bought %d nodes before the peak", n)
	}

	s.deploy(workload{name: "web", pods: 200, cpu: 1})
	s.await("web", counts{at.node: 200})
	s.expectNoneReplaced(history, "web", 200)
	t.Logf("Karpenter bought %d nodes", s.bought(nodePool))

	s.scale("web", 20)
	s.await("web", counts{at.node: 20})
	s.scale("filler", 0)
	s.await("web", counts{atHome: 20})
	s.awaitShrunk(nodePool, 1)
}

func TestKarpenterGPUsFromZero(t *testing.T) {
	s := newKarpenterScenario(t)
	s.addNodes(s.home, nodes{count: 1, cpu: 8, gpus: 2, tainted: true})
	nodePool := s.addNodePool("gpu", "gpu", 1000)
	at := s.addPool(s.cloud, pool{name: "gpu", nodes: nodes{tainted: true},
		grows: "upTo: {cpu: 64, memory: 512Gi, " + gpu + ": 16}, nodeSize: {cpu: 7, memory: 60Gi, " + gpu + ": 4}"})
	s.burst(comeHomeSoon)
	s.deploy(workload{name: "filler", pods: 1, cpu: 1, limits: gpu + ": 2", spec: toleratesGPU})
	s.await("filler", counts{atHome: 1})

	s.deploy(workload{name: "infer", pods: 6, cpu: 1, limits: gpu + ": 1", spec: toleratesGPU})
	s.await("infer", counts{at.node: 6})
	s.expectTwinsOn("infer", nodePoolLabel, nodePool)

	s.scale("infer", 2)
	s.await("infer", counts{at.node: 2})
	s.scale("filler", 0)
	s.await("infer", counts{atHome: 2})
	s.awaitShrunk(nodePool, 0)
}

// TestKarpenterLimit has a NodePool that allows two nodes, for three pods each. Karpenter may exceed a limit
// while its nodes are starting.
func TestKarpenterLimit(t *testing.T) {
	s := newKarpenterScenario(t)
	nodePool := s.addNodePool("web", "small", 8)
	first := s.addPool(s.cloud, pool{name: "web",
		grows: "upTo: {cpu: 64, memory: 256Gi}, nodeSize: {cpu: 3900m, memory: 15Gi}"})
	second := s.addPool(s.mixed, pool{name: "spare", nodes: nodes{count: 1, cpu: 32}})
	s.policy("when: Burst, burst: {after: 1s}, peers: [{name: cloud}, {name: mixed}]")

	s.runJob(workload{name: "batch", pods: 24, cpu: 1})
	s.eventually("the pods that got no node run in the second peer", func(ctx context.Context) error {
		fit := 3 * s.bought(nodePool)
		if fit == 0 {
			return errors.New("there is no NodeClaim")
		}
		return s.placed("batch", counts{first.node: fit, second.node: 24 - fit})(ctx)
	})
	s.awaitEvent("batch", "TakenBack", "cannot add a node")
}

// TestKarpenterBuysNothingForFixedPools has three pods that fit the sum and the largest node, but not the two nodes.
func TestKarpenterBuysNothingForFixedPools(t *testing.T) {
	s := newKarpenterScenario(t)
	fixed := s.addNodePool("fixed", "small", 1000)
	other := s.addNodePool("other", "small", 1000)
	at := s.addPool(s.cloud, pool{name: "fixed", nodes: nodes{count: 2, cpu: 3}})
	s.always()
	s.deploy(workload{name: "web", pods: 3, cpu: 2})
	s.awaitTwin("web", "is unschedulable", isUnschedulable)

	s.createNamespace(s.cloud)
	runOwnPod := func(nodePool string) {
		s.deployIn(s.cloud, workload{name: nodePool, pods: 1, cpu: 1, spec: "nodeSelector: {" + nodePoolLabel + ": " + nodePool + "}"})
		s.awaitTwin(nodePool, "has a node", func(pod corev1.Pod) bool { return pod.Spec.NodeName != "" })
	}
	runOwnPod(other) // Karpenter has now looked at all pending pods, including the twin
	s.awaitStable("web", counts{at.node: 2, hanging: 1})
	if n := s.bought(fixed); n > 0 {
		t.Fatalf("Karpenter bought %d nodes for a pool that does not grow", n)
	}
	runOwnPod(fixed) // and the NodePool works
	s.await("web", counts{at.node: 3})
}
