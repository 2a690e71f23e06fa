package costreport

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/internal/cost"
	"github.com/spillway-dev/spillway/internal/state"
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

	peerings, nodes, warnings, err := listPeers(ctx, c, namespace)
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
			r.Currency = rate.Currency
			r.Cost = &rate.PerHour
		}
		rows = append(rows, r)
	}

	return newReport(nil, rows, warnings), nil
}

// listPeers returns the Peerings and the virtual nodes. The permission to list either is enough, and so is that to list
// the pods of namespace.
func listPeers(ctx context.Context, c *cluster.Cluster, namespace string) (peerings []*v1alpha1.Peering, nodes []*corev1.Node, warnings []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	live := c.Read(ctx)
	peerings, peeringsKnown := live.Peerings()
	nodes, nodesKnown := live.VirtualNodes()
	if !peeringsKnown && !nodesKnown && namespace != "" {
		var pods []*corev1.Pod
		pods, nodesKnown = live.Pods(namespace)
		nodes = podview.VirtualNodes(podview.Cluster{}.PeersByNode(pods))
		warnings = []string{"You may not list nodes, so pods on a virtual node with a custom name are missing."}
	}

	const action = "Ask an administrator to bind the ClusterRole spillway-view to you with a ClusterRoleBinding, or use --prometheus."
	switch {
	case live.Err() != nil:
		return nil, nil, nil, live.Err()
	case !peeringsKnown && !nodesKnown:
		return nil, nil, nil, console.Problemf("Name one of your namespaces with -n. "+action,
			"you may list neither Peerings nor nodes in %s, so the prices and the virtual nodes are unknown", c.Title())
	case !peeringsKnown:
		return nil, nodes, append(warnings, "You may not list Peerings, so all prices are unknown. "+action), nil
	case !nodesKnown:
		return peerings, cost.NodesOf(state.Values(peerings)), nil, nil
	}

	return peerings, nodes, nil, nil
}
