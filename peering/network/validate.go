package network

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxNetworkBytes is far more than 64 CIDRs and 8 gateways need.
const maxNetworkBytes = 64 << 10

// ErrInvalidNetwork means that the network announced by a peer failed validation.
var ErrInvalidNetwork = errors.New("the peer's network is not accepted")

// Parse decodes and validates a tenant's network announcement. It returns nil for empty text. The error wraps
// ErrInvalidNetwork.
func Parse(text string) (*v1alpha1.ClusterNetwork, error) {
	if text == "" {
		return nil, nil
	}
	if len(text) > maxNetworkBytes {
		return nil, fmt.Errorf("%w: %d bytes, more than %d", ErrInvalidNetwork, len(text), maxNetworkBytes)
	}

	var n v1alpha1.ClusterNetwork
	if err := json.Unmarshal([]byte(text), &n); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrInvalidNetwork, err)
	}
	return &n, Check(&n)
}

// Check validates the network of an untrusted peer, including everything that the API server would reject in
// spec.tunnel.remote. The error wraps ErrInvalidNetwork.
func Check(n *v1alpha1.ClusterNetwork) error {
	for _, check := range []func(*v1alpha1.ClusterNetwork) error{CheckRanges, checkGateways, checkKeys, checkAliases, checkNetworks} {
		if err := check(n); err != nil {
			return fmt.Errorf("%w: %w", ErrInvalidNetwork, err)
		}
	}
	return nil
}

// CheckRanges rejects invalid or reserved CIDRs, and more CIDRs than a tunnel supports.
func CheckRanges(n *v1alpha1.ClusterNetwork) error {
	var all []netip.Prefix
	for _, r := range n.Ranges {
		p, err := netip.ParsePrefix(r.CIDR)
		if err != nil || p.String() != r.CIDR {
			return fmt.Errorf("%q is not a canonical CIDR", r.CIDR)
		}

		switch r.Kind {
		case v1alpha1.RangePods, v1alpha1.RangeNodes:
			if len(r.StandsFor) > digestLength {
				return fmt.Errorf("CIDR %s has an invalid standsFor %.50q", p, r.StandsFor)
			}
		case v1alpha1.RangeAPI:
			if !p.IsSingleIP() {
				return fmt.Errorf("CIDR %s of the API server has more than one address", p)
			}
		default:
			return fmt.Errorf("CIDR %s has unknown kind %q", p, r.Kind)
		}
		all = append(all, p)
	}

	return address.Check(all)
}

func checkGateways(n *v1alpha1.ClusterNetwork) error {
	if len(n.Gateways) > v1alpha1.MaxSlots || max(len(n.SampleNodes), len(n.SamplePods)) > maxSamples {
		return fmt.Errorf("more than %d gateways, or more than %d sample nodes or pods", v1alpha1.MaxSlots, maxSamples)
	}

	for slot, g := range n.Gateways {
		for _, list := range [][]string{g.Endpoints, g.TLSEndpoints} {
			if len(list) > maxEndpoints {
				return fmt.Errorf("gateway slot %d has more than %d endpoints", slot, maxEndpoints)
			}
			for _, e := range list {
				if err := checkEndpoint(e); err != nil {
					return err
				}
			}
		}
	}

	return checkSamples(n)
}

// checkSamples rejects sample nodes and pods with an invalid or duplicated address.
func checkSamples(n *v1alpha1.ClusterNetwork) error {
	for i, text := range n.SampleNodes {
		if !isNewAddress(text, n.SampleNodes[:i]) {
			return fmt.Errorf("node address %q is invalid or duplicated", text)
		}
	}

	var pods []string
	for _, pod := range n.SamplePods {
		if !isNewAddress(pod.Address, pods) || !isNewAddress(pod.Node, nil) {
			return fmt.Errorf("pod address %q on node %q is invalid or duplicated", pod.Address, pod.Node)
		}
		pods = append(pods, pod.Address)
	}
	return nil
}

// maxKeyVersion is the largest integer that every JSON decoder preserves.
const maxKeyVersion = 1 << 53

func checkKeys(n *v1alpha1.ClusterNetwork) error {
	for slot, g := range n.Gateways {
		if !isKey(g.PublicKey) {
			return fmt.Errorf("the key of gateway slot %d is invalid", slot)
		}
		if g.NextPublicKey != "" && !isKey(g.NextPublicKey) {
			return fmt.Errorf("the next key of gateway slot %d is invalid", slot)
		}
	}

	if n.KeyVersion < 0 || n.KeyVersion > maxKeyVersion {
		return fmt.Errorf("key version %d is out of range", n.KeyVersion)
	}
	if len(n.SeenKeys) > 2*v1alpha1.MaxSlots || slices.ContainsFunc(n.SeenKeys, func(key string) bool { return !isKey(key) }) {
		return fmt.Errorf("more than %d seen keys, or an invalid one", 2*v1alpha1.MaxSlots)
	}
	return nil
}

// isKey reports whether text is a key in canonical base64. Keys are compared as text, so another spelling of a key
// would get past KeyTaken.
func isKey(text string) bool {
	key, err := base64.StdEncoding.DecodeString(text)
	return err == nil && len(key) == keyBytes && base64.StdEncoding.EncodeToString(key) == text
}

// isNewAddress reports whether text is a canonical IP address that is not in seen.
func isNewAddress(text string, seen []string) bool {
	a, err := netip.ParseAddr(text)
	return err == nil && a.String() == text && !slices.Contains(seen, text)
}

func checkEndpoint(e string) error {
	const maxLength = 261 // a DNS name, a colon, a port
	host, port, err := net.SplitHostPort(e)
	number, portErr := strconv.ParseUint(port, 10, 16)
	invalidPort := portErr != nil || number == 0
	if err != nil || invalidPort || host == "" || len(e) > maxLength {
		return fmt.Errorf("endpoint %.80q is not of the form HOST:PORT", e)
	}
	if a, err := netip.ParseAddr(host); err == nil && v1alpha1.IsNonRoutable(a) {
		return fmt.Errorf("endpoint %s is not a routable unicast address", e)
	}

	return nil
}

func checkAliases(n *v1alpha1.ClusterNetwork) error {
	if len(n.Aliases) > address.MaxCIDRs || len(n.SeenRanges) > address.MaxCIDRs {
		return fmt.Errorf("more than %d aliases", address.MaxCIDRs)
	}

	var list []address.Alias
	for _, a := range n.Aliases {
		parsed, err := parseAlias(a)
		if err != nil {
			return err
		}
		list = append(list, parsed)
	}

	if _, err := address.NewTable(list); err != nil {
		return err
	}
	if max(len(n.TakenRanges), len(n.Shortcuts), len(n.OpenShortcuts)) > address.MaxCIDRs {
		return fmt.Errorf("more than %d taken CIDRs or shortcuts", address.MaxCIDRs)
	}

	var shortcuts []string
	for _, s := range n.Shortcuts {
		alias, err := parseAlias(v1alpha1.Alias{Range: s.Range, As: s.As})
		if err != nil || len(validAliases([]address.Alias{alias})) == 0 || len(s.Tenant) > digestLength {
			return fmt.Errorf("shortcut to %.50q as %.50q is invalid", s.Range, s.As)
		}
		shortcuts = append(shortcuts, s.As)
	}

	for _, list := range [][]string{n.SeenRanges, n.TakenRanges, n.OpenShortcuts, shortcuts} {
		for i, text := range list {
			if _, err := netip.ParsePrefix(text); err != nil || slices.Contains(list[:i], text) {
				return fmt.Errorf("CIDR %.50q is invalid or duplicated", text)
			}
		}
	}
	return nil
}

func parseAlias(a v1alpha1.Alias) (address.Alias, error) {
	from, errFrom := netip.ParsePrefix(a.Range)
	as, errAs := netip.ParsePrefix(a.As)
	if err := errors.Join(errFrom, errAs); err != nil {
		return address.Alias{}, fmt.Errorf("alias of %.50q as %.50q: %w", a.Range, a.As, err)
	}
	return address.Alias{Range: from.Masked(), As: as.Masked()}, nil
}

// ParseAliases parses aliases and skips invalid ones, most of which the API server already rejects.
func ParseAliases(list []v1alpha1.Alias) []address.Alias {
	var out []address.Alias
	for _, a := range list {
		if parsed, err := parseAlias(a); err == nil {
			out = append(out, parsed)
		}
	}
	return out
}

// HasTunnel reports whether Spillway's tunnel connects the networks of a Peering.
func HasTunnel(spec *v1alpha1.PeeringSpec) bool {
	return v1alpha1.TunnelModeOf(spec.Tunnel) == v1alpha1.TunnelModeTunnel
}

// External reports whether the networks of a Peering are connected by something other than Spillway.
func External(spec *v1alpha1.PeeringSpec) bool {
	return v1alpha1.TunnelModeOf(spec.Tunnel) == v1alpha1.TunnelModeExternal
}
