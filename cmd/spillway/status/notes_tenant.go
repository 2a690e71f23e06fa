package status

import (
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// tenantNotes reports the permissive defaults for tokens and EndpointSlices that a tenant keeps after an upgrade.
func tenantNotes(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []note {
	share := p.Spec.Share
	tenant := p.Status.Tenant
	if share == nil || tenant == nil {
		return nil
	}

	var out []note
	if share.TokenRenewal == "" && tenant.TokenRenewal == v1alpha1.TokenRenewalAny {
		out = append(out, note{
			Message: "a stolen token of this tenant can still be used to request new tokens",
			Action: "Upgrading the consumer fixes this. To forbid it now, which slows down the consumer for 12 minutes of each hour: " +
				patchHint(ref, p, "share.tokenRenewal", string(v1alpha1.TokenRenewalCredential), string(v1alpha1.TokenRenewalAny)),
		})
	}

	if share.IngressEndpoints == "" && share.IngressClassName != "" && tenant.IngressEndpoints == v1alpha1.IngressEndpointsAny {
		out = append(out, note{
			Message: "EndpointSlices of this tenant may still point your ingress controller at DNS names and, without a tunnel, at any address",
			Action: "To forbid it, as for new tenants (with tunnel mode External, first set share.endpointCIDRs): " +
				patchHint(ref, p, "share.ingressEndpoints", string(v1alpha1.IngressEndpointsRestricted),
					string(v1alpha1.IngressEndpointsAny)),
		})
	}

	return out
}
