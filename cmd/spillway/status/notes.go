package status

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// accessFlag is the spillwayd flag that restricts access to /metrics and /report. The chart omits it when it upgrades
// an installation that predates the flag, which leaves both endpoints open.
const accessFlag = "--http-access="

// note is a warning that does not affect readiness, with an optional suggested action.
type note struct {
	Message string `json:"what"`
	Action  string `json:"action,omitempty"`
}

// peeringNotes returns spillwayd's warnings about a ready tenant, such as retained or denied namespaces, and the
// permissive defaults that p kept through an upgrade.
func peeringNotes(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []note {
	var out []note
	if p.Status.Tenant != nil && meta.IsStatusConditionTrue(p.Status.Conditions, v1alpha1.ConditionTenantReady) {
		for _, warning := range p.Status.Tenant.Warnings {
			out = append(out, note{Message: warning.Message})
		}
	}
	return slices.Concat(out, volumesNotes(ref, p), ingressNotes(ref, p), tenantNotes(ref, p), portsNotes(ref, p), protectionNotes(ref, p),
		gatewayNotes(p), resourceNotes(ref, p), networkNotes(p))
}

// networkNotes reports declared networks and DNS zones that twins do not reach.
func networkNotes(p *v1alpha1.Peering) []note {
	if !meta.IsStatusConditionFalse(p.Status.Conditions, v1alpha1.ConditionNetworksOpen) {
		return nil
	}
	return []note{{Message: meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionNetworksOpen).Message}}
}

// mistakeNotes reports the first few misspelled or misplaced restrictions.
func mistakeNotes(ref cluster.KubeconfigRef, mistakes []peerings.Mistake) (out []note) {
	const maxNotes = 5
	for _, m := range mistakes[:min(len(mistakes), maxNotes)] {
		out = append(out, note{m.Message, m.Action})
	}
	if more := len(mistakes) - maxNotes; more > 0 {
		out = append(out, note{fmt.Sprintf("%d more labels or annotations do not restrict as intended", more), "To list them: " + ref.Spillway("audit")})
	}
	return out
}

// resourceNotes reports caps that cap nothing.
func resourceNotes(ref cluster.KubeconfigRef, p *v1alpha1.Peering) (out []note) {
	if p.Spec.Share == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(p.Spec.Share.Resources)) {
		if right := peerings.CheckResourceName(name); right != "" {
			out = append(out, note{fmt.Sprintf("share.resources caps %q, but no node has a resource of that name", name),
				"Use " + right + ": " + ref.Kubectl("edit peering", p.Name)})
		}
	}
	return out
}

// clusterNotes reports permissive cluster-wide defaults kept through an upgrade. spillwayd records them in annotations
// on the agents' namespace, which may be nil.
func clusterNotes(ref cluster.KubeconfigRef, agents *corev1.Namespace) []note {
	if agents == nil || agents.Annotations[v1alpha1.AnnotationKeyReaders] != v1alpha1.KeyReadersNodes {
		return nil
	}
	return []note{{
		Message: "every node of this cluster can still read the gateway keys, so root on any node can impersonate a gateway",
		Action: fmt.Sprintf("To generate keys that only gateways can read: %s; this interrupts the tunnels for a few seconds. "+
			"If you reach a peer's API server only through the tunnel, then run `spillway peer` again",
			ref.Kubectl("-n", v1alpha1.SystemNamespace, "delete secret", v1alpha1.TunnelSecret)),
	}}
}

// patchHint returns the command that sets the field spec.PART.FIELD, given as "PART.FIELD", to its strict value, and
// how to keep the current one.
func patchHint(ref cluster.KubeconfigRef, p *v1alpha1.Peering, path, strict, current string) string {
	part, field, _ := strings.Cut(path, ".")
	patch := fmt.Sprintf(`'{"spec":{%q:{%q:%q}}}'`, part, field, strict)
	return ref.Kubectl("patch peering", p.Name, "--type merge -p", patch) + ". To keep the current behavior, set it to " + current
}

// portsNotes reports a Peering that kept openPorts: All through an upgrade.
func portsNotes(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []note {
	if p.Spec.Borrow == nil || p.Spec.Borrow.OpenPorts != "" || p.Status.Tunnel == nil ||
		p.Status.Tunnel.OpenPorts != v1alpha1.OpenPortsAll {
		return nil
	}
	return []note{{
		Message: "pods in this peer can still reach every port of the pods behind your Services, not only the Service ports",
		Action: "To close the other ports, as for new Peerings: " +
			patchHint(ref, p, "borrow.openPorts", string(v1alpha1.OpenPortsService), string(v1alpha1.OpenPortsAll)),
	}}
}

// protectionNotes reports a tenant with a growing pool that kept disruptionProtection: JobsOnly through an upgrade.
func protectionNotes(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []note {
	if p.Spec.Share == nil || p.Spec.Share.DisruptionProtection != "" {
		return nil
	}
	if p.Status.Tenant == nil || p.Status.Tenant.Terms == nil ||
		p.Status.Tenant.Terms.DisruptionProtection != v1alpha1.DisruptionProtectionJobsOnly ||
		!slices.ContainsFunc(p.Spec.Share.Pools, func(pool v1alpha1.SharedPool) bool { return pool.Grows != nil }) {
		return nil
	}

	return []note{{
		Message: "your autoscaler does not yet treat this tenant's pods like your own: it disrupts them despite do-not-disrupt or local storage",
		Action: "To protect them in pools that grow, also with their PodDisruptionBudgets, as for new tenants: " + patchHint(ref, p,
			"share.disruptionProtection", string(v1alpha1.DisruptionProtectionGrowingPools), string(v1alpha1.DisruptionProtectionJobsOnly)),
	}}
}

// gatewayNotes reports the warning in the message of a tunnel that is up.
func gatewayNotes(p *v1alpha1.Peering) []note {
	if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionTunnelUp); c != nil && c.Reason == v1alpha1.ReasonTunnelUp {
		if _, warning, found := strings.Cut(c.Message, "; but "); found {
			return []note{{Message: "the tunnel is up, but " + warning}}
		}
	}
	return nil
}

func volumesNotes(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []note {
	if p.Spec.Share == nil || p.Spec.Share.Volumes != "" {
		return nil
	}
	if p.Status.Tenant == nil || p.Status.Tenant.Terms == nil ||
		p.Status.Tenant.Terms.Volumes != v1alpha1.TenantVolumesAny {
		return nil
	}

	return []note{{
		Message: "pods of this tenant may still mount volumes from any server, such as NFS, with the access that your nodes have",
		Action: "To forbid it, as for new tenants: " +
			patchHint(ref, p, "share.volumes", string(v1alpha1.TenantVolumesPortable), string(v1alpha1.TenantVolumesAny)),
	}}
}

func ingressNotes(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []note {
	if p.Spec.Share == nil || p.Spec.Share.IngressExternalNames != "" || p.Spec.Share.IngressClassName == "" {
		return nil
	}
	if p.Status.Tenant == nil ||
		p.Status.Tenant.Terms == nil || p.Status.Tenant.Terms.IngressExternalNames != v1alpha1.ExternalNamesAllowed {
		return nil
	}

	return []note{{
		Message: "Ingresses of this tenant may still route to ExternalName Services, through which your ingress controller may expose your own Services",
		Action: "To forbid it, as for new tenants: " +
			patchHint(ref, p, "share.ingressExternalNames", string(v1alpha1.ExternalNamesRefused), string(v1alpha1.ExternalNamesAllowed)),
	}}
}

// installationNotes reports that /metrics and /report are still unauthenticated after an upgrade. controller may be
// nil.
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
		Message: "any client that can reach your nodes or spillwayd can read /metrics and /report, which list pod and gateway names",
		Action: "To require credentials, as new installations do: " + ref.Spillway("upgrade") +
			" --set metrics.access=Authorized. To keep the current behavior, set it to Everybody",
	}}
}
