// Package peerings has the helpers that commands share for Peerings: selecting one by name or cluster, reading its
// conditions, and suggesting an action for a condition that is not True. It is read-only.
package peerings

import (
	"context"
	"sort"
	"strings"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Display names of a cluster's role in a Peering.
const (
	RoleBorrow = "borrow"
	RoleShare  = "share"
	RoleBoth   = "both"
)

// Find returns the Peering with the given name, or nil.
func Find(existing []v1alpha1.Peering, name string) *v1alpha1.Peering {
	for i := range existing {
		if existing[i].Name == name {
			return &existing[i]
		}
	}
	return nil
}

// Condition returns p's condition of the given type, or nil if it is missing or predates the current generation.
func Condition(p *v1alpha1.Peering, conditionType string) *metav1.Condition {
	c := meta.FindStatusCondition(p.Status.Conditions, conditionType)
	if c == nil || max(c.ObservedGeneration, p.Status.ObservedGeneration) < p.Generation {
		return nil
	}
	return c
}

// IsConditionTrue reports whether p's condition of the given type is True for the current generation.
func IsConditionTrue(p *v1alpha1.Peering, conditionType string) bool {
	c := Condition(p, conditionType)
	return c != nil && c.Status == metav1.ConditionTrue
}

// TenantOf returns the tenant of a provider's Peering, and whether its namespace and renewal Secret are ready. p may be
// nil.
func TenantOf(p *v1alpha1.Peering) (tenant v1alpha1.Tenant, ready bool) {
	if p == nil || p.Status.Tenant == nil || !IsConditionTrue(p, v1alpha1.ConditionTenantReady) {
		return v1alpha1.Tenant{}, false
	}
	tenant = *p.Status.Tenant
	return tenant, tenant.Namespace != "" && tenant.RenewalSecretName != ""
}

// List returns the Peering with the given name, or all Peerings of c if name is empty.
func List(ctx context.Context, c *cluster.Cluster, name string) ([]v1alpha1.Peering, error) {
	list, err := c.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, cluster.WrapError(c, "list Peerings", err)
	}
	if name == "" {
		return list.Items, nil
	}

	found := Find(list.Items, name)
	if found == nil && len(list.Items) == 0 {
		return nil, console.Problemf(HowToPeer(c.Ref()), "%s has no Peering %q, and no other Peerings", c.Title(), name)
	}
	if found == nil {
		return nil, console.Problemf("There are: "+Names(list.Items)+".", "%s has no Peering %q", c.Title(), name)
	}
	return []v1alpha1.Peering{*found}, nil
}

// HowToPeer returns the suggested action for a cluster without Peerings.
func HowToPeer(ref cluster.KubeconfigRef) string {
	return "Create one with: " + ref.Spillway("peer") + " --remote-context OTHER"
}

// ModeOf returns the tunnel mode of p, or Off if p is nil.
func ModeOf(p *v1alpha1.Peering) v1alpha1.TunnelMode {
	if p == nil {
		return v1alpha1.TunnelModeOff
	}
	return v1alpha1.TunnelModeOf(p.Spec.Tunnel)
}

// LocalNetwork returns the network that p's cluster reports for itself, or nil if it has not reported one yet.
func LocalNetwork(p *v1alpha1.Peering) *v1alpha1.ClusterNetwork {
	if p == nil || p.Status.Tunnel == nil {
		return nil
	}
	return p.Status.Tunnel.Local
}

// RemoteNetwork returns the peer's network as recorded in p, or nil if it is not recorded yet.
func RemoteNetwork(p *v1alpha1.Peering) *v1alpha1.ClusterNetwork {
	if p == nil || p.Spec.Tunnel == nil {
		return nil
	}
	return p.Spec.Tunnel.Remote
}

// HasNetworkOf reports whether local records the network that remote currently reports.
func HasNetworkOf(local, remote *v1alpha1.Peering) bool {
	return LocalNetwork(remote) != nil && equality.Semantic.DeepEqual(RemoteNetwork(local), LocalNetwork(remote))
}

// RoleOf returns the role of p's cluster in the peering.
func RoleOf(p *v1alpha1.Peering) string {
	switch {
	case p.Spec.Borrow != nil && p.Spec.Share != nil:
		return RoleBoth
	case p.Spec.Borrow != nil:
		return RoleBorrow
	}
	return RoleShare
}

// Pick selects one of home's Peerings: by name, else by remote cluster, else the only one. name may be empty and remote
// nil. An unreachable remote has no ID and is matched by its address.
func Pick(home *cluster.Cluster, existing []v1alpha1.Peering, name string, remote *cluster.Cluster) (*v1alpha1.Peering, error) {
	if len(existing) == 0 {
		return nil, console.Problemf("There is nothing to unpeer.", "%s is not peered with any cluster", home.Title())
	}

	if name != "" {
		found := Find(existing, name)
		if found == nil {
			return nil, console.Problemf("There are: "+Names(existing)+".", "%s has no Peering %q", home.Title(), name)
		}
		if remote != nil && found.Spec.ClusterID == "" {
			return nil, console.Problemf("Omit the remote context.", "no cluster has joined the Peering %q of %s", name, home.Title())
		}
		if remote != nil && remote.ID != "" && remote.ID != found.Spec.ClusterID {
			return nil, console.Problemf("Omit either the name or the remote context.",
				"the Peering %q of %s is not with the cluster of context %q", name, home.Title(), remote.Context)
		}

		return found, nil
	}

	if remote != nil {
		if found := findByCluster(existing, remote); found != nil {
			return found, nil
		}
		if remote.ID != "" || len(existing) > 1 || existing[0].Spec.ClusterID == "" {
			return nil, console.Problemf("There are: "+Names(existing)+".",
				"%s is not peered with the cluster of context %q", home.Title(), remote.Context)
		}
	}

	if len(existing) > 1 {
		return nil, console.Problemf("Name one of: "+Names(existing)+".", "%s is peered with %d clusters", home.Title(), len(existing))
	}
	return &existing[0], nil
}

// findByCluster returns the Peering with remote, or nil. If the cluster ID could not be read, it matches by server URL
// and then by CA. Clusters can share either, so only a unique match counts.
func findByCluster(existing []v1alpha1.Peering, remote *cluster.Cluster) *v1alpha1.Peering {
	var byServer, byCA []*v1alpha1.Peering
	for i := range existing {
		switch p := &existing[i]; {
		case remote.ID != "" && p.Spec.ClusterID == remote.ID:
			return p
		case remote.ID != "" || p.Spec.API == nil:
		case cluster.SameServer(p.Spec.API.Server, remote.Server):
			byServer = append(byServer, p)
		case cluster.SharesCA(p.Spec.API.CABundle, remote.CABundle):
			byCA = append(byCA, p)
		}
	}

	switch {
	case len(byServer) == 1:
		return byServer[0]
	case len(byServer) == 0 && len(byCA) == 1:
		return byCA[0]
	}
	return nil
}

// Names returns the sorted names of the Peerings, separated by commas.
func Names(existing []v1alpha1.Peering) string {
	names := make([]string, len(existing))
	for i := range existing {
		names[i] = existing[i].Name
	}
	sort.Strings(names)
	return strings.Join(names, ", ")
}
