package peer

import (
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// conflict says why a Peering of this name with the cluster id cannot be written beside those that c has. c is for
// the words only; flag is the one that sets the name.
func conflict(c *cluster.Cluster, flag string, existing []v1alpha1.Peering, name, id string) error {
	for i := range existing {
		p := &existing[i]
		switch {
		case p.Name == name && p.Spec.ClusterID != id:
			return console.Problemf(fmt.Sprintf("Choose another name with %s, or remove that one first: %s %s", flag, c.Ref().Spillway("unpeer"), name),
				"%s already has a Peering %q, with another cluster (id %s, not %s)", c.Title(), name, p.Spec.ClusterID, id)
		case p.Name != name && p.Spec.ClusterID == id:
			return console.Problemf(fmt.Sprintf("Two clusters have one Peering: use %s %s to change that one, or remove it first: %s %s",
				flag, p.Name, c.Ref().Spillway("unpeer"), p.Name),
				"%s is already peered with that cluster, under the name %q", c.Title(), p.Name)
		case p.Name == name && p.DeletionTimestamp != nil:
			return console.Problemf(fmt.Sprintf("Wait until it is gone (%s %s shows how far it is), then try again.", c.Ref().Spillway("unpeer"), name),
				"the Peering %q of %s is being removed", name, c.Title())
		}
	}
	return nil
}

// wantShare is what the provider is to share: what it shares already, with what the wish says put over it.
func wantShare(existing *v1alpha1.Peering, wish peerWish) *v1alpha1.Share {
	share := &v1alpha1.Share{}
	if existing != nil && existing.Spec.Share != nil {
		share = existing.Spec.Share.DeepCopy()
	}
	if wish.percent != nil {
		share.Percent = *wish.percent
	}
	if wish.resources != nil {
		share.Resources = *wish.resources
	}
	if wish.nodeSelector != nil {
		share.NodeSelector = wish.nodeSelector
	}
	if wish.podSecurity != nil {
		share.PodSecurity = *wish.podSecurity
	}
	if wish.namespaceNames != nil {
		share.NamespaceNames = *wish.namespaceNames
	}
	if wish.ingressClass != nil {
		share.IngressClassName = *wish.ingressClass
	}
	if wish.priorityClass != nil {
		share.PriorityClassName = *wish.priorityClass
	}
	if wish.maxGrace != nil {
		share.MaxGracePeriodSeconds = nil
		if *wish.maxGrace > 0 {
			share.MaxGracePeriodSeconds = wish.maxGrace
		}
	}
	return share
}

// wantBorrow is what the consumer is to borrow: what it borrows already, with what the wish says put over it.
func wantBorrow(existing *v1alpha1.Peering, name string, wish peerWish) *v1alpha1.Borrow {
	borrow := &v1alpha1.Borrow{NodeName: v1alpha1.VirtualNodeOf(name, nil)}
	if existing != nil && existing.Spec.Borrow != nil {
		borrow = existing.Spec.Borrow.DeepCopy()
	}
	if wish.nodeName != "" && wish.nodeName != v1alpha1.VirtualNodeOf(name, borrow) {
		borrow.NodeName = wish.nodeName
	}
	if wish.nodeLabels != nil {
		borrow.Labels = wish.nodeLabels
	}
	return borrow
}

// wantServer is the address at which the consumer is to reach the provider. An existing one that works stays when
// nothing else is said: it may have been chosen with --remote-server, and the kubeconfig's need not work from pods.
func wantServer(existing *v1alpha1.Peering, wish peerWish, kubeconfig string) string {
	switch {
	case wish.remoteServer != "":
		return wish.remoteServer
	case existing != nil && existing.Spec.API != nil && meta.IsStatusConditionTrue(existing.Status.Conditions, v1alpha1.ConditionAuthenticated):
		return existing.Spec.API.Server
	}
	return kubeconfig
}

// wantTLSServerName is the name that the certificate at server is checked against. A Peering that works keeps its own. The
// kubeconfig's name also applies to other addresses of the API server, unless it is that of a login proxy.
func wantTLSServerName(existing *v1alpha1.Peering, server string, provider *cluster.Cluster) string {
	if existing != nil && existing.Spec.API != nil && existing.Spec.API.Server == server && existing.Spec.API.Via != v1alpha1.APIViaTunnel &&
		meta.IsStatusConditionTrue(existing.Status.Conditions, v1alpha1.ConditionAuthenticated) {
		return existing.Spec.API.TLSServerName
	}
	if provider.LoginProxyReason != "" {
		return ""
	}
	return provider.TLSServerName
}

// checkNode says why the virtual node cannot have the name that want gives it. node is the Node of that name, or nil.
func checkNode(ref cluster.KubeconfigRef, existing *v1alpha1.Peering, name string, want *v1alpha1.Borrow, node *corev1.Node) error {
	wanted := v1alpha1.VirtualNodeOf(name, want)
	if existing != nil && existing.Spec.Borrow != nil {
		if old := v1alpha1.VirtualNodeOf(name, existing.Spec.Borrow); old != wanted {
			return console.Problemf("Leave --node-name out, or start anew: "+ref.Spillway("unpeer", name)+", then peer again.",
				"the virtual node of Peering %q is called %q, and a node's name cannot be changed", name, old)
		}
	}
	if node != nil && node.Labels[v1alpha1.LabelPeer] != name {
		return console.Problemf("Choose another name with --node-name.", "there is already a node %q, and it is not the virtual node of Peering %q", wanted, name)
	}
	return nil
}

// sameShare says whether existing already shares want with the cluster.
func sameShare(existing *v1alpha1.Peering, want *v1alpha1.Peering) bool {
	return existing != nil && existing.Spec.ClusterID == want.Spec.ClusterID && equality.Semantic.DeepEqual(existing.Spec.Share, want.Spec.Share) &&
		sameTunnel(existing, want.Spec.Tunnel) && equality.Semantic.DeepEqual(existing.Spec.Services, want.Spec.Services) &&
		containsAll(existing.Annotations, want.Annotations)
}

// sameBorrow says whether existing already borrows as want does.
func sameBorrow(existing *v1alpha1.Peering, want *v1alpha1.Peering) bool {
	return existing != nil && existing.Spec.ClusterID == want.Spec.ClusterID &&
		equality.Semantic.DeepEqual(existing.Spec.API, want.Spec.API) && equality.Semantic.DeepEqual(existing.Spec.Borrow, want.Spec.Borrow) &&
		sameTunnel(existing, want.Spec.Tunnel) && equality.Semantic.DeepEqual(existing.Spec.Services, want.Spec.Services) &&
		containsAll(existing.Annotations, want.Annotations)
}

// sameSecret says whether existing is as want in all that peer writes.
func sameSecret(existing, want *corev1.Secret) bool {
	return existing != nil && equality.Semantic.DeepEqual(existing.Data, want.Data) && containsAll(existing.Labels, want.Labels) &&
		equality.Semantic.DeepEqual(existing.OwnerReferences, want.OwnerReferences)
}

func containsAll(have, want map[string]string) bool {
	merged := maps.Clone(have)
	if merged == nil {
		merged = map[string]string{}
	}
	maps.Copy(merged, want)
	return maps.Equal(merged, have)
}
