package network

import (
	"net/netip"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

type (
	// Deprecated: Use LocalCIDRs.
	Own = LocalCIDRs
	// Deprecated: Use TransitCIDR.
	Range = TransitCIDR
	// Deprecated: Use ClusterNetworkInfo.
	Surroundings = ClusterNetworkInfo
)

var (
	// Deprecated: Use ErrInvalidNetwork.
	ErrRefused = ErrInvalidNetwork
)

// Deprecated: Use RequestedShortcuts.
func Asked(by *v1alpha1.Peering, all []*v1alpha1.Peering) []Shortcut {
	return RequestedShortcuts(by, all)
}

// Deprecated: Use ShortcutSourceCIDRs.
func Callers(tenant *v1alpha1.Peering, all []*v1alpha1.Peering) []string {
	return ShortcutSourceCIDRs(tenant, all)
}

// Deprecated: Use HasClusterWideUpstream.
func (c DNSConfig) Certain() bool { return c.HasClusterWideUpstream() }

// Deprecated: Use IsTunnelDown.
func Down(conditions []metav1.Condition) bool { return IsTunnelDown(conditions) }

// Deprecated: Use AffectsShortcuts.
func Entangled(before, after *v1alpha1.Peering) bool { return AffectsShortcuts(before, after) }

// Deprecated: Use LinkLocalLast.
func EverywhereFirst(list []netip.AddrPort) []netip.AddrPort { return LinkLocalLast(list) }

// Deprecated: Use YieldsTo.
func GivesWay(id, peer string) bool { return YieldsTo(id, peer) }

// Deprecated: Use LocalAliases.
func HomeSeen(spec *v1alpha1.PeeringSpec) []address.Alias { return LocalAliases(spec) }

// Deprecated: Use ActiveShortcuts.
func InUse(to *v1alpha1.Peering, all []*v1alpha1.Peering) []Shortcut { return ActiveShortcuts(to, all) }

// Deprecated: Use HasTunnel.
func Joined(spec *v1alpha1.PeeringSpec) bool { return HasTunnel(spec) }

// Deprecated: Use CIDRDigest.
func Mark(clusterID string, r netip.Prefix) string { return CIDRDigest(clusterID, r) }

// Deprecated: Use TakenCIDRs.
func (o Occupied) Named() []string { return o.TakenCIDRs() }

// Deprecated: Use AcceptShortcuts.
func (o Occupied) Open(to *v1alpha1.Peering, all []*v1alpha1.Peering, own LocalCIDRs) (open []string, conflict bool) {
	return o.AcceptShortcuts(to, all, own)
}

// Deprecated: Use AcceptedShortcuts.
func Opened(to *v1alpha1.Peering, all []*v1alpha1.Peering) []Shortcut {
	return AcceptedShortcuts(to, all)
}

// Deprecated: Use LocalAddressTable.
func OwnSeenAs(spec *v1alpha1.PeeringSpec) *address.Table { return LocalAddressTable(spec) }

// Deprecated: Use PeerAliases.
func PeerSeen(spec *v1alpha1.PeeringSpec) []address.Alias { return PeerAliases(spec) }

// Deprecated: Use SlotSecretName.
func (s Secrets) OfSlots() string { return s.SlotSecretName() }

// Deprecated: Use PeerAddressTable.
func SeenAs(spec *v1alpha1.PeeringSpec, local ...netip.Prefix) *address.Table {
	return PeerAddressTable(spec, local...)
}

// Deprecated: Use EnclosingCIDRs.
func Surround(list []netip.Addr, bits4, bits6 int) []netip.Prefix {
	return EnclosingCIDRs(list, bits4, bits6)
}

// Deprecated: Use ExclusiveCIDRs.
func (s ClusterNetworkInfo) Certain() []netip.Prefix { return s.ExclusiveCIDRs() }

// Deprecated: Use ShortcutsToAPI.
func Told(list []Shortcut) []v1alpha1.Shortcut { return ShortcutsToAPI(list) }

// Deprecated: Use DesiredShortcuts.
func Wanted(to *v1alpha1.Peering, all []*v1alpha1.Peering) []Shortcut {
	return DesiredShortcuts(to, all)
}
