package explain

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/reachability"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// trafficReport lists the load balancers and network policies that cut off pods in a peer.
type trafficReport struct {
	Findings   []reachability.Finding `json:"findings,omitempty"`
	Incomplete string                 `json:"incomplete,omitempty"` // why findings may be missing
}

// loadNetwork turns an error into a warning, because the rest of the explanation is still useful.
func loadNetwork(ctx context.Context, c *cluster.Cluster, namespace string) (network *reachability.Snapshot, warning string) {
	network, err := reachability.Load(ctx, c.Kube.Discovery().RESTClient(), namespace)
	if err != nil {
		return nil, "load balancers and network policies were not checked: " + err.Error()
	}
	return network, network.Incomplete()
}

// checkTraffic checks the pod against its peer. A pod at home is checked against all peers, since a Migration may send
// it to any.
func (f podFacts) checkTraffic(ctx context.Context, c *cluster.Cluster) trafficReport {
	peers := []string{f.peerName()} // the name is empty if the user may read neither nodes nor Peerings
	if f.peerName() == "" && f.peeringsListed {
		peers = nil
		for i := range f.providers {
			peers = append(peers, f.providers[i].Name)
		}
	}

	if len(peers) == 0 {
		return trafficReport{}
	}

	network, warning := loadNetwork(ctx, c, f.pod.Namespace)
	return trafficReport{network.Check([]*corev1.Pod{f.pod}, peers), warning}
}

func (f serviceFacts) checkTraffic(ctx context.Context, c *cluster.Cluster) trafficReport {
	borrows := slices.ContainsFunc(f.clusters.Peerings, func(p v1alpha1.Peering) bool { return p.Spec.Borrow != nil })
	if f.service == nil || f.inTenantNamespace || (!borrows && !f.clusters.PeeringsForbidden) {
		return trafficReport{}
	}
	network, warning := loadNetwork(ctx, c, f.namespace)
	return trafficReport{network.CheckService(f.namespace, f.name), warning}
}

func (r trafficReport) print(text *strings.Builder) {
	if len(r.Findings) > 0 || r.Incomplete != "" {
		fmt.Fprint(text, "\nTraffic in a peer\n")
	}

	for _, f := range r.Findings {
		label := "lost"
		if f.Advisory {
			label = "may be lost"
		}
		writeField(text, label, "%s", f.Problem)
		writeField(text, "", "%s", f.Remedy)
	}

	if r.Incomplete != "" {
		writeField(text, "unknown", "%s", r.Incomplete)
	}
}
