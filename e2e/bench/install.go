//go:build linux

package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const tunnelTimeout = 5 * time.Minute

// startClusters starts the lab, and installs the chart with its defaults.
func (b *testbed) startClusters(ctx context.Context, o options, logger *progressLogger, audit bool) (consumer, provider *rest.Config, err error) {
	dir, err := lab.BuildSpillway(ctx, logger)
	if err != nil {
		return nil, nil, err
	}

	b.cli = filepath.Join(dir, "spillway")
	b.node = virtualNode(providerName)
	simulated := []lab.NodeGroup{{Count: max(minNodes, o.maxPods()/podsPerNode+1)}}
	var clusters []lab.ClusterOptions
	for i, name := range append([]string{consumerName, providerName}, o.controls()...) {
		clusters = append(clusters, lab.ClusterOptions{Name: name, Real: 1, Simulated: simulated, WithoutSpillway: i > 1})
	}

	b.lab, err = lab.Up(ctx, lab.Options{InCluster: true, Progress: logger, Audit: audit, Profiling: o.profileDir != "", Clusters: clusters})
	if err != nil {
		return nil, nil, err
	}
	if err := b.scheduleOn(ctx, true); err != nil { // Spillway's pods
		return nil, nil, err
	}

	spillway := lab.SpillwayOptions{
		InCluster: true, Agents: true, CLI: b.cli, Binary: filepath.Join(dir, lab.Spillwayd), Values: profileValues(o.profileDir),
	}
	if err := b.lab.StartSpillway(ctx, spillway); err != nil {
		return nil, nil, err
	}
	if err := b.scheduleOn(ctx, false); err != nil { // the measured pods
		return nil, nil, err
	}
	return b.lab.Cluster(consumerName).Config(), b.lab.Cluster(providerName).Config(), nil
}

// peerWithTunnel peers the clusters through the link to the provider, and returns when the tunnel is up.
func (b *testbed) peerWithTunnel(ctx context.Context, logger *progressLogger) error {
	if err := b.peer(ctx, consumerName, providerName); err != nil {
		return err
	}
	for _, c := range b.clusters() {
		if err := waitForTunnel(ctx, c.labCluster); err != nil {
			return err
		}
	}
	logger.printf("peered: %s is a virtual node of %s, and the tunnel is up", providerName, consumerName)
	return nil
}

func virtualNode(peer string) string { return "spillway-" + peer }

func isRealNode(name string) bool { return strings.Contains(name, "-real-") }

// scheduleOn leaves either the real or the simulated nodes of all clusters schedulable, and cordons the others.
func (b *testbed) scheduleOn(ctx context.Context, realNodes bool) error {
	for _, c := range b.lab.Clusters() {
		client, err := kubernetes.NewForConfig(c.Config())
		if err != nil {
			return fmt.Errorf("create a client for %s: %w", c.Name(), err)
		}

		nodes, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
		if err != nil {
			return fmt.Errorf("list the nodes of %s: %w", c.Name(), err)
		}

		for _, node := range nodes.Items {
			patch := fmt.Appendf(nil, `{"spec":{"unschedulable":%t}}`, isRealNode(node.Name) != realNodes)
			if _, err := client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
				return fmt.Errorf("patch node %s: %w", node.Name, err)
			}
		}
	}

	return nil
}

// peer runs `spillway peer`.
func (b *testbed) peer(ctx context.Context, consumer, provider string) error {
	peer := exec.CommandContext(ctx, b.cli, "peer", "--kubeconfig", b.lab.Kubeconfig(),
		"--context", consumer, "--remote-context", provider, "--timeout", tunnelTimeout.String())
	if out, err := peer.CombinedOutput(); err != nil {
		return fmt.Errorf("peer %s with %s: %w\n%s", consumer, provider, err, out)
	}
	return nil
}

// waitForTunnel waits until the cluster's only Peering has the condition TunnelUp.
func waitForTunnel(ctx context.Context, c *lab.Cluster) error {
	peerings, err := peeringclient.New(c.Config())
	if err != nil {
		return fmt.Errorf("create a client for %s: %w", c.Name(), err)
	}

	var condition *metav1.Condition
	err = wait.PollUntilContextTimeout(ctx, 200*time.Millisecond, tunnelTimeout, true, func(ctx context.Context) (bool, error) {
		list, err := peerings.List(ctx, metav1.ListOptions{})
		if err != nil || len(list.Items) != 1 {
			return false, err
		}
		condition = meta.FindStatusCondition(list.Items[0].Status.Conditions, v1alpha1.ConditionTunnelUp)
		return condition != nil && condition.Status == metav1.ConditionTrue, nil
	})
	if err != nil {
		return fmt.Errorf("wait for the tunnel of %s (TunnelUp is %v): %w", c.Name(), condition, err)
	}

	return nil
}
