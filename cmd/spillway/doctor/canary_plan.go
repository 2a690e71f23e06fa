package doctor

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxCanaries limits the canaries of one pool. A single one could land on the gateway, and so miss a filter between
// nodes.
const maxCanaries = 10

// poolTest is the test of one pool with canaries.
type poolTest struct {
	node      *corev1.Node // the virtual node
	canaries  int
	skip      string // why the pool gets no canary
	needsNode bool   // the pool has no node, and can get one
	canGrow   bool
	// growthTimeout is how long the canaries wait for a new node. It is zero unless the user allows one.
	growthTimeout time.Duration
	pods          []*corev1.Pod // the last state of each canary
	errors        []string      // of canaries that could not be created or watched
}

// planCanaries returns a test for each virtual node of the consumer's Peering. Unless mayGrow is true, a pool without
// nodes gets no canary.
func planCanaries(consumer clusterState, mayGrow bool) []*poolTest {
	var tests []*poolTest
	for i := range consumer.virtualNodes {
		if node := &consumer.virtualNodes[i]; node.Labels[v1alpha1.LabelPeer] == consumer.peering.Name {
			tests = append(tests, planPool(node, mayGrow))
		}
	}

	slices.SortFunc(tests, func(a, b *poolTest) int { return strings.Compare(a.node.Name, b.node.Name) })
	return tests
}

func planPool(node *corev1.Node, mayGrow bool) *poolTest {
	capacity := v1alpha1.PoolCapacity{Nodes: 1} // an older provider publishes none
	if info := nodepool.InfoOf(node); info != nil {
		capacity = info.PoolCapacity
	}

	test := &poolTest{node: node, canGrow: capacity.Grows != nil}
	if mayGrow {
		test.growthTimeout = capacity.Grows.Timeout()
	}

	switch {
	case !cluster.IsNodeReady(node):
		test.skip = "its virtual node is not Ready"
	case node.Spec.Unschedulable:
		test.skip = "its virtual node is cordoned"
	case node.Labels[corev1.LabelOSStable] == string(corev1.Windows):
		test.skip = "the canary runs only on Linux"
	case capacity.Nodes > 0:
		test.canaries = min(int(capacity.Nodes), maxCanaries)
	case !test.canGrow:
		test.skip = "it has no node"
	case mayGrow:
		test.needsNode = true
		test.canaries = 1
	default:
		test.needsNode = true
		test.skip = "it has no node; --yes lets it add one"
	}
	return test
}

// poolsThatNeedNodes names the pools that a canary would make grow.
func poolsThatNeedNodes(consumer clusterState) []string {
	var names []string
	for _, test := range planCanaries(consumer, false) {
		if test.needsNode {
			names = append(names, nodepool.PlaceName(test.node))
		}
	}
	return names
}
