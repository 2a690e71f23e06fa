package status

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TunnelRow summarizes the tunnel of one Peering.
type TunnelRow struct {
	Mode       string              `json:"mode"`
	Up         string              `json:"up,omitempty"`    // status of the TunnelUp condition, if there is one
	Since      *time.Time          `json:"since,omitempty"` // last transition of TunnelUp
	APIAddress string              `json:"apiAddress,omitempty"`
	Aliases    []peerings.AliasRow `json:"aliases,omitempty"`
	Paths      []pathRow           `json:"paths,omitempty"`
}

// pathRow is the path between the two clusters' gateway slots with the same index.
type pathRow struct {
	Slot          int32      `json:"slot"`
	Node          string     `json:"node"`
	Up            bool       `json:"up"`
	Reason        string     `json:"reason,omitempty"`
	Transport     string     `json:"transport,omitempty"`
	Endpoint      string     `json:"endpoint,omitempty"`
	RTTMicros     int64      `json:"rttMicros,omitempty"`
	LossPercent   int32      `json:"lossPercent"`
	MTU           int32      `json:"mtu,omitempty"`
	ReceivedBytes int64      `json:"receivedBytes"`
	SentBytes     int64      `json:"sentBytes"`
	Since         *time.Time `json:"since,omitempty"`
}

// newTunnelRow summarizes the tunnel of p. It returns nil if p has no spec.tunnel.
func newTunnelRow(p *v1alpha1.Peering) *TunnelRow {
	if p.Spec.Tunnel == nil {
		return nil
	}

	r := &TunnelRow{Mode: string(peerings.ModeOf(p))}
	if up := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionTunnelUp); up != nil {
		r.Up = string(up.Status)
		r.Since = console.TimeOf(up.LastTransitionTime)
	}

	r.Aliases = peerings.AliasesOf("peer", p.Spec.Tunnel.Aliases)
	if remote := p.Spec.Tunnel.Remote; remote != nil {
		r.Aliases = append(r.Aliases, peerings.AliasesOf("us", remote.Aliases)...)
	}
	if p.Status.Tunnel == nil {
		return r
	}

	r.APIAddress = p.Status.Tunnel.APIAddress
	for _, path := range p.Status.Tunnel.Paths {
		row := pathRow{
			Slot: path.Slot, Node: path.Node, Up: path.Up, Reason: path.Reason, Transport: path.Transport, Endpoint: path.Endpoint,
			LossPercent: path.LossPercent, MTU: path.MTU, ReceivedBytes: path.ReceivedBytes, SentBytes: path.SentBytes,
			Since: console.TimeOf(path.LastChangeTime),
		}
		if path.RTT != nil {
			row.RTTMicros = path.RTT.Microseconds()
		}
		r.Paths = append(r.Paths, row)
	}

	return r
}

// Summary returns up, down or starting, or the mode if it is not Tunnel. r may be nil.
func (r *TunnelRow) Summary() string {
	switch {
	case r == nil:
		return "-"
	case r.Mode != string(v1alpha1.TunnelModeTunnel):
		return r.Mode
	case r.Up == string(metav1.ConditionTrue):
		return "up"
	case r.Up == string(metav1.ConditionFalse):
		return "down"
	}

	return "starting"
}

// printTunnels prints a table of all paths, followed by the CIDR aliases.
func (o Overview) printTunnels(w io.Writer) error {
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	rows := 0
	for _, r := range o.Peerings {
		if r.Tunnel == nil {
			continue
		}

		for _, path := range r.Tunnel.Paths {
			rows++
			if rows == 1 {
				fmt.Fprintln(table, "\nTUNNEL\tSLOT\tNODE\tUP\tTRANSPORT\tENDPOINT\tRTT\tLOSS\tMTU\tRECEIVED\tSENT\tSINCE")
			}
			fmt.Fprintln(table, r.Name+"\t"+strings.Join(path.cells(), "\t"))
		}
	}

	if err := table.Flush(); err != nil {
		return err
	}

	for _, r := range o.Peerings {
		for _, line := range r.Tunnel.aliasLines(r.Name) {
			fmt.Fprintln(w, line)
		}
	}
	return nil
}

func (p pathRow) cells() []string {
	up := "yes"
	rtt := "-"
	since := "-"
	mtu := "-"
	if !p.Up {
		up = "no"
		if p.Reason != "" {
			up += ", " + p.Reason
		}
	}

	if p.RTTMicros > 0 {
		rtt = console.Milliseconds(time.Duration(p.RTTMicros) * time.Microsecond)
	}
	if p.MTU > 0 {
		mtu = fmt.Sprint(p.MTU)
	}
	if p.Since != nil {
		since = duration.HumanDuration(time.Since(*p.Since))
	}

	return []string{fmt.Sprint(p.Slot), p.Node, up, console.OrDash(p.Transport), console.OrDash(p.Endpoint), rtt,
		fmt.Sprintf("%d%%", p.LossPercent), mtu,
		console.ByteCount(p.ReceivedBytes), console.ByteCount(p.SentBytes), since}
}

// aliasLines formats the CIDR aliases of both clusters. r may be nil.
func (r *TunnelRow) aliasLines(name string) []string {
	if r == nil {
		return nil
	}

	var remote, local []string
	for _, a := range r.Aliases {
		text := a.Range + " → " + a.As
		if a.Of == "us" {
			local = append(local, text)
		} else {
			remote = append(remote, text)
		}
	}

	var lines []string
	if len(remote) > 0 {
		lines = append(lines, fmt.Sprintf("%s: its CIDRs are aliased in this cluster: %s", name, strings.Join(remote, ", ")))
	}
	if len(local) > 0 {
		lines = append(lines, fmt.Sprintf("%s: this cluster's CIDRs are aliased in the peer: %s", name, strings.Join(local, ", ")))
	}
	return lines
}
