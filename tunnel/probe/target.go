//go:build linux

package probe

import (
	"net/netip"
	"time"
)

// Key identifies a target.
type Key struct {
	Peer string
	// Slot is the gateway slot. Negative values, starting at -1, identify samples: probes between two nodes.
	Slot int
}

// Target is a path to probe.
type Target struct {
	Key
	// Local and Remote are the two ends of the path, as seen from this cluster. They must be of the same IP family.
	Local, Remote netip.Addr
	// Initiate makes this side the initiator. Exactly one side of a pair must set it; the other learns the results from
	// the requests. The other side of a sample needs no Target; see [Prober.Answer].
	Initiate bool
	// MaxMTU is the MTU of the device towards Remote, and the upper limit of the MTU search. It defaults to
	// tunnel.BaseMTU. For a sample, it is the size of the probes.
	MaxMTU int
}

// State is the probe result for a target.
type State struct {
	// Up is true if packets of size MTU pass in both directions.
	Up bool
	// Ever is true if the path has been up since the target was added.
	Ever bool
	// LargeLost is true if the path is down although small packets pass.
	LargeLost bool
	// Undecided is true if probing has just started and Up is not meaningful yet.
	Undecided bool
	// Since is when Up last changed.
	Since time.Time
	// RTT is the median of the last 15 round-trip times, or 0 if there are none.
	RTT time.Duration
	// LossPercent is the loss among the last 100 probes.
	LossPercent int
	// MTU is the confirmed packet size, including the IP header. While the path is down, it is the last confirmed size.
	MTU int
	// PeerMTU is the MTU of the other side's device, or 0 if unknown.
	PeerMTU int
}
