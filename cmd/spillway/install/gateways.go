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
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// GatewayInstalled is the value of the gateway label on nodes that install chose: uninstall takes it away again.
	GatewayInstalled = "installed"

	// chosenGateways is how many nodes are chosen: one carries the traffic, the other stands by.
	chosenGateways = 2

	labelControlPlane = "node-role.kubernetes.io/control-plane"
)

// chooseGateways says which nodes are to be labelled as gateways.
func (i *installRun) chooseGateways() ([]string, error) {
	if i.wish.noTunnel || i.wish.command == "upgrade" {
		return nil, nil
	}
	return pickGateways(i.facts.nodes, i.wish.gatewayNodes)
}

// pickGateways says which of nodes are to be labelled: those that the user named and that are none yet, or, when none is
// labelled and none named, the first Ready workers by name.
func pickGateways(nodes []corev1.Node, said []string) ([]string, error) {
	if len(said) > 0 {
		return namedGateways(nodes, said)
	}
	if slices.ContainsFunc(nodes, func(n corev1.Node) bool { return cluster.IsGateway(&n) }) {
		return nil, nil
	}
	var workers, masters []string
	for i := range nodes {
		node := &nodes[i]
		switch {
		case unfitGateway(node) != "":
		case isControlPlane(node):
			masters = append(masters, node.Name)
		default:
			workers = append(workers, node.Name)
		}
	}
	if len(workers) == 0 {
		workers = masters // a cluster of one node
	}
	slices.Sort(workers)
	return workers[:min(len(workers), chosenGateways)], nil
}

func namedGateways(nodes []corev1.Node, said []string) ([]string, error) {
	var wanted, known []string
	byName := map[string]*corev1.Node{}
	for i := range nodes {
		if !cluster.IsVirtual(&nodes[i]) {
			byName[nodes[i].Name] = &nodes[i]
			known = append(known, nodes[i].Name)
		}
	}
	slices.Sort(known)
	for _, name := range said {
		node := byName[name]
		if node == nil {
			return nil, console.Problemf("There are: "+console.OrDash(strings.Join(known, ", "))+".", "--gateway-nodes names %q, and there is no such node", name)
		}
		if why := unfitGateway(node); why != "" && why != "it is not Ready" {
			return nil, console.Problemf("Name another.", "node %s cannot be a gateway: %s", name, why)
		}
		if !cluster.IsGateway(node) && !slices.Contains(wanted, name) {
			wanted = append(wanted, name)
		}
	}
	return wanted, nil
}

// unfitGateway says why node is not to be a gateway; empty: it may.
func unfitGateway(node *corev1.Node) string {
	switch {
	case cluster.IsVirtual(node):
		return "it is a virtual node"
	case node.Status.NodeInfo.OperatingSystem != "" && node.Status.NodeInfo.OperatingSystem != "linux":
		return "its operating system is " + node.Status.NodeInfo.OperatingSystem
	case node.Spec.Unschedulable:
		return "it is cordoned"
	case !cluster.IsNodeReady(node):
		return "it is not Ready"
	}
	return ""
}

func isControlPlane(node *corev1.Node) bool {
	_, labelled := node.Labels[labelControlPlane]
	tainted := slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == labelControlPlane })
	return labelled || tainted
}

// labelGateways labels the nodes that were chosen.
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

// LabelNode sets the gateway label of a node; takes it away for the empty value.
func LabelNode(ctx context.Context, c *cluster.Cluster, name, value string) error {
	var wanted any
	if value != "" {
		wanted = value
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"labels": map[string]any{v1alpha1.LabelGateway: wanted}}})
	if err != nil {
		return fmt.Errorf("encode label of node %s: %w", name, err)
	}
	_, err = c.Kube.CoreV1().Nodes().Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: ManagerInstall})
	return cluster.WrapError(c, "label node "+name, err)
}
