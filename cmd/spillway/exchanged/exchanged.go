// Package exchanged has the helpers that commands share for exported Services: their DNS names, display names for the
// exporting clusters, and the hint for enabling the exchange. It is read-only.
package exchanged

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Here is the display name of the local cluster.
const Here = "here"

// Clusters identifies the local cluster and its peers.
type Clusters struct {
	LocalID           string // local cluster ID; empty if the user may not read it
	Peerings          []v1alpha1.Peering
	PeeringsForbidden bool // the user may not list Peerings
}

// Read returns the Clusters of c, omitting what the user may not read.
func Read(ctx context.Context, c *cluster.Cluster) (Clusters, error) {
	if err := cluster.ReadID(ctx, c); err != nil && !apierrors.IsForbidden(err) {
		return Clusters{}, err
	}

	list, err := cluster.IgnoreForbidden(c.Peerings.List(ctx, metav1.ListOptions{}))
	if err != nil {
		return Clusters{}, cluster.WrapError(c, "list Peerings", err)
	}
	if list == nil {
		return Clusters{LocalID: c.ID, PeeringsForbidden: true}, nil
	}
	return Clusters{LocalID: c.ID, Peerings: list.Items}, nil
}

// NameOf returns the display name of a cluster listed in a ServiceImport: Here, the name of its Peering, or else
// cluster unchanged.
func (c Clusters) NameOf(cluster string) string {
	if c.LocalID != "" && clusterset.Name(c.LocalID) == cluster {
		return Here
	}
	for i := range c.Peerings {
		if clusterset.Name(c.Peerings[i].Spec.ClusterID) == cluster {
			return c.Peerings[i].Name
		}
	}
	return cluster
}

// Domain returns the clusterset DNS name of an exported Service.
func Domain(namespace, service string) string {
	return service + "." + namespace + ".svc." + clusterset.Domain
}

// HowToEnable returns the command that enables the Service exchange.
func HowToEnable(ref cluster.KubeconfigRef) string {
	return ref.Spillway("upgrade") + " --set services.enabled=true"
}

// NotServed returns the error for a cluster that does not serve the Multi-Cluster Services API.
func NotServed(c *cluster.Cluster) *console.Problem {
	return console.Problemf("Enable the Service exchange: "+HowToEnable(c.Ref()), "%s does not have the ServiceExport CRD", c.Title())
}
