package install

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/nodegroups"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// GatewayInstalled is the value of the gateway label on nodes that install chose. uninstall removes labels with
	// this value.
	GatewayInstalled = v1alpha1.GatewayManaged

	// defaultGatewayCount allows for one active gateway and one standby.
	defaultGatewayCount = 2

	labelControlPlane = "node-role.kubernetes.io/control-plane"

	// reasonNotReady excludes a node from the automatic choice, but not from --gateway-nodes.
	reasonNotReady = "it is not Ready"
)

// chooseGateways returns the nodes to label as gateways. For a new release, it also adds their node group to the values,
// so that the controller replaces them within it.
func (i *installRun) chooseGateways() ([]string, error) {
	if i.options.noTunnel || i.options.command == "upgrade" {
		return nil, nil
	}

	network, _ := i.values["network"].(map[string]any)
	given, _ := network["gatewayNodeSelector"].(map[string]any)
	nodes := i.state.nodes
	if len(i.options.gatewayNodes) == 0 {
		nodes = slices.DeleteFunc(slices.Clone(nodes), func(n corev1.Node) bool { return !cluster.IsGateway(&n) && !isInGroup(&n, given) })
	}

	gateways, err := pickGateways(nodes, i.options.gatewayNodes)
	if err != nil || len(gateways) == 0 || len(given) > 0 {
		return gateways, err
	}

	key, value := commonGroup(nodes, gateways)
	if key == "" && len(i.options.gatewayNodes) == 0 {
		key = corev1.LabelOSStable
		value = "linux"
	}
	if key == "" || i.wasEverDeployed() {
		i.steps.Note("These gateways are not replaced when their nodes are. To change that, set network.gatewayNodeSelector to the labels of a node group.")
		return gateways, nil
	}

	i.values = MergeValues(i.values, map[string]any{"network": map[string]any{"gatewayNodeSelector": map[string]any{key: value}}})
	i.steps.Note("Spillway keeps its gateways among the nodes with %s=%s, so each of them may get the tunnel's keys (network.gatewayNodeSelector).", key, value)
	return gateways, nil
}

func isInGroup(node *corev1.Node, selector map[string]any) bool {
	for key, want := range selector {
		if value, labeled := node.Labels[key]; want != nil && (!labeled || value != fmt.Sprint(want)) {
			return false
		}
	}
	return true
}

// commonGroup returns the label of the node group that the named nodes are in, or empty strings if there is none.
func commonGroup(nodes []corev1.Node, names []string) (key, value string) {
	groups := map[[2]string]bool{}
	for i := range nodes {
		if slices.Contains(names, nodes[i].Name) {
			key, value = nodegroups.GroupLabel(&nodes[i])
			groups[[2]string{key, value}] = true
		}
	}

	if len(groups) != 1 {
		return "", ""
	}
	return key, value
}

// pickGateways returns the nodes to label: the requested nodes that are not gateways yet. If none is requested and the
// cluster has no gateway, it returns the first Ready nodes by name of one node group. It prefers workers, then permanent
// nodes, then a group with a node for a standby.
func pickGateways(nodes []corev1.Node, requested []string) ([]string, error) {
	if len(requested) > 0 {
		return namedGateways(nodes, requested)
	}
	if slices.ContainsFunc(nodes, func(n corev1.Node) bool { return cluster.IsGateway(&n) }) {
		return nil, nil
	}

	type group struct {
		rank  int
		label string
	}

	groups := map[group][]string{}
	for i := range nodes {
		node := &nodes[i]
		key, value := nodegroups.GroupLabel(node)
		g := group{label: key + "=" + value}
		switch {
		case ineligibleReason(node) != "":
			continue
		case isControlPlane(node):
			g.rank = 2 // for example, a single-node cluster
		case nodegroups.IsTemporary(node):
			g.rank = 1
		}

		names := slices.Sorted(slices.Values(append(groups[g], node.Name)))
		groups[g] = names[:min(len(names), defaultGatewayCount)]
	}

	if len(groups) == 0 {
		return nil, nil
	}

	return groups[slices.MinFunc(slices.Collect(maps.Keys(groups)), func(a, b group) int {
		return cmp.Or(a.rank-b.rank, len(groups[b])-len(groups[a]), slices.Compare(groups[a], groups[b]))
	})], nil
}

func namedGateways(nodes []corev1.Node, requested []string) ([]string, error) {
	var toLabel, known []string
	byName := map[string]*corev1.Node{}
	for i := range nodes {
		if !cluster.IsVirtual(&nodes[i]) {
			byName[nodes[i].Name] = &nodes[i]
			known = append(known, nodes[i].Name)
		}
	}

	slices.Sort(known)
	for _, name := range requested {
		node := byName[name]
		if node == nil {
			return nil, console.Problemf("There are: "+console.OrDash(strings.Join(known, ", "))+".",
				"--gateway-nodes: node %q does not exist", name)
		}
		if reason := ineligibleReason(node); reason != "" && reason != reasonNotReady {
			return nil, console.Problemf("Choose another node.", "node %s cannot be a gateway: %s", name, reason)
		}
		if !cluster.IsGateway(node) && !slices.Contains(toLabel, name) {
			toLabel = append(toLabel, name)
		}
	}

	return toLabel, nil
}

// ineligibleReason returns why node cannot be a gateway, or "" if it can.
func ineligibleReason(node *corev1.Node) string {
	switch {
	case cluster.IsVirtual(node):
		return "it is a virtual node"
	case node.Status.NodeInfo.OperatingSystem != "" && node.Status.NodeInfo.OperatingSystem != "linux":
		return "its operating system is " + node.Status.NodeInfo.OperatingSystem
	case node.Spec.Unschedulable:
		return "it is cordoned"
	case !cluster.IsNodeReady(node):
		return reasonNotReady
	}

	return ""
}

func isControlPlane(node *corev1.Node) bool {
	_, labelled := node.Labels[labelControlPlane]
	tainted := slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == labelControlPlane })
	return labelled || tainted
}

func (i *installRun) labelGateways(ctx context.Context) error {
	if len(i.gateways) == 0 {
		return nil
	}

	return i.steps.Run("the tunnel has gateways", func() (string, error) {
		for _, name := range i.gateways {
			if err := LabelNode(ctx, i.home, name, GatewayInstalled); err != nil {
				return "", err
			}
			i.steps.Changed = true
		}
		return strings.Join(i.gateways, ", "), nil
	})
}

// LabelNode sets the gateway label of a node. An empty value removes the label.
func LabelNode(ctx context.Context, c *cluster.Cluster, name, value string) error {
	var toLabel any
	if value != "" {
		toLabel = value
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"labels": map[string]any{v1alpha1.LabelGateway: toLabel}}})
	if err != nil {
		return fmt.Errorf("encode label of node %s: %w", name, err)
	}
	_, err = c.Kube.CoreV1().Nodes().Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: ManagerInstall})
	return cluster.WrapError(c, "label node "+name, err)
}
