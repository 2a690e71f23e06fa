package peer

import (
	"bytes"
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const askForInvitation = "Ask the provider's administrator for a new invitation."

// decodeInvitation parses an invitation, and validates the fields that join prints or copies.
func decodeInvitation(text []byte) (*invitation.Invitation, error) {
	inv, err := invitation.Decode(text)
	if err != nil {
		return nil, console.Problemf("Copy the whole output of spillway invite again, or ask for a new invitation.", "%s", err)
	}

	isUnprintable := func(r rune) bool { return r <= ' ' || r > unicode.MaxASCII-1 }
	badText := !isHTTPS(inv.Server) || strings.ContainsFunc(inv.Server+inv.TLSServerName+strings.Join(inv.Pools, ""), isUnprintable) ||
		len(inv.PeeringName) > peerings.MaxNameLength
	badPools := len(inv.Pools) > 2*v1alpha1.MaxPools ||
		slices.ContainsFunc(inv.Pools, func(pool string) bool { return pool == "" || len(pool) > validation.DNS1123LabelMaxLength })
	badRoute := !slices.Contains([]v1alpha1.APIRoute{"", v1alpha1.APIDirect, v1alpha1.APIViaTunnel}, inv.Via)
	badMode := !slices.Contains([]v1alpha1.TunnelMode{"", v1alpha1.TunnelModeOff, v1alpha1.TunnelModeExternal, v1alpha1.TunnelModeTunnel}, inv.TunnelMode)
	if badText || badPools || badRoute || badMode {
		return nil, console.Problemf(askForInvitation, "the invitation has missing or invalid fields")
	}

	return inv, nil
}

// describeInvitation returns what the user should know about the provider before joining it.
func describeInvitation(inv *invitation.Invitation) []string {
	api := "API server " + inv.Server
	if inv.Via == v1alpha1.APIViaTunnel {
		api += ", through the tunnel"
	}

	lines := []string{fmt.Sprintf("Provider %s, %s; it calls this cluster %s", inv.ProviderID, api, inv.PeeringName)}
	if len(inv.Pools) > 0 {
		lines = append(lines, "Pools, to choose with --pool (default: the first): "+strings.Join(inv.Pools, ", "))
	}

	var cidrs []string
	for _, r := range cmp.Or(inv.Network, &v1alpha1.ClusterNetwork{}).Ranges {
		if cidr, err := netip.ParsePrefix(r.CIDR); err == nil && r.Kind == v1alpha1.RangePods {
			cidrs = append(cidrs, cidr.String())
		}
	}

	if len(cidrs) > 0 {
		lines = append(lines, "Pod CIDRs, which get aliases unless --accept-cidrs lists them: "+console.JoinNames(cidrs, 8))
	}
	return lines
}

// joinName returns the name of the consumer's Peering: the requested one, or that of the Peering which already borrows
// from the provider, or the one that the invitation suggests.
func joinName(requested string, all []v1alpha1.Peering, inv *invitation.Invitation) string {
	i := slices.IndexFunc(all, func(p v1alpha1.Peering) bool { return p.Spec.ClusterID == inv.ProviderID && p.Spec.Borrow != nil })
	if i >= 0 {
		return cmp.Or(requested, all[i].Name)
	}
	return cmp.Or(requested, peerings.NameFromContext(inv.ProviderName), "provider")
}

// checkJoinable returns an error if redeeming inv could harm the Peering existing of c, which may be nil. Its cluster ID
// is unset or the one that inv claims. named reports whether the user gave its name.
func checkJoinable(c *cluster.Cluster, existing *v1alpha1.Peering, inv *invitation.Invitation, named bool) error {
	switch {
	case existing == nil:
	case existing.Spec.ClusterID == "":
		return console.Problemf("If both are the same cluster, first run `"+c.Ref().Spillway("invite", existing.Name, "--cluster-id", inv.ProviderID)+
			"`, which replaces your invitation. Otherwise choose another --name.",
			"the Peering %q of %s waits for a cluster that you have invited", existing.Name, c.Title())
	case existing.Spec.Borrow == nil && !named:
		return console.Problemf("If you got it from the administrator of that cluster, confirm with --name "+existing.Name+".",
			"the invitation claims to come from the cluster that %s lends to as %q", c.Title(), existing.Name)
	case existing.Spec.API != nil && existing.Spec.API.PeeringName != inv.PeeringName &&
		!meta.IsStatusConditionFalse(existing.Status.Conditions, v1alpha1.ConditionAuthenticated):
		return console.Problemf("Ask for the output of `spillway invite "+existing.Spec.API.PeeringName+"`, or unpeer first. To see what that deletes: "+
			c.Ref().Spillway("unpeer", existing.Name, "--dry-run"), "the invitation is for the tenant %q, but the Peering %q of %s borrows from that provider as %q",
			inv.PeeringName, existing.Name, c.Title(), existing.Spec.API.PeeringName)
	}

	return nil
}

// joinAPI returns the consumer's spec.api. An existing Peering keeps its address, so that an invitation cannot redirect
// its credential. If it has never had one, abandoned is its previous invitation, and what came from that is replaced.
// Otherwise abandoned is nil.
func joinAPI(existing *v1alpha1.Peering, inv, abandoned *invitation.Invitation, options peerOptions) *v1alpha1.APIEndpoint {
	api := &v1alpha1.APIEndpoint{Server: inv.Server, CABundle: inv.CABundle, TLSServerName: inv.TLSServerName,
		Via: cmp.Or(inv.Via, v1alpha1.APIDirect), SecretName: secretName(options.name)}
	if existing != nil && existing.Spec.API != nil {
		api = existing.Spec.API.DeepCopy()
		if abandoned != nil && api.Server == abandoned.Server && abandoned.ID != inv.ID {
			api.Server = inv.Server
			api.TLSServerName = inv.TLSServerName
			api.CABundle = inv.CABundle
		}
		if abandoned != nil && cmp.Or(abandoned.Via, v1alpha1.APIDirect) == cmp.Or(api.Via, v1alpha1.APIDirect) && abandoned.Via != inv.Via {
			api.Via = cmp.Or(inv.Via, v1alpha1.APIDirect)
		}

		// A restored consumer may have missed a change of the provider's CA.
		if !meta.IsStatusConditionTrue(existing.Status.Conditions, v1alpha1.ConditionAuthenticated) &&
			!bytes.Equal(api.CABundle, inv.CABundle) {
			api.CABundle = mergeCABundles(api.CABundle, inv.CABundle, false)
		}
	}

	api.TenantNamespace = inv.TenantNamespace()
	api.PeeringName = inv.PeeringName
	api.Server = cmp.Or(options.remoteServer, api.Server)
	if options.via != nil {
		api.Via = *options.via
	}
	return api
}

// chooseJoinMode returns the consumer's tunnel mode. External is never taken from an invitation, because the consumer
// then uses the provider's addresses untranslated.
func chooseJoinMode(requested *v1alpha1.TunnelMode, existing *v1alpha1.Peering, offered v1alpha1.TunnelMode, own gatewayInfo) tunnelDecision {
	switch {
	case requested != nil || existing != nil || offered == v1alpha1.TunnelModeTunnel:
		return chooseOwnMode(requested, existing, own)
	case offered == v1alpha1.TunnelModeExternal:
		return tunnelDecision{"", "the provider uses External; to do the same, add --tunnel External"}
	}
	return tunnelDecision{"", "the provider offers none"}
}

// joinBorrow returns a plan with the existing spec.borrow and options applied. offered lists the names of the
// provider's pools.
func joinBorrow(existing *v1alpha1.Peering, offered []string, options peerOptions) (*poolPlan, error) {
	plan := &poolPlan{share: &v1alpha1.Share{}, borrow: desiredBorrow(existing, options.name, options)}
	if len(options.pools) == 0 {
		return plan, nil
	}
	if hasNode := existing != nil && existing.Spec.Borrow != nil; len(plan.borrow.Pools) == 0 && len(offered) > 0 &&
		(hasNode || !options.pools[0].chosen) {
		plan.borrow.Pools = []v1alpha1.BorrowedPool{{Name: offered[0]}} // what is borrowed implicitly
	}

	for _, o := range options.pools {
		borrowed := slices.ContainsFunc(plan.borrow.Pools, func(b v1alpha1.BorrowedPool) bool { return b.Name == o.name })
		switch {
		case borrowed:
		case len(offered) == 0:
			return nil, console.Problemf("Omit the flags for pools.", "the invitation offers no pools")
		case !slices.Contains(offered, o.name):
			return nil, console.Problemf("Use one of these: "+strings.Join(offered, ", "), "the invitation offers no pool %q", o.name)
		case !o.chosen:
			return nil, console.Problemf("Add --pool "+o.name+".", "pool %q is not borrowed", o.name)
		}

		if err := plan.setBorrowed(v1alpha1.SharedPool{Name: o.name}, nil, o); err != nil {
			return nil, err
		}
	}

	return plan, nil
}

// invitationStatus returns what the consumer's Peering p reports about the invitation id, or nil. p may be nil.
func invitationStatus(p *v1alpha1.Peering, id string) *v1alpha1.InvitationStatus {
	if p == nil || p.Status.Credential == nil || p.Status.Credential.Invitation == nil || p.Status.Credential.Invitation.ID != id {
		return nil
	}
	return p.Status.Credential.Invitation
}

// needsAnswer reports whether the provider must be told the network of the consumer's Peering p, and that network is
// complete.
func needsAnswer(p *v1alpha1.Peering) bool {
	local := peerings.LocalNetwork(p)
	remote := peerings.RemoteNetwork(p)
	if p.Spec.API == nil || p.Spec.API.Via != v1alpha1.APIViaTunnel || peerings.IsConditionTrue(p, v1alpha1.ConditionTunnelUp) {
		return false
	}
	if !hasGateways(local) || remote == nil {
		return false
	}
	return hasSeen(local, remote) && len(remote.SeenRanges) > 0 // the latter once the controller has computed the provider's aliases
}
