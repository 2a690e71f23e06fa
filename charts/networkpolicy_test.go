package charts

import (
	"strings"
	"testing"
)

// A controller can be its node's sample pod. If it dropped the probes, peers would report PodsUnreached.
func TestNetworkPolicy_AdmitsPodProbes(t *testing.T) {
	policy := renderInCluster(t, nil)["spillway/templates/networkpolicy.yaml"]
	if rule := "{port: 51899, protocol: TCP}"; !strings.Contains(policy, rule) { // tunnel.ProbePort
		t.Errorf("the NetworkPolicy has no %s", rule)
	}
}
