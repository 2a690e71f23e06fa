package portability

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/version"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// SupportsHostnameOverride reports whether a peer's kubelets honor spec.hostnameOverride. It is on by default since 1.35,
// and nodes often run the release before that of the API server.
func SupportsHostnameOverride(serverVersion string) bool {
	v, err := version.ParseGeneric(serverVersion)
	return err == nil && v.AtLeast(version.MajorMinor(1, 36))
}

// checkHostname finds a pod whose FQDN has the tenant namespace. The kubelet writes that name to /etc/hosts, and
// spec.hostnameOverride can replace it only together with the host name.
func checkHostname(in Input) []Finding {
	spec := &in.Pod.Spec
	names := in.Peering.Status.NamespaceNames
	canOverride := slices.ContainsFunc(in.Nodes, func(n *corev1.Node) bool {
		return n.Labels[v1alpha1.LabelPeer] == in.Peering.Name && SupportsHostnameOverride(n.Annotations[v1alpha1.AnnotationPeerVersion])
	})

	hasGeneratedFQDN := spec.Subdomain != "" && !spec.HostNetwork && spec.HostnameOverride == nil
	getsOverride := canOverride && spec.SetHostnameAsFQDN != nil && *spec.SetHostnameAsFQDN
	if !hasGeneratedFQDN || names == "" || getsOverride {
		return nil
	}

	var remedy string
	switch {
	case in.Namespace == metav1.NamespaceDefault: // no provider gives that name to a tenant
		remedy = "move it to another namespace, with spillway peer --same-namespaces"
	case names != v1alpha1.NamespaceNamesSameIfFree:
		remedy = "run spillway peer --same-namespaces before the namespace's first pod is offloaded"
	case in.Policy != nil && v1alpha1.RequestedNamespace(in.Namespace, v1alpha1.NamespaceRequest(in.Policy.Spec.Namespace)) != in.Namespace:
		remedy = "remove spec.namespace from OffloadPolicy " + in.Policy.Name
	default:
		return nil
	}

	if canOverride {
		remedy += ", or set setHostnameAsFQDN"
	}

	return []Finding{{ReasonHostname,
		fmt.Sprintf("gets a name with the tenant namespace from hostname -f in %s, which does not resolve at home", in.Peering.Name),
		"if it advertises that name, " + remedy}}
}
