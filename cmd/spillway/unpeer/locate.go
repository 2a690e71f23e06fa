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

// RemoteLookup is the result of looking for the other cluster of a Peering.
type RemoteLookup struct {
	cluster    *cluster.Cluster  // nil if not found or not usable
	peering    *v1alpha1.Peering // its Peering for the home cluster; nil if it has none
	discovered bool              // found in the kubeconfig rather than named by the user
	context    string            // if cluster is nil, a kubeconfig context that seems to point at it; may be empty
	reason     string            // why cluster is nil
}

// Locate finds the other cluster: the one that the user named, or else the kubeconfig context that matches the server
// or CA of spec.api and has the Peering's cluster ID.
func (u *Run) Locate(ctx context.Context) RemoteLookup {
	if u.Peering.Spec.ClusterID == "" {
		return RemoteLookup{reason: "no cluster has joined"}
	}

	if u.Options.remoteGiven {
		if u.remote == nil {
			return RemoteLookup{reason: u.remoteError}
		}
		return u.findRemotePeering(ctx, u.remote)
	}

	api := u.Peering.Spec.API
	if api == nil {
		return RemoteLookup{reason: "its address is not known here"}
	}

	raw, err := cluster.Load(u.Options.Remote.Kubeconfig)
	if err != nil {
		return RemoteLookup{reason: err.Error()}
	}
	return u.search(ctx, raw, api)
}

// search tries the contexts that may lead to api. One that fails does not end the search: it may belong to another
// cluster with the same CA, or with the same address behind another proxy.
func (u *Run) search(ctx context.Context, raw *clientcmdapi.Config, api *v1alpha1.APIEndpoint) RemoteLookup {
	type route struct{ server, proxy string }
	var unreachable []route
	var result RemoteLookup
	for _, name := range slices.Concat(cluster.MatchContexts(raw, api.Server, api.CABundle)) {
		entry := raw.Clusters[raw.Contexts[name].Cluster]
		at := route{entry.Server, entry.ProxyURL}
		if slices.Contains(unreachable, at) {
			continue
		}

		c, err := connect(ctx, raw, u.Options.Remote.WithContext(name))
		switch {
		case err == nil && c.ID == u.Peering.Spec.ClusterID:
			result = u.findRemotePeering(ctx, c)
			result.discovered = true
			return result
		case err == nil:
			continue
		case cluster.IsUnreachable(err):
			unreachable = append(unreachable, at)
		}

		if result.reason == "" {
			result.reason = err.Error()
		}
		if result.context == "" && cluster.IsUnreachable(err) && cluster.SameServer(entry.Server, api.Server) {
			result.context = name
		}
	}

	if result.reason == "" {
		result.reason = fmt.Sprintf("no context of the kubeconfig is known to point at %s (cluster id %s)", api.Server,
			u.Peering.Spec.ClusterID)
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

// findRemotePeering finds c's Peering for the home cluster.
func (u *Run) findRemotePeering(ctx context.Context, c *cluster.Cluster) RemoteLookup {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()

	c.Role = "provider"
	if !isBorrowing(u.Peering) {
		c.Role = "consumer"
	}
	if err := cluster.ReadID(ctx, u.Home); err != nil {
		return RemoteLookup{reason: err.Error()}
	}

	list, err := c.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return RemoteLookup{reason: cluster.WrapError(c, "list Peerings", err).Error()}
	}

	for i := range list.Items {
		if list.Items[i].Spec.ClusterID == u.Home.ID {
			return RemoteLookup{cluster: c, peering: &list.Items[i]}
		}
	}
	return RemoteLookup{cluster: c}
}

// printRemote prints which context was discovered for the other cluster, or why none is usable.
func (u *Run) printRemote() {
	switch {
	case u.Peering.Spec.ClusterID == "": // there is no other cluster
	case u.other.cluster == nil:
		u.Steps.Note("The other cluster cannot be cleaned from here: %s", strings.TrimSpace(u.other.reason))
	case u.other.discovered:
		u.Steps.Note("The other cluster is context %q, identified by its API server address and cluster id.", u.other.cluster.Context)
	}
}

// leftoverMessage describes what remains in the other cluster and how to remove it later.
func (u *Run) leftoverMessage() string {
	if isBorrowing(u.Peering) {
		return u.providerLeftoverMessage()
	}
	ref, name := u.remoteArgs()
	return "The consumer still has its Peering and its virtual node, which turns NotReady. To remove them: " + ref.Spillway("unpeer") + name
}

func (u *Run) providerLeftoverMessage() string { return formatProviderLeftover(u.remoteArgs()) }

func formatProviderLeftover(ref cluster.KubeconfigRef, name string) string {
	return fmt.Sprintf("The provider still has its Peering%s and the namespaces it created for the consumer. To remove them later: "+
		"%s%[1]s (or peer again, which adopts them)", name, ref.Spillway("unpeer"))
}

// remoteArgs returns the other cluster's context and, if it is known, the name of its Peering with a leading space.
func (u *Run) remoteArgs() (ref cluster.KubeconfigRef, name string) {
	context := "CONTEXT"
	switch {
	case u.other.cluster != nil:
		context = u.other.cluster.Context
	case u.other.context != "":
		context = u.other.context
	case u.Options.remoteGiven && u.Options.Remote.Context != "":
		context = u.Options.Remote.Context
	}

	switch {
	case u.other.peering != nil:
		name = " " + u.other.peering.Name
	case u.Peering.Spec.API != nil:
		name = " " + u.Peering.Spec.API.PeeringName
	}
	return u.Options.Remote.WithContext(context), name
}
