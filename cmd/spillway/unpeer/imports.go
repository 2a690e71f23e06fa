package unpeer

import (
	"context"
	"fmt"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/services"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// importImpact is the effect of removing a Peering on the ServiceImports of one cluster. Names are namespace/name.
type importImpact struct {
	Context string `json:"context,omitempty"` // empty: the other cluster was not found
	// Broken imports have no ready endpoint in another cluster. Reduced ones lose the peer's endpoints and keep others.
	Broken  []string `json:"broken,omitempty"`
	Reduced []string `json:"reduced,omitempty"`
	// Error says why the imports could not be read.
	Error string `json:"error,omitempty"`
}

// endsExchange reports whether the removal ends an exchange of Services. It continues while any part of the Peering
// stays.
func (r removal) endsExchange() bool {
	return r.peering.Spec.Services != nil && r.peering.Spec.ClusterID != "" && r.deletesPeering()
}

// previewImports reports the imports that depend on the Peering, in both clusters. Imports that cannot be read do not
// stop the command.
func (u *Run) previewImports(ctx context.Context, other RemoteLookup) {
	u.imports = []importImpact{readImpact(ctx, u.Home, u.Peering)}
	switch {
	case other.cluster == nil:
		u.imports = append(u.imports, importImpact{Error: other.reason})
	case other.peering != nil:
		u.imports = append(u.imports, readImpact(ctx, other.cluster, other.peering))
	}

	for _, impact := range u.imports {
		for _, line := range impact.lines() {
			u.Steps.Note("%s", line)
		}
	}
}

func readImpact(ctx context.Context, c *cluster.Cluster, p *v1alpha1.Peering) importImpact {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()

	impact := importImpact{Context: c.Context}
	objects, err := services.List(ctx, c)
	if err != nil {
		impact.Error = err.Error()
		return impact
	}

	list, err := c.Kube.DiscoveryV1().EndpointSlices(metav1.NamespaceAll).List(ctx, metav1.ListOptions{LabelSelector: mcs.LabelSourceCluster})
	if err != nil {
		impact.Error = cluster.WrapError(c, "list EndpointSlices", err).Error()
		return impact
	}

	remaining := map[string]int{}
	for _, s := range cluster.Pointers(list.Items) {
		if s.Labels[mcs.LabelSourceCluster] != clusterset.Name(p.Spec.ClusterID) {
			remaining[s.Namespace+"/"+s.Labels[mcs.LabelServiceName]] += clusterset.CountReady([]*discoveryv1.EndpointSlice{s})
		}
	}

	for _, i := range objects.ImportsFrom(p) {
		if name := i.Namespace + "/" + i.Name; remaining[name] == 0 {
			impact.Broken = append(impact.Broken, name)
		} else {
			impact.Reduced = append(impact.Reduced, name)
		}
	}
	return impact
}

func (i importImpact) lines() []string {
	const maxNames = 20
	switch {
	case i.Context == "":
		return []string{"The other cluster will lose the Services that it imports from this one. They cannot be listed from here."}
	case i.Error != "":
		return []string{fmt.Sprintf("%s will lose the Services that it imports from its peer. They cannot be listed: %s",
			i.Context, i.Error)}
	}

	var lines []string
	if len(i.Broken) > 0 {
		lines = append(lines, fmt.Sprintf("In %s, %s will stop working: %s",
			i.Context, console.Plural(len(i.Broken), "imported Service"), console.JoinNames(i.Broken, maxNames)))
	}
	if len(i.Reduced) > 0 {
		lines = append(lines, fmt.Sprintf("In %s, %s will lose the peer's endpoints and keep the others: %s",
			i.Context, console.Plural(len(i.Reduced), "imported Service"), console.JoinNames(i.Reduced, maxNames)))
	}
	return lines
}
