package peer

import (
	"bytes"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkConflict returns an error if a Peering with this name and cluster ID conflicts with an existing one. c is used
// only in messages; flag is the flag that sets the name. An empty ID, of a cluster that has yet to join, conflicts with
// no other.
func checkConflict(c *cluster.Cluster, flag string, existing []v1alpha1.Peering, name, id string) error {
	for i := range existing {
		p := &existing[i]
		switch {
		case p.Name == name && p.Spec.ClusterID != id && p.Spec.ClusterID != "" && id != "":
			return console.Problemf(fmt.Sprintf("Choose another name with %s, or remove that one first. To see what that deletes: %s %s --dry-run", flag,
				c.Ref().Spillway("unpeer"), name),
				"%s already has a Peering %q, with another cluster (id %s, not %s)", c.Title(), name, p.Spec.ClusterID, id)
		case p.Name != name && p.Spec.ClusterID == id && id != "":
			return console.Problemf(fmt.Sprintf("A cluster has only one Peering per peer: use %s %s to change that one.", flag, p.Name),
				"%s is already peered with that cluster, under the name %q", c.Title(), p.Name)
		case p.Name == name && p.DeletionTimestamp != nil:
			return console.Problemf(fmt.Sprintf("Wait until it is gone (%s %s shows the progress), then try again.",
				c.Ref().Spillway("unpeer"), name),
				"the Peering %q of %s is being removed", name, c.Title())
		}
	}

	return nil
}

// checkNotRevoked returns an error if the provider c has revoked the access of p's tenant. p may be nil.
func checkNotRevoked(c *cluster.Cluster, p *v1alpha1.Peering) error {
	if p == nil || !p.Spec.IsRevoked() {
		return nil
	}
	return console.Problemf(peerings.AdviseRevoked(c.Ref(), p.Name),
		"%s has revoked the access of %q", c.Title(), p.Name)
}

// desiredShare returns the existing spec.share with options applied.
func desiredShare(existing *v1alpha1.Peering, options peerOptions) *v1alpha1.Share {
	share := &v1alpha1.Share{}
	if existing != nil && existing.Spec.Share != nil {
		share = existing.Spec.Share.DeepCopy()
	}
	if options.percent != nil {
		share.Percent = *options.percent
	}
	if options.resources != nil {
		share.Resources = *options.resources
	}
	if options.upTo != nil {
		share.Resources = merged(share.Resources, options.upTo)
	}

	if options.nodeSelector != nil {
		share.NodeSelector = options.nodeSelector
	}
	if options.podSecurity != nil {
		share.PodSecurity = *options.podSecurity
	}
	if options.namespaceNames != nil {
		share.NamespaceNames = *options.namespaceNames
	}
	if options.ingressClass != nil {
		share.IngressClassName = *options.ingressClass
	}

	if options.priorityClass != nil {
		share.PriorityClassName = *options.priorityClass
	}

	if options.maxGrace != nil {
		share.MaxGracePeriodSeconds = nil
		if *options.maxGrace > 0 {
			share.MaxGracePeriodSeconds = options.maxGrace
		}
	}

	options.terms.apply(share)
	return share
}

// desiredBorrow returns the existing spec.borrow with options applied.
func desiredBorrow(existing *v1alpha1.Peering, name string, options peerOptions) *v1alpha1.Borrow {
	borrow := &v1alpha1.Borrow{NodeName: v1alpha1.VirtualNodeOf(name, nil)}
	if existing != nil && existing.Spec.Borrow != nil {
		borrow = existing.Spec.Borrow.DeepCopy()
	}
	if options.nodeName != "" && options.nodeName != v1alpha1.VirtualNodeOf(name, borrow) {
		borrow.NodeName = options.nodeName
	}
	if options.nodeLabels != nil {
		borrow.Labels = options.nodeLabels
	}

	options.home.applyTo(borrow)
	return borrow
}

// desiredServer returns the address at which the consumer reaches the provider. Without --remote-server, a working
// address is kept: it may come from an earlier --remote-server, and the kubeconfig's may not work from pods.
func desiredServer(existing *v1alpha1.Peering, options peerOptions, kubeconfig string) string {
	switch {
	case options.remoteServer != "":
		return options.remoteServer
	case existing != nil && existing.Spec.API != nil &&
		meta.IsStatusConditionTrue(existing.Status.Conditions, v1alpha1.ConditionAuthenticated):
		return existing.Spec.API.Server
	}
	return kubeconfig
}

// desiredTLSServerName returns the name to verify server's certificate against. A working Peering keeps its own. The
// kubeconfig's name also applies to other addresses of the API server, unless it belongs to a login proxy.
func desiredTLSServerName(existing *v1alpha1.Peering, server string, provider *cluster.Cluster) string {
	sameAddress := existing != nil && existing.Spec.API != nil && existing.Spec.API.Server == server
	if sameAddress && existing.Spec.API.Via != v1alpha1.APIViaTunnel &&
		meta.IsStatusConditionTrue(existing.Status.Conditions, v1alpha1.ConditionAuthenticated) {
		return existing.Spec.API.TLSServerName
	}
	if provider.LoginProxyReason != "" {
		return ""
	}
	return provider.TLSServerName
}

// checkNode returns an error if the virtual node cannot have the name in want. node is the existing Node of that name,
// or nil.
func checkNode(ref cluster.KubeconfigRef, existing *v1alpha1.Peering, name string, want *v1alpha1.Borrow, node *corev1.Node) error {
	wanted := v1alpha1.VirtualNodeOf(name, want)
	if existing != nil && existing.Spec.Borrow != nil {
		if old := v1alpha1.VirtualNodeOf(name, existing.Spec.Borrow); old != wanted {
			return console.Problemf("Omit --node-name, or unpeer and peer again. To see what that deletes: "+ref.Spillway("unpeer", name, "--dry-run"),
				"the virtual node of Peering %q is called %q, and a node's name cannot be changed", name, old)
		}
	}

	if node != nil && node.Labels[v1alpha1.LabelPeer] != name {
		return console.Problemf("Choose another name with --node-name.",
			"there is already a node %q, and it is not the virtual node of Peering %q", wanted, name)
	}
	return nil
}

// isShareUpToDate reports whether existing matches want in the fields that writeShare sets.
func isShareUpToDate(existing *v1alpha1.Peering, want *v1alpha1.Peering) bool {
	return existing != nil && commonFieldsMatch(existing, want) &&
		equality.Semantic.DeepEqual(existing.Spec.Share, want.Spec.Share)
}

// isBorrowUpToDate reports whether existing matches want in the fields that writeBorrow sets.
func isBorrowUpToDate(existing *v1alpha1.Peering, want *v1alpha1.Peering) bool {
	return existing != nil && commonFieldsMatch(existing, want) &&
		equality.Semantic.DeepEqual(existing.Spec.API, want.Spec.API) &&
		equality.Semantic.DeepEqual(existing.Spec.Borrow, want.Spec.Borrow)
}

// commonFieldsMatch reports whether existing matches want in the fields that both writeShare and writeBorrow set.
func commonFieldsMatch(existing, want *v1alpha1.Peering) bool {
	return existing.Spec.ClusterID == want.Spec.ClusterID &&
		isTunnelUpToDate(existing, want.Spec.Tunnel) &&
		equality.Semantic.DeepEqual(existing.Spec.Services, want.Spec.Services) &&
		containsAll(existing.Annotations, want.Annotations)
}

// isSecretUpToDate reports whether existing matches want in the fields that writeCredential sets.
func isSecretUpToDate(existing, want *corev1.Secret) bool {
	return existing != nil && bytes.Equal(existing.Data[tokenKey], want.Data[tokenKey]) && containsAll(existing.Labels, want.Labels) &&
		containsAll(existing.Annotations, want.Annotations)
}

func containsAll(have, want map[string]string) bool {
	merged := maps.Clone(have)
	if merged == nil {
		merged = map[string]string{}
	}
	maps.Copy(merged, want)
	return maps.Equal(merged, have)
}
