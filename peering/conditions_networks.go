package peering

import (
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// declaresNetworks reports whether the Peering has borrow.networks or borrow.dnsZones.
func (o observation) declaresNetworks() bool {
	return o.spec.Borrow != nil && len(o.spec.Borrow.Networks)+len(o.spec.Borrow.DNSZones) > 0
}

func networksOpenCondition(o observation) conditionState {
	failed := func(reason, format string, args ...any) conditionState {
		return conditionState{metav1.ConditionFalse, reason, fmt.Sprintf(format, args...)}
	}
	switch {
	case !network.HasTunnel(&o.spec):
		return failed(v1alpha1.ReasonNoTunnel, "borrow.networks and borrow.dnsZones need Spillway's tunnel: set tunnel.mode to Tunnel, or remove them")
	case len(o.tunnel.NetworkErrs) > 0:
		return failed(v1alpha1.ReasonInvalidNetwork, "%s", strings.Join(o.tunnel.NetworkErrs, "; "))
	case o.announced == nil || o.spec.Tunnel.Remote == nil:
		return failed(v1alpha1.ReasonNoTunnel, "the clusters have not exchanged their networks yet: see the condition TunnelUp")
	}

	remote := o.spec.Tunnel.Remote
	overlap := ""
	for _, cidr := range o.announced.Networks {
		switch i := slices.IndexFunc(remote.NetworkAliases, func(a v1alpha1.NetworkAlias) bool { return a.Range == cidr }); {
		case i < 0:
			return failed(v1alpha1.ReasonNotAccepted, "the peer has not accepted network %s: if it runs chart 0.3 or earlier, upgrade it", cidr)
		case remote.NetworkAliases[i].As == "":
			return failed(v1alpha1.ReasonNotAccepted, "the peer has no alias for network %s: declare smaller CIDRs, "+
				"at most the size of two /8 in total, or extend network.aliasPools in the peer", cidr)
		case overlap == "" && len(remote.NetworkAliases[i].Except) > 0:
			overlap = fmt.Sprintf("network %s overlaps %s of the peer, so twins reach the peer's own addresses there: "+
				"declare smaller CIDRs, and use a Service with an EndpointSlice for a host in the overlap",
				cidr, strings.Join(remote.NetworkAliases[i].Except, ", "))
		}
	}

	for _, zone := range o.announced.DNSZones {
		if !slices.Contains(remote.SeenDNSZones, zone) {
			return failed(v1alpha1.ReasonNotAccepted, "the peer has not accepted DNS zone %s: it needs a chart later than 0.3, "+
				"network.dns.enabled, and a cluster domain that does not contain the zone", zone)
		}
	}

	if overlap != "" {
		return failed(v1alpha1.ReasonNetworkOverlap, "%s", overlap)
	}

	return conditionState{metav1.ConditionTrue, v1alpha1.ReasonNetworksOpen,
		"twins reach " + strings.Join(slices.Concat(o.announced.Networks, o.announced.DNSZones), ", ") + " through this cluster"}
}
