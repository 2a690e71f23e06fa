package unpeer

import (
	"context"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Located is the other cluster of a Peering.
type Located struct {
	cluster *cluster.Cluster  // nil: not found or not usable
	peering *v1alpha1.Peering // its Peering for home; nil: it has none
	guessed bool              // found in the kubeconfig rather than named by the user
	context string            // of the kubeconfig, that seems to lead there although cluster is nil; may be empty
	why     string            // why cluster is nil
}

// Locate finds the other cluster: the one that the user named, or else the one in the kubeconfig that has the address
// or certificate authority of spec.api. It must have the id that the Peering names.
func (u *Run) Locate(ctx context.Context) Located {
	if u.Wish.remoteGiven {
		if u.remote == nil {
			return Located{why: u.remoteWhy}
		}
		return u.inspect(ctx, u.remote)
	}
	api := u.Peering.Spec.API
	if api == nil {
		return Located{why: "its address is not known here"}
	}
	raw, err := cluster.Load(u.Wish.Remote.Kubeconfig)
	if err != nil {
		return Located{why: err.Error()}
	}
	return u.search(ctx, raw, api)
}

// search tries the contexts that may lead to api. One that fails does not end the search: it may belong to another cluster
// with the same CA, or with the same address behind another proxy.
func (u *Run) search(ctx context.Context, raw *clientcmdapi.Config, api *v1alpha1.APIEndpoint) Located {
	type route struct{ server, proxy string }
	var unreachable []route
	var result Located
	for _, name := range slices.Concat(cluster.MatchContexts(raw, api.Server, api.CABundle)) {
		entry := raw.Clusters[raw.Contexts[name].Cluster]
		at := route{entry.Server, entry.ProxyURL}
		if slices.Contains(unreachable, at) {
			continue
		}
		c, err := connect(ctx, raw, u.Wish.Remote.WithContext(name))
		switch {
		case err == nil && c.ID == u.Peering.Spec.ClusterID:
			result = u.inspect(ctx, c)
			result.guessed = true
			return result
		case err == nil:
			continue
		case cluster.IsUnreachable(err):
			unreachable = append(unreachable, at)
		}
		if result.why == "" {
			result.why = err.Error()
		}
		if result.context == "" && cluster.IsUnreachable(err) && cluster.SameServer(entry.Server, api.Server) {
			result.context = name
		}
	}
	if result.why == "" {
		result.why = fmt.Sprintf("no context of the kubeconfig is known to lead to %s (cluster id %s)", api.Server, u.Peering.Spec.ClusterID)
	}
	return result
}

// connect opens a context and reads the ID of its cluster.
func connect(ctx context.Context, raw *clientcmdapi.Config, ref cluster.KubeconfigRef) (*cluster.Cluster, error) {
	c, err := cluster.OpenContext(raw, ref, "other cluster")
	if err != nil {
		return nil, err
	}
	if err := cluster.Probe(ctx, c); err != nil {
		return nil, err
	}
	return c, cluster.ReadID(ctx, c)
}

// inspect finds the Peering for home in c.
func (u *Run) inspect(ctx context.Context, c *cluster.Cluster) Located {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()
	c.Role = "provider"
	if !borrows(u.Peering) {
		c.Role = "consumer"
	}
	if err := cluster.ReadID(ctx, u.Home); err != nil {
		return Located{why: err.Error()}
	}
	list, err := c.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return Located{why: cluster.WrapError(c, "list Peerings", err).Error()}
	}
	for i := range list.Items {
		if list.Items[i].Spec.ClusterID == u.Home.ID {
			return Located{cluster: c, peering: &list.Items[i]}
		}
	}
	return Located{cluster: c}
}

// sayRemote tells people which cluster the other one is.
func (u *Run) sayRemote() {
	switch {
	case u.other.cluster == nil:
		u.Steps.Note("The other cluster cannot be cleaned from here: %s", strings.TrimSpace(u.other.why))
	case u.other.guessed:
		u.Steps.Note("The other cluster is that of context %q, by the address of its API server and its cluster id.", u.other.cluster.Context)
	}
}

// leftover says what stays at the other cluster and how to remove it later.
func (u *Run) leftover() string {
	if borrows(u.Peering) {
		return u.leftoverAtProvider()
	}
	ref, name := u.otherArguments()
	return "The consumer still has its Peering and its virtual node, which turns NotReady. To remove them: " + ref.Spillway("unpeer") + name
}

func (u *Run) leftoverAtProvider() string { return providerKeeps(u.otherArguments()) }

func providerKeeps(ref cluster.KubeconfigRef, name string) string {
	return fmt.Sprintf("The provider still has its Peering%s and the namespaces it made for the consumer. To remove them later: "+
		"%s%[1]s (or peer again, which takes them over)", name, ref.Spillway("unpeer"))
}

// otherArguments returns the context of the other cluster, and the name of its Peering after a space if that is known.
func (u *Run) otherArguments() (ref cluster.KubeconfigRef, name string) {
	context := "CONTEXT"
	switch {
	case u.other.cluster != nil:
		context = u.other.cluster.Context
	case u.other.context != "":
		context = u.other.context
	case u.Wish.remoteGiven && u.Wish.Remote.Context != "":
		context = u.Wish.Remote.Context
	}
	switch {
	case u.other.peering != nil:
		name = " " + u.other.peering.Name
	case u.Peering.Spec.API != nil:
		name = " " + u.Peering.Spec.API.PeeringName
	}
	return u.Wish.Remote.WithContext(context), name
}
