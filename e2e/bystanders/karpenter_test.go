//go:build linux

package bystanders

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

//go:embed testdata/karpenter.yaml
var karpenterWorkloads []byte

// TestKarpenter expects the same provisioning and consolidation in a cluster with a peering as in one without.
func TestKarpenter(t *testing.T) {
	static := []lab.NodeGroup{{Count: 1, Capacity: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("2")}}}
	ctx := t.Context()
	f := newFixture(t,
		lab.ClusterOptions{Name: controlName, Simulated: static, Karpenter: true},
		lab.ClusterOptions{Name: consumerName, Simulated: static, Karpenter: true},
		lab.ClusterOptions{Name: providerName, Simulated: []lab.NodeGroup{{Count: 1}}},
	)
	f.clusters = f.clusters[:2]
	f.peerWithDeniedGuard(t)
	t.Run("guards of version 0.2 are replaced", f.upgradeGuards)

	f.forEachCluster(t, func(c *cluster) error {
		if err := errors.Join(c.restrictNodePool(ctx), c.Apply(ctx, karpenterWorkloads)); err != nil {
			return err
		}
		_, err := c.awaitPlacement(ctx, "static: dns dns dns filler")
		return err
	})
	f.forEachCluster(t, func(c *cluster) error {
		err := errors.Join(c.scale(ctx, "shop", "operator", 1), c.scale(ctx, "bank", "ledger", 1), c.scale(ctx, "shop", "web", 1))
		if err != nil {
			return err
		}
		before, err := c.awaitPlacement(ctx, "karpenter: ledger", "karpenter: operator", "karpenter: web", "static: dns dns dns filler")
		if err != nil {
			return fmt.Errorf("provisioning: %w", err)
		}
		if err := c.scale(ctx, "shop", "filler", 0); err != nil {
			return err
		}
		after, err := c.awaitPlacement(ctx, "karpenter: ledger", "karpenter: operator", "static: dns dns dns web")
		if err != nil {
			return fmt.Errorf("consolidation onto a node that Karpenter does not manage: %w", err)
		}
		for name := range after {
			if before[name] == "" {
				return fmt.Errorf("consolidation replaced a node whose pods fit nowhere else: %v became %v", before, after)
			}
		}
		return nil
	})
}

// restrictNodePool leaves Karpenter one node size, so that its result does not depend on how it batches pods.
func (c *cluster) restrictNodePool(ctx context.Context) error {
	const patch = `[{"op": "add", "path": "/spec/template/spec/requirements/-",
		"value": {"key": "karpenter.kwok.sh/instance-cpu", "operator": "In", "values": ["4"]}}]`
	return c.patchNodePool(ctx, patch)
}

// triggerConsolidation changes the NodePool's limit, at most every five seconds. If Karpenter evaluates the cluster
// while a new node is not yet a candidate, it does so again only after such a change, or after five minutes.
func (c *cluster) triggerConsolidation(ctx context.Context) error {
	return c.patchNodePool(ctx, fmt.Sprintf(`[{"op": "replace", "path": "/spec/limits/cpu", "value": %d}]`, 1000+time.Now().Second()/5))
}

func (c *cluster) patchNodePool(ctx context.Context, patch string) error {
	_, err := dynamic.NewForConfigOrDie(c.Config()).Resource(lab.NodePools()).Patch(ctx, "default", types.JSONPatchType,
		[]byte(patch), metav1.PatchOptions{})
	return err
}

// awaitPlacement waits until the sorted values of placement are want.
func (c *cluster) awaitPlacement(ctx context.Context, want ...string) (got map[string]string, err error) {
	err = framework.PollUntil(ctx, timeout, func(ctx context.Context) (err error) {
		if err := c.triggerConsolidation(ctx); err != nil {
			return err
		}
		if got, err = c.placement(ctx); err != nil {
			return err
		}
		if diff := cmp.Diff(want, slices.Sorted(maps.Values(got))); diff != "" {
			return fmt.Errorf("nodes and their pods (-want +got):\n%s", diff)
		}
		return nil
	})
	if err != nil {
		log, _ := os.ReadFile(c.Component(lab.Karpenter).Log())
		err = fmt.Errorf("%w\nKarpenter's log ends with:\n%s", err, log[max(0, len(log)-4000):])
	}

	return got, err
}

// placement describes each node, by name, with its kind and the apps on it. An empty virtual node is left out.
func (c *cluster) placement(ctx context.Context) (map[string]string, error) {
	nodes, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, err
	}

	pods, err := c.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{LabelSelector: "app"})
	if err != nil {
		return nil, err
	}

	apps := map[string][]string{}
	out := map[string]string{}
	for _, pod := range pods.Items {
		apps[pod.Spec.NodeName] = append(apps[pod.Spec.NodeName], pod.Labels["app"])
	}

	for _, node := range nodes.Items {
		kind := "static"
		managed := node.Labels["karpenter.sh/nodepool"] != ""
		peer := node.Labels[v1alpha1.LabelPeer] != ""
		switch {
		case managed && peer:
			kind = "karpenter, labeled as virtual"
		case managed:
			kind = "karpenter"
		case peer:
			kind = "virtual"
		}

		if kind != "virtual" || len(apps[node.Name]) > 0 {
			out[node.Name] = kind + ": " + strings.Join(apps[node.Name], " ")
		}
	}

	return out, nil
}
