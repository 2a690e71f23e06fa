package network

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// managedAliases returns the CIDRs in spec.tunnel.aliases that a managed fields entry owns, and for each whether it
// also owns the "as" field (KEP-555).
func managedAliases(e metav1.ManagedFieldsEntry) map[string]bool {
	if e.FieldsV1 == nil || !bytes.Contains(e.FieldsV1.GetRawBytes(), []byte(`"f:aliases"`)) {
		return nil
	}

	var fields struct {
		Spec struct {
			Tunnel struct {
				Aliases map[string]map[string]json.RawMessage `json:"f:aliases"`
			} `json:"f:tunnel"`
		} `json:"f:spec"`
	}
	if json.Unmarshal(e.FieldsV1.GetRawBytes(), &fields) != nil {
		return nil
	}

	out := map[string]bool{}
	for key, owned := range fields.Spec.Tunnel.Aliases {
		var k struct{ Range string }
		if text, ok := strings.CutPrefix(key, "k:"); ok && json.Unmarshal([]byte(text), &k) == nil {
			_, out[k.Range] = owned["f:as"]
		}
	}
	return out
}

// aliasOwners groups the aliases of a Peering by field manager.
type aliasOwners struct {
	allocated []v1alpha1.Alias // allocated by the controller
	manual    []v1alpha1.Alias // set or edited by a user
	shared    []v1alpha1.Alias // the subset of manual that the controller created; omitting one from an apply would delete it
}

// ownersOf separates allocated aliases from manual ones.
func ownersOf(p *v1alpha1.Peering) aliasOwners {
	byController := map[string]bool{}
	byUser := map[string]bool{}
	for _, e := range p.ManagedFields {
		for r, as := range managedAliases(e) {
			if e.Manager == v1alpha1.FieldManagerAddress && e.Operation == metav1.ManagedFieldsOperationApply {
				byController[r] = as
			} else if as {
				byUser[r] = true
			}
		}
	}

	var out aliasOwners
	for _, a := range p.Spec.Tunnel.Aliases {
		as, known := byController[a.Range]
		if as && !byUser[a.Range] {
			out.allocated = append(out.allocated, a)
			continue
		}
		out.manual = append(out.manual, a)
		if known {
			out.shared = append(out.shared, a)
		}
	}

	return out
}

// Allocated is the result of Allocate.
type Allocated struct {
	All   []address.Alias  // all usable aliases, sorted by CIDR
	Apply []v1alpha1.Alias // the aliases to apply: the allocated ones and those co-owned with a user
	Write bool             // the allocated aliases differ from those in the Peering
	Err   error            // why a CIDR has no alias
}

// Occupied holds the CIDRs that aliases for a peer must avoid.
type Occupied struct {
	Own     []netip.Prefix // this cluster's CIDRs and those reserved by its administrator
	Routed  []netip.Prefix // CIDRs to which local nodes already have routes
	Used    []netip.Prefix // this cluster's aliases for other peers
	SeenAs  []netip.Prefix // the peer's aliases for this cluster
	Besides []netip.Prefix // other peers' aliases for this cluster
	Taken   []netip.Prefix // CIDRs that the peer has declared taken
	GiveWay bool           // on a collision with PeerAddressTable, this cluster moves rather than the peer

	All      []*v1alpha1.Peering // all Peerings of this cluster
	Crowded  bool                // the peer requests a shortcut whose alias overlaps Used
	Conflict Conflict            // conflicts between the peer's aliases for this cluster and those of other peers
}

// Allocate assigns an alias to each of the peer's CIDRs. A CIDR keeps its own addresses only if the administrator
// accepted it, or if it did so before spec.tunnel.acceptedRanges existed.
//
// This cluster's aliases for peers must not overlap the peers' aliases for this cluster, because only the addresses of
// a packet tell its direction. If two clusters pick the same alias for each other, one of them moves. An alias that the
// peer uses for a third cluster also moves. An alias in use never moves because of what a third cluster announces.
func Allocate(p *v1alpha1.Peering, o Occupied, pools []netip.Prefix) Allocated {
	owners := ownersOf(p)
	accepted := Prefixes(p.Spec.Tunnel.AcceptedRanges)
	previous := ParseAliases(owners.allocated)
	if len(Paths(&p.Status)) == 0 { // an alias chosen just before the CIDR was accepted is not in use yet
		previous = slices.DeleteFunc(previous, func(a address.Alias) bool { return a.Range != a.As && slices.Contains(accepted, a.Range) })
	}

	request := address.Request{
		Peer: p.Spec.ClusterID, Fixed: ParseAliases(owners.manual), Previous: previous,
		Own: o.Own, Used: slices.Concat(o.Used, o.Taken), Avoid: slices.Concat(o.SeenAs, o.Besides), Routed: o.Routed, Pools: pools,
	}
	if o.GiveWay {
		request.Used = slices.Concat(request.Used, o.SeenAs)
	}

	keep := shortcutExclusions(p, o.All)
	for _, r := range p.Spec.Tunnel.Remote.Ranges {
		for _, prefix := range Prefixes([]string{r.CIDR}) {
			request.Ranges = append(request.Ranges, address.PeerCIDR{
				Prefix: prefix, AlwaysAlias: r.Kind != v1alpha1.RangePods, Unapproved: !slices.Contains(accepted, prefix),
				Avoid: keep[r.CIDR],
			})
		}
	}

	var out Allocated
	out.All, out.Err = address.Allocate(request)
	for _, a := range out.All {
		entry := v1alpha1.Alias{Range: a.Range.String(), As: a.As.String()}
		if !slices.ContainsFunc(owners.manual, func(f v1alpha1.Alias) bool { return f.Range == entry.Range }) {
			out.Apply = append(out.Apply, entry)
		}
	}

	byRange := func(a, b v1alpha1.Alias) int { return strings.Compare(a.Range, b.Range) }
	slices.SortFunc(owners.allocated, byRange)
	slices.SortFunc(out.Apply, byRange)
	out.Write = !slices.Equal(owners.allocated, out.Apply)
	out.Apply = append(out.Apply, owners.shared...)
	return out
}

// CauseOfMove says why Allocate has changed an alias, as a clause for a message.
func CauseOfMove(p *v1alpha1.Peering, m address.Move) string {
	if slices.ContainsFunc(ParseAliases(ownersOf(p).manual), func(a address.Alias) bool { return a.As.Overlaps(m.To) }) {
		return "spec.tunnel.aliases was edited"
	}

	for _, r := range p.Spec.Tunnel.Remote.Ranges {
		lackedAlias := m.From == m.Range && r.Kind != v1alpha1.RangePods
		if r.CIDR == m.Range.String() && !lackedAlias {
			return "the old alias collides with a network, route or alias in use, or was removed"
		}
	}
	return "the peer changed its CIDRs"
}

// AliasPatch returns the server-side apply patch for spec.tunnel.aliases. It includes the resourceVersion, so that it
// cannot recreate a tunnel that was removed in the meantime.
func AliasPatch(p *v1alpha1.Peering, aliases []v1alpha1.Alias) ([]byte, error) {
	if aliases == nil {
		aliases = []v1alpha1.Alias{}
	}
	return json.Marshal(map[string]any{
		"apiVersion": v1alpha1.GroupVersion.String(), "kind": v1alpha1.PeeringKind,
		"metadata": map[string]any{"name": p.Name, "uid": p.UID, "resourceVersion": p.ResourceVersion},
		"spec":     map[string]any{"tunnel": map[string]any{"aliases": aliases}},
	})
}

// OwnAliases returns the peer's aliases for this cluster's CIDRs, excluding identity aliases.
func OwnAliases(p *v1alpha1.Peering) []netip.Prefix {
	if p.Spec.Tunnel == nil || p.Spec.Tunnel.Remote == nil {
		return nil
	}
	var out []netip.Prefix
	for _, a := range ParseAliases(p.Spec.Tunnel.Remote.Aliases) {
		if a.Range != a.As {
			out = append(out, a.As)
		}
	}
	return out
}

// TakenCIDRs returns the CIDRs that the peer must avoid, or nil if it has no conflict. It lists all of them, so that
// the peer does not oscillate between taken CIDRs.
func (o Occupied) TakenCIDRs() []string {
	if o.Clash() == nil && !o.Crowded {
		return nil
	}

	var overlapping, others []string
	for _, taken := range slices.Concat(o.Used, o.Conflict.Taken) {
		if slices.ContainsFunc(o.SeenAs, taken.Overlaps) {
			overlapping = append(overlapping, taken.String())
		} else {
			others = append(others, taken.String())
		}
	}

	slices.Sort(overlapping)
	slices.Sort(others)
	out := slices.Compact(append(overlapping, others...)) // the overlapping ones must survive truncation
	out = out[:min(len(out), address.MaxCIDRs)]
	slices.Sort(out)
	return out
}

// Clash returns an error if the peer's aliases for this cluster make its packets indistinguishable from other traffic.
func (o Occupied) Clash() error {
	for _, as := range o.SeenAs {
		for _, used := range o.Used {
			if as.Overlaps(used) {
				return fmt.Errorf("the peer's alias %s for this cluster overlaps %s, the local alias of another peer. The peer was asked to choose another; if it "+
					"does not, change one of the two aliases in spec.tunnel.aliases", as, used)
			}
		}
	}

	if len(o.Conflict.Aliases) > 0 {
		a := o.Conflict.Aliases[0]
		return fmt.Errorf("the peer maps the local CIDR %s to %s, which overlaps another CIDR of this cluster or an older peer's alias for one. It was "+
			"asked to choose another alias; if it does not, set one in spec.tunnel.aliases of its Peering", a.Range, a.As)
	}
	return nil
}

// Paths returns the tunnel paths that the gateways have reported.
func Paths(status *v1alpha1.PeeringStatus) []v1alpha1.TunnelPath {
	if status.Tunnel == nil {
		return nil
	}
	return status.Tunnel.Paths
}
