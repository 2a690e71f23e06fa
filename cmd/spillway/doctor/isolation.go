package doctor

import (
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkIsolation reports the nodes that cannot reach a gateway. It reads only the Peerings, and precedes checkAgents,
// because the firewall that isolates a node often blocks the port of its agent too.
func checkIsolation(snap snapshot) finding {
	for _, s := range snap.clusters {
		c := peerings.Condition(s.peering, v1alpha1.ConditionNetworkAvailable)
		if c == nil {
			continue
		}

		if c.Reason == v1alpha1.ReasonTunnelDown { // a failed gateway isolates all nodes, and later checks name it
			return skipped("the tunnel is down")
		}
		return failed(peerings.IsolationAdvice, "%s: %s", s.context, c.Message)
	}

	return passed("no node reports a blocked port")
}
