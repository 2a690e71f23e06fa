package install

import (
	"context"
	"encoding/json"
	"fmt"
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
	GatewayInstalled = "installed"

	// defaultGatewayCount allows for one active gateway and one standby.
	defaultGatewayCount = 2

	labelControlPlane = "node-role.kubernetes.io/control-plane"

	// reasonNotReady excludes a node from the automatic choice, but not from --gateway-nodes.
	reasonNotReady = "it is not Ready"
)

// chooseGateways returns the nodes to label as gateways.
func (i *installRun) chooseGateways() ([]string, error) {
	if i.options.noTunnel || i.options.command == "upgrade" {
		return nil, nil
	}
	gateways, err := pickGateways(i.state.nodes, i.options.gatewayNodes)
	if allGatewaysTemporary(i.state.nodes, gateways) {
		i.steps.Note("All gateways are spot nodes or Karpenter's nodes, and the tunnel fails when they are replaced. "+
			"Label a permanent node with %s, or add that label to the template of their node group.", v1alpha1.LabelGateway)
	}
	return gateways, err
}

// allGatewaysTemporary reports whether nodes are added as gateways, and neither they nor an existing gateway are permanent.
func allGatewaysTemporary(nodes []corev1.Node, added []string) bool {
	return len(added) > 0 && !slices.ContainsFunc(nodes, func(n corev1.Node) bool {
		return (cluster.IsGateway(&n) || slices.Contains(added, n.Name)) && !nodegroups.IsTemporary(&n)
	})
}

// pickGateways returns the nodes to label: the requested nodes that are not gateways yet. If none is requested and the
// cluster has no gateway, it returns the first Ready workers by name. Temporary nodes come last, because a replacement
// does not inherit the label.
func pickGateways(nodes []corev1.Node, requested []string) ([]string, error) {
	if len(requested) > 0 {
		return namedGateways(nodes, requested)
	}
	if slices.ContainsFunc(nodes, func(n corev1.Node) bool { return cluster.IsGateway(&n) }) {
		return nil, nil
	}
	var workers, temporary, controlPlane []string
	for i := range nodes {
		node := &nodes[i]
		switch {
		case ineligibleReason(node) != "":
		case isControlPlane(node):
			controlPlane = append(controlPlane, node.Name)
		case nodegroups.IsTemporary(node):
			temporary = append(temporary, node.Name)
		default:
			workers = append(workers, node.Name)
		}
	}
	workers = slices.Concat(slices.Sorted(slices.Values(workers)), slices.Sorted(slices.Values(temporary)))
	if len(workers) == 0 {
		workers = slices.Sorted(slices.Values(controlPlane)) // for example, a single-node cluster
	}
	return workers[:min(len(workers), defaultGatewayCount)], nil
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
