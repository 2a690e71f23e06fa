//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	inspectTimeout = time.Minute
	cleanupTimeout = 5 * time.Minute
)

// clusterPair is the user's two clusters.
type clusterPair struct {
	home, provider *cluster.Cluster
	peer           string // the name of home's Peering
	pool           string
	architectures  []string // of the nodes of both clusters
}

// inspect checks that the clusters can run the scenarios. It only reads.
func inspect(ctx context.Context, o options) (*clusterPair, error) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	home, homeErr := cluster.Open(cluster.KubeconfigRef{Context: o.home}, "cluster")
	provider, providerErr := cluster.Open(cluster.KubeconfigRef{Context: o.provider}, "other cluster")
	if err := errors.Join(homeErr, providerErr); err != nil {
		return nil, err
	}

	architectures := sets.New[string]()
	for _, c := range []*cluster.Cluster{home, provider} {
		nodes, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: corev1.LabelArchStable})
		if err != nil {
			return nil, cluster.WrapError(c, "list nodes", err)
		}
		for _, node := range nodes.Items {
			architectures.Insert(node.Labels[corev1.LabelArchStable])
		}
	}

	peer, err := findPeering(ctx, home, provider)
	if err != nil {
		return nil, err
	}

	pool, err := findPool(ctx, home, peer)
	return &clusterPair{home: home, provider: provider, peer: peer, pool: pool, architectures: sets.List(architectures)}, err
}

// findPool returns a pool that has a node and takes ordinary pods. The scheduler would also choose pools that have
// scaled to zero, and a new node takes longer than the scenarios wait.
func findPool(ctx context.Context, home *cluster.Cluster, peer string) (string, error) {
	nodes, err := cluster.VirtualNodes(ctx, home, peer)
	if err != nil {
		return "", err
	}

	repels := func(t corev1.Taint) bool { return t.Key != v1alpha1.TaintVirtualNode && t.Key != v1alpha1.TaintPool }
	for _, node := range nodes {
		info := nodepool.InfoOf(&node)
		if (info == nil || info.Nodes > 0) && !slices.ContainsFunc(node.Spec.Taints, repels) {
			return node.Labels[v1alpha1.LabelPool], nil
		}
	}
	return "", fmt.Errorf("no pool of %s has a running node and a virtual node without further taints: see spillway status --context %s", peer, home.Context)
}

func findPeering(ctx context.Context, home, provider *cluster.Cluster) (string, error) {
	if err := cluster.ReadID(ctx, provider); err != nil {
		return "", err
	}
	list, err := home.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", cluster.WrapError(home, "list Peerings", err)
	}

	i := slices.IndexFunc(list.Items, func(p v1alpha1.Peering) bool { return p.Spec.ClusterID == provider.ID && p.Spec.Borrow != nil })
	if i < 0 {
		return "", fmt.Errorf("%s does not borrow from %s: check the order of the contexts, or run spillway peer first", home.Context, provider.Context)
	}

	p := &list.Items[i]
	if peerings.ModeOf(p) != v1alpha1.TunnelModeExternal && !meta.IsStatusConditionTrue(p.Status.Conditions, v1alpha1.ConditionTunnelUp) {
		return "", fmt.Errorf("the tunnel is not up: see spillway doctor --context %s --remote-context %s", home.Context, provider.Context)
	}
	// The scenarios recognize an offloaded pod by the name of its node.
	if slices.ContainsFunc(p.Status.Nodes, func(n v1alpha1.VirtualNode) bool { return !strings.HasPrefix(n.Name, "spillway-") }) {
		return "", fmt.Errorf("the scenarios need virtual nodes named spillway-*, and the Peering %s has other names", p.Name)
	}
	return p.Name, nil
}

// cleanUp deletes the namespaces of a run at home, and waits until they and their twins are gone.
func (p *clusterPair) cleanUp(ctx context.Context, prefix string) error {
	fmt.Printf("deleting the namespaces %s*\n", prefix)
	err := framework.PollUntil(ctx, cleanupTimeout, func(ctx context.Context) error {
		atHome, homeErr := namespacesOf(ctx, p.home, prefix)
		inPeer, peerErr := namespacesOf(ctx, p.provider, prefix)
		errs := []error{homeErr, peerErr}
		for _, ns := range atHome {
			if ns.DeletionTimestamp == nil {
				errs = append(errs, p.home.Kube.CoreV1().Namespaces().Delete(ctx, ns.Name, metav1.DeleteOptions{}))
			}
			errs = append(errs, fmt.Errorf("%s still has the namespace %s", p.home.Context, ns.Name))
		}

		for _, ns := range inPeer {
			errs = append(errs, fmt.Errorf("%s still has the namespace %s", p.provider.Context, ns.Name))
		}
		return errors.Join(errs...)
	})
	if err != nil {
		return fmt.Errorf("delete the namespaces %s*: %w", prefix, err)
	}
	return nil
}

// namespacesOf returns the namespaces with a prefix, which their tenant namespaces share.
func namespacesOf(ctx context.Context, c *cluster.Cluster, prefix string) ([]corev1.Namespace, error) {
	list, err := c.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, cluster.WrapError(c, "list namespaces", err)
	}
	return slices.DeleteFunc(list.Items, func(ns corev1.Namespace) bool { return !strings.HasPrefix(ns.Name, prefix) }), nil
}
