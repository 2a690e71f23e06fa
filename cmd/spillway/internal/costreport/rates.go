package costreport

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/cost"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// requestTimeout limits each request to the API server or to Prometheus.
const requestTimeout = 12 * cluster.RequestTimeout

// currentRates reports the hourly cost of the pods that are in peers now.
func currentRates(ctx context.Context, ref cluster.KubeconfigRef, namespace string) (report, error) {
	c, err := cluster.Open(ref, "cluster")
	if err != nil {
		return report{}, err
	}
	if err := cluster.Probe(ctx, c); err != nil {
		return report{}, err
	}
	peerings, nodes, warnings, err := listPeers(ctx, c)
	if err != nil {
		return report{}, err
	}
	var pods []*corev1.Pod
	for _, node := range nodes {
		listCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		list, err := c.Kube.CoreV1().Pods(namespace).List(listCtx, cluster.OnNode(node.Name))
		cancel()
		if apierrors.IsForbidden(err) && namespace == "" {
			return report{}, console.Problemf("Name one of your namespaces with -n.", "you may not list the pods of all namespaces in %s", c.Title())
		}
		if err != nil {
			return report{}, cluster.WrapError(c, "list pods", err)
		}
		pods = append(pods, cluster.Pointers(list.Items)...)
	}
	var rows []row
	for _, rate := range cost.Rates(peerings, nodes, pods) {
		r := row{Key: rate.Key, Pods: rate.Pods, Usage: rate.Requests, Unpriced: rate.Unpriced}
		if rate.Currency != "" && (len(rate.Unpriced) == 0 || len(rate.Unpriced) < len(rate.Requests)) {
			r.Currency, r.Cost = rate.Currency, &rate.PerHour
		}
		rows = append(rows, r)
	}
	return newReport(nil, rows, warnings), nil
}

// listPeers returns the Peerings and the virtual nodes. The permission to list either is enough.
func listPeers(ctx context.Context, c *cluster.Cluster) (peerings []*v1alpha1.Peering, nodes []*corev1.Node, warnings []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	peeringList, err := cluster.IgnoreForbidden(c.Peerings.List(ctx, metav1.ListOptions{}))
	if err != nil {
		return nil, nil, nil, cluster.WrapError(c, "list Peerings", err)
	}
	nodeList, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer}))
	if err != nil {
		return nil, nil, nil, cluster.WrapError(c, "list the virtual nodes", err)
	}
	const action = "Ask an administrator to bind the ClusterRole spillway-view to you with a ClusterRoleBinding, or use --prometheus."
	switch {
	case peeringList == nil && nodeList == nil:
		return nil, nil, nil, console.Problemf(action,
			"you may list neither Peerings nor nodes in %s, so the prices and the virtual nodes are unknown", c.Title())
	case peeringList == nil:
		return nil, cluster.Pointers(nodeList.Items), []string{"You may not list Peerings, so all prices are unknown. " + action}, nil
	case nodeList == nil:
		return cluster.Pointers(peeringList.Items), cost.NodesOf(peeringList.Items), nil, nil
	}
	return cluster.Pointers(peeringList.Items), cluster.Pointers(nodeList.Items), nil, nil
}
