package peer

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// parseMode parses --tunnel, ignoring case.
func parseMode(text string) (v1alpha1.TunnelMode, error) {
	for _, mode := range []v1alpha1.TunnelMode{v1alpha1.TunnelModeTunnel, v1alpha1.TunnelModeExternal, v1alpha1.TunnelModeOff} {
		if strings.EqualFold(text, string(mode)) {
			return mode, nil
		}
	}
	return "", console.Usagef("Use Tunnel, External or Off.", "--tunnel %q is not a mode", text)
}

// parseVia parses --api-via, ignoring case.
func parseVia(text string) (v1alpha1.APIRoute, error) {
	for _, route := range []v1alpha1.APIRoute{v1alpha1.APIDirect, v1alpha1.APIViaTunnel} {
		if strings.EqualFold(text, string(route)) {
			return route, nil
		}
	}
	return "", console.Usagef("Use direct or tunnel.", "--api-via %q is not valid", text)
}

// parseEndpoints parses one HOST:PORT per gateway slot, or a single none or auto. auto yields an empty, non-nil list.
func parseEndpoints(flag string, texts []string) ([]string, error) {
	if len(texts) == 1 && (texts[0] == endpointNone || texts[0] == endpointAuto) {
		return slices.DeleteFunc(slices.Clone(texts), func(s string) bool { return s == endpointAuto }), nil
	}
	if len(texts) > v1alpha1.MaxSlots {
		return nil, console.Usagef(fmt.Sprintf("Give at most %d, one per gateway slot.", v1alpha1.MaxSlots),
			"%s is given %d times", flag, len(texts))
	}

	for _, text := range texts {
		if !isEndpoint(text) {
			return nil, console.Usagef(fmt.Sprintf("Give HOST:PORT, for example 203.0.113.7:%d, or none, or auto.", v1alpha1.TunnelPort),
				"%s %q is not an endpoint", flag, text)
		}
	}
	return texts, nil
}

func isEndpoint(text string) bool {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		return false
	}

	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 {
		return false
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	return len(validation.IsDNS1123Subdomain(strings.ToLower(host))) == 0
}

// tunnelDecision is the chosen tunnel mode and the reason for it.
type tunnelDecision struct {
	mode   v1alpha1.TunnelMode // empty means that spec.tunnel is not written, which is equivalent to Off
	reason string
}

// String returns the mode followed by the reason.
func (j tunnelDecision) String() string {
	return fmt.Sprintf("%s (%s)", cmp.Or(j.mode, v1alpha1.TunnelModeOff), j.reason)
}

func (j tunnelDecision) usesTunnel() bool { return j.mode == v1alpha1.TunnelModeTunnel }

// gatewayInfo describes the gateways of one cluster.
type gatewayInfo struct {
	forbidden bool // the user may not list nodes
	gateways  int  // labelled nodes
}

// chooseMode returns the requested mode, or else the existing one, or else Tunnel if both clusters have gateways. An
// implicit Off is not written, so that the next run can choose again.
func chooseMode(requested *v1alpha1.TunnelMode, consumerPeering, providerPeering *v1alpha1.Peering,
	consumer, provider gatewayInfo) tunnelDecision {
	if requested != nil {
		return tunnelDecision{*requested, "as requested"}
	}

	for _, p := range []*v1alpha1.Peering{consumerPeering, providerPeering} {
		if p != nil && p.Spec.Tunnel != nil {
			return tunnelDecision{peerings.ModeOf(p), "unchanged"}
		}
	}

	for _, side := range []struct {
		role string
		gatewayInfo
	}{{"consumer", consumer}, {"provider", provider}} {
		switch {
		case side.forbidden:
			return tunnelDecision{"", "you may not list the nodes of the " + side.role + ", so its gateways are unknown"}
		case side.gateways == 0:
			return tunnelDecision{"", "no node of the " + side.role + " is a gateway"}
		}
	}

	return tunnelDecision{v1alpha1.TunnelModeTunnel, "both clusters have gateways"}
}

// chooseOwnMode is chooseMode for a command that has access to one cluster. It adds no tunnel to an existing Peering,
// which may be managed in Git.
func chooseOwnMode(requested *v1alpha1.TunnelMode, existing *v1alpha1.Peering, own gatewayInfo) tunnelDecision {
	switch {
	case requested != nil:
		return tunnelDecision{*requested, "as requested"}
	case existing != nil && existing.Spec.Tunnel != nil:
		return tunnelDecision{peerings.ModeOf(existing), "unchanged"}
	case existing != nil:
		return tunnelDecision{"", "unchanged"}
	case own.forbidden:
		return tunnelDecision{"", "you may not list the nodes of this cluster, so its gateways are unknown"}
	case own.gateways == 0:
		return tunnelDecision{"", "no node of this cluster is a gateway"}
	}

	return tunnelDecision{v1alpha1.TunnelModeTunnel, "this cluster has a gateway"}
}

// desiredTunnel returns the spec.tunnel to write, or nil for none. A nil endpoints keeps the existing ones.
func desiredTunnel(existing *v1alpha1.Peering, j tunnelDecision, endpoints []string) *v1alpha1.Tunnel {
	if j.mode == "" {
		return nil
	}
	if endpoints == nil && existing != nil && existing.Spec.Tunnel != nil {
		endpoints = existing.Spec.Tunnel.Endpoints
	}
	return &v1alpha1.Tunnel{Mode: j.mode, Endpoints: endpoints}
}

// desiredVia returns the consumer's route to the provider's API server. Without a tunnel, it falls back to direct.
func desiredVia(existing *v1alpha1.Peering, j tunnelDecision, requested *v1alpha1.APIRoute) v1alpha1.APIRoute {
	var via v1alpha1.APIRoute
	if existing != nil && existing.Spec.API != nil {
		via = existing.Spec.API.Via
	}
	if requested != nil {
		via = *requested
	}
	if via == v1alpha1.APIViaTunnel && !j.usesTunnel() {
		return v1alpha1.APIDirect
	}

	return via
}

// checkTunnel rejects flags that conflict with the tunnel mode or with each other.
func checkTunnel(j tunnelDecision, options peerOptions) error {
	switch {
	case j.usesTunnel():
	case options.via != nil && *options.via == v1alpha1.APIViaTunnel:
		return console.Problemf("Use --tunnel Tunnel, or omit --api-via.",
			"there is no tunnel for --api-via tunnel to go through: the tunnel is %s", j)
	case options.endpoints != nil || options.remoteEndpoints != nil:
		return console.Problemf("Use --tunnel Tunnel, or omit the endpoints.", "there is no tunnel for the endpoints: the tunnel is %s", j)
	case options.acceptCIDRs != nil:
		return console.Problemf("Use --tunnel Tunnel, or omit --accept-cidrs.", "there is no tunnel for --accept-cidrs: the tunnel is %s", j)
	}

	if slices.Contains(options.endpoints, endpointNone) && slices.Contains(options.remoteEndpoints, endpointNone) {
		return console.Problemf("Give the endpoint of one of them; the other may stay none.",
			"both endpoints are none, so neither cluster can initiate the tunnel")
	}
	return nil
}

// isTunnelUpToDate reports whether existing has the mode and endpoints of want. A nil want always matches.
func isTunnelUpToDate(existing *v1alpha1.Peering, want *v1alpha1.Tunnel) bool {
	if want == nil {
		return true
	}
	return existing.Spec.Tunnel != nil && peerings.ModeOf(existing) == want.Mode &&
		equality.Semantic.DeepEqual(existing.Spec.Tunnel.Endpoints, want.Endpoints)
}
