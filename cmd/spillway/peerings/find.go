// Package peerings says what a Peering means, for all commands alike: which one the user names, what it holds, and what to do about a
// condition that is not True.
//
// It changes nothing. WhyNot, for example, is what stands between the user and a Peering that is ready.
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

// Roles of a cluster in a Peering, as shown.
const (
	RoleBorrow = "borrow"
	RoleShare  = "share"
	RoleBoth   = "both"
)

// Find returns the Peering of this name among existing, or nil.
func Find(existing []v1alpha1.Peering, name string) *v1alpha1.Peering {
	for i := range existing {
		if existing[i].Name == name {
			return &existing[i]
		}
	}
	return nil
}

// Condition returns p's condition of this type as far as it speaks of the current spec, or nil.
func Condition(p *v1alpha1.Peering, conditionType string) *metav1.Condition {
	c := meta.FindStatusCondition(p.Status.Conditions, conditionType)
	if c == nil || max(c.ObservedGeneration, p.Status.ObservedGeneration) < p.Generation {
		return nil
	}
	return c
}

// Holds says whether p's condition of this type is True for the current spec.
func Holds(p *v1alpha1.Peering, conditionType string) bool {
	c := Condition(p, conditionType)
	return c != nil && c.Status == metav1.ConditionTrue
}

// TenantOf returns the namespace and Secret that a provider made for its tenant, once both are there.
func TenantOf(p *v1alpha1.Peering) (tenant v1alpha1.Tenant, ready bool) {
	if p == nil || p.Status.Tenant == nil || !Holds(p, v1alpha1.ConditionTenantReady) {
		return v1alpha1.Tenant{}, false
	}
	tenant = *p.Status.Tenant
	return tenant, tenant.Namespace != "" && tenant.RenewalSecretName != ""
}

// List lists all Peerings of c, or the one of this name.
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
		return nil, console.Problemf(HowToPeer(c.Ref()), "%s has no Peering %q, nor any other", c.Title(), name)
	}
	if found == nil {
		return nil, console.Problemf("There are: "+Names(list.Items)+".", "%s has no Peering %q", c.Title(), name)
	}
	return []v1alpha1.Peering{*found}, nil
}

// HowToPeer is what to do where there is no Peering.
func HowToPeer(ref cluster.KubeconfigRef) string {
	return "Make one with: " + ref.Spillway("peer") + " --remote-context OTHER"
}

// ModeOf is the tunnel mode of p; without a Peering nobody joins the networks.
func ModeOf(p *v1alpha1.Peering) v1alpha1.TunnelMode {
	if p == nil {
		return v1alpha1.TunnelModeOff
	}
	return v1alpha1.TunnelModeOf(p.Spec.Tunnel)
}

// LocalOf is what p's cluster says of its own network; nil: nothing yet.
func LocalOf(p *v1alpha1.Peering) *v1alpha1.ClusterNetwork {
	if p == nil || p.Status.Tunnel == nil {
		return nil
	}
	return p.Status.Tunnel.Local
}

// RemoteOf is what p's cluster knows of the peer's network; nil: nothing yet.
func RemoteOf(p *v1alpha1.Peering) *v1alpha1.ClusterNetwork {
	if p == nil || p.Spec.Tunnel == nil {
		return nil
	}
	return p.Spec.Tunnel.Remote
}

// Knows says whether here knows what the other cluster says of its network.
func Knows(here, there *v1alpha1.Peering) bool {
	return LocalOf(there) != nil && equality.Semantic.DeepEqual(RemoteOf(here), LocalOf(there))
}

// RoleOf is what p's cluster does in it.
func RoleOf(p *v1alpha1.Peering) string {
	switch {
	case p.Spec.Borrow != nil && p.Spec.Share != nil:
		return RoleBoth
	case p.Spec.Borrow != nil:
		return RoleBorrow
	}
	return RoleShare
}

// Pick finds the Peering that a user means among those of home: the one of this name, or the one with remote, or the
// only one. name may be empty and remote nil; a remote that did not answer has no id and is known by its address.
func Pick(home *cluster.Cluster, existing []v1alpha1.Peering, name string, remote *cluster.Cluster) (*v1alpha1.Peering, error) {
	if len(existing) == 0 {
		return nil, console.Problemf("There is nothing to un-peer.", "%s is not peered with any cluster", home.Title())
	}
	if name != "" {
		found := Find(existing, name)
		if found == nil {
			return nil, console.Problemf("There are: "+Names(existing)+".", "%s has no Peering %q", home.Title(), name)
		}
		if remote != nil && remote.ID != "" && remote.ID != found.Spec.ClusterID {
			return nil, console.Problemf("Leave one of the two out.", "the Peering %q of %s is not with the cluster of context %q", name, home.Title(), remote.Context)
		}
		return found, nil
	}
	if remote != nil {
		if found := withCluster(existing, remote); found != nil {
			return found, nil
		}
		if remote.ID != "" || len(existing) > 1 {
			return nil, console.Problemf("There are: "+Names(existing)+".", "%s is not peered with the cluster of context %q", home.Title(), remote.Context)
		}
	}
	if len(existing) > 1 {
		return nil, console.Problemf("Name one of: "+Names(existing)+".", "%s is peered with %d clusters", home.Title(), len(existing))
	}
	return &existing[0], nil
}

// withCluster returns the Peering with remote, or nil. If the cluster ID could not be read, it matches by server URL and
// then by CA. Clusters can share either, so only a unique match counts.
func withCluster(existing []v1alpha1.Peering, remote *cluster.Cluster) *v1alpha1.Peering {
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

// Names lists the names, sorted.
func Names(existing []v1alpha1.Peering) string {
	names := make([]string, len(existing))
	for i := range existing {
		names[i] = existing[i].Name
	}
	sort.Strings(names)
	return strings.Join(names, ", ")
}
