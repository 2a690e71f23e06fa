package status

import (
	"fmt"
	"io"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// accessFlag says who may read figures and reports. The chart leaves it out of installations that are open because they always were.
const accessFlag = "--http-access="

// note is something to know of what works, and what to do about it.
type note struct {
	What   string `json:"what"`
	Action string `json:"action,omitempty"`
}

// notesOf names what spillwayd says of a tenant that is in place, such as namespaces that it keeps or does not give, and what an upgrade has left
// as it was although new Peerings are stricter.
func notesOf(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []note {
	var out []note
	if p.Status.Tenant != nil && meta.IsStatusConditionTrue(p.Status.Conditions, v1alpha1.ConditionTenantReady) {
		for _, warning := range p.Status.Tenant.Warnings {
			out = append(out, note{What: warning.Message})
		}
	}
	return slices.Concat(out, volumesNotes(ref, p), ingressNotes(ref, p), tenantNotes(ref, p), portsNotes(ref, p))
}

// clusterNotes names what an upgrade has left as it was for the whole cluster, by what spillwayd has written on the namespace of the agents.
func clusterNotes(ref cluster.KubeconfigRef, agents *corev1.Namespace) []note {
	if agents.Annotations[v1alpha1.AnnotationKeyReaders] != v1alpha1.KeyReadersNodes {
		return nil
	}
	return []note{{
		What: "every node of this cluster can still read the keys of the gateways, so whoever is root on one node can act as a gateway",
		Action: fmt.Sprintf("For new keys, which only gateways can read: %s; the tunnels are down for some seconds. "+
			"If you reach a peer's API server only through the tunnel, then run `spillway peer` again", ref.Kubectl("-n", v1alpha1.SystemNamespace, "delete secret", v1alpha1.TunnelSecret)),
	}}
}

// decide returns the command that sets the field spec.PART.FIELD, given as "PART.FIELD", to its strict value, and how to keep the current one.
func decide(ref cluster.KubeconfigRef, p *v1alpha1.Peering, path, strict, kept string) string {
	part, field, _ := strings.Cut(path, ".")
	patch := fmt.Sprintf(`'{"spec":{%q:{%q:%q}}}'`, part, field, strict)
	return ref.Kubectl("patch peering", p.Name, "--type merge -p", patch) + ". To keep it as it is: the same with " + kept
}

// portsNotes names a Peering from before pods in the peer were kept to the ports of Services.
func portsNotes(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []note {
	if p.Spec.Borrow == nil || p.Spec.Borrow.OpenPorts != "" || p.Status.Tunnel == nil || p.Status.Tunnel.OpenPorts != v1alpha1.OpenPortsAll {
		return nil
	}
	return []note{{
		What:   "pods in this peer may still use every port of the pods behind your Services, not only those of the Services",
		Action: "To close the others, as for new Peerings: " + decide(ref, p, "borrow.openPorts", string(v1alpha1.OpenPortsService), string(v1alpha1.OpenPortsAll)),
	}}
}

func volumesNotes(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []note {
	if p.Spec.Share == nil || p.Spec.Share.Volumes != "" || p.Status.Tenant == nil || p.Status.Tenant.Terms == nil ||
		p.Status.Tenant.Terms.Volumes != v1alpha1.TenantVolumesAny {
		return nil
	}
	return []note{{
		What:   "pods of this tenant may still mount volumes from any server, such as NFS, with the access that your nodes have",
		Action: "To forbid it, as for new tenants: " + decide(ref, p, "share.volumes", string(v1alpha1.TenantVolumesPortable), string(v1alpha1.TenantVolumesAny)),
	}}
}

func ingressNotes(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []note {
	if p.Spec.Share == nil || p.Spec.Share.IngressExternalNames != "" || p.Spec.Share.IngressClassName == "" || p.Status.Tenant == nil ||
		p.Status.Tenant.Terms == nil || p.Status.Tenant.Terms.IngressExternalNames != v1alpha1.ExternalNamesAllowed {
		return nil
	}
	return []note{{
		What: "Ingresses of this tenant may still lead to Services of type ExternalName, which your ingress controller may follow to Services of yours",
		Action: "To forbid it, as for new tenants: " +
			decide(ref, p, "share.ingressExternalNames", string(v1alpha1.ExternalNamesRefused), string(v1alpha1.ExternalNamesAllowed)),
	}}
}

// installationNotes names what an upgrade of Spillway has left open. controller may be nil.
func installationNotes(ref cluster.KubeconfigRef, controller *appsv1.Deployment) []note {
	if controller == nil {
		return nil
	}
	for _, c := range controller.Spec.Template.Spec.Containers {
		if slices.ContainsFunc(c.Args, func(arg string) bool { return strings.HasPrefix(arg, accessFlag) }) {
			return nil
		}
	}
	return []note{{
		What: "anybody who reaches your nodes and spillwayd can read /metrics and /report, which name pods and gateways",
		Action: "To ask for credentials, as new installations do: " + ref.Spillway("upgrade") +
			" --set metrics.access=Authorized. To keep it: the same with Everybody",
	}}
}

// printNotes writes what there is to know of something.
func printNotes(w io.Writer, of string, notes []note) {
	for _, n := range notes {
		fmt.Fprintf(w, "\n%s: %s\n", of, console.Sentence(n.What))
		if n.Action != "" {
			fmt.Fprintf(w, "  → %s\n", console.Sentence(n.Action))
		}
	}
}
