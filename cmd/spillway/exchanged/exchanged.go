// Package exchanged says for all commands alike what Services are called that clusters exchange, what these clusters are called, and how a cluster
// begins to take part.
//
// It changes nothing. Read(ctx, c), for example, finds the Peering for each cluster that a ServiceImport names.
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

// Here is how people see this cluster among the others.
const Here = "here"

// Clusters are those that may exchange Services with this one, and this one.
type Clusters struct {
	Own      string // id of this cluster; empty: the user may not read it
	Peerings []v1alpha1.Peering
	Unread   bool // the user may not read Peerings
}

// Read finds them, as far as the user may know them.
func Read(ctx context.Context, c *cluster.Cluster) (Clusters, error) {
	if err := cluster.ReadID(ctx, c); err != nil && !apierrors.IsForbidden(err) {
		return Clusters{}, err
	}
	list, err := cluster.IgnoreForbidden(c.Peerings.List(ctx, metav1.ListOptions{}))
	if err != nil {
		return Clusters{}, cluster.WrapError(c, "list Peerings", err)
	}
	if list == nil {
		return Clusters{Own: c.ID, Unread: true}, nil
	}
	return Clusters{Own: c.ID, Peerings: list.Items}, nil
}

// NameOf is the name here of a cluster that a ServiceImport names: Here, or that of its Peering. Without one it keeps its id.
func (c Clusters) NameOf(cluster string) string {
	if c.Own != "" && clusterset.Name(c.Own) == cluster {
		return Here
	}
	for i := range c.Peerings {
		if clusterset.Name(c.Peerings[i].Spec.ClusterID) == cluster {
			return c.Peerings[i].Name
		}
	}
	return cluster
}

// Domain is the name by which pods of every cluster find an exported Service.
func Domain(namespace, service string) string {
	return service + "." + namespace + ".svc." + clusterset.Domain
}

// HowToEnable is the command that lets a cluster exchange Services.
func HowToEnable(ref cluster.KubeconfigRef) string {
	return ref.Spillway("upgrade") + " --set services.enabled=true"
}

// NotServed is the problem that c does not know the kinds of the Multi-Cluster Services API.
func NotServed(c *cluster.Cluster) *console.Problem {
	return console.Problemf("Let Spillway exchange Services: "+HowToEnable(c.Ref()), "%s does not know the kind ServiceExport", c.Title())
}
