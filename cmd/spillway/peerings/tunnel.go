package peerings

import (
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// SummarizePaths describes the first path of p that is up, for example "0.4 ms, MTU 1420, over UDP", and adds the count
// if several are up.
func SummarizePaths(p *v1alpha1.Peering) string {
	if p == nil || p.Status.Tunnel == nil {
		return ""
	}

	var up int
	var parts []string
	for i := range p.Status.Tunnel.Paths {
		path := &p.Status.Tunnel.Paths[i]
		if !path.Up {
			continue
		}

		up++
		if up > 1 {
			continue
		}
		if path.RTT != nil {
			parts = append(parts, console.Milliseconds(path.RTT.Duration))
		}
		if path.MTU > 0 {
			parts = append(parts, fmt.Sprintf("MTU %d", path.MTU))
		}
		if path.Transport != "" {
			parts = append(parts, "over "+path.Transport)
		}
	}

	if up > 1 {
		parts = append(parts, console.Plural(up, "path"))
	}
	return strings.Join(parts, ", ")
}

// gatewayPort returns the port of the first endpoint that the local gateways advertise, else the peer's, else the
// default port.
func gatewayPort(p *v1alpha1.Peering) string {
	var slots []v1alpha1.GatewaySlot
	if local := LocalNetwork(p); local != nil {
		slots = append(slots, local.Gateways...)
	}
	if p.Spec.Tunnel != nil && p.Spec.Tunnel.Remote != nil {
		slots = append(slots, p.Spec.Tunnel.Remote.Gateways...)
	}

	for _, slot := range slots {
		for _, endpoint := range slot.Endpoints {
			if _, port, err := net.SplitHostPort(endpoint); err == nil {
				return port
			}
		}
	}
	return strconv.Itoa(v1alpha1.TunnelPort)
}

// AliasRow is a CIDR of one cluster and its alias in the other.
type AliasRow struct {
	Of    string `json:"of"` // owner of the CIDR: "peer" or "us"
	Range string `json:"range"`
	As    string `json:"as"`
}

func AliasesOf(owner string, aliases []v1alpha1.Alias) []AliasRow {
	var rows []AliasRow
	for _, a := range aliases {
		if a.Range != a.As {
			rows = append(rows, AliasRow{owner, a.Range, a.As})
		}
	}
	return rows
}
