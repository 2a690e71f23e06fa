package charts

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/tunnel"
)

// A controller can be its node's sample pod. If it dropped the probes, peers would report PodsUnreached.
func TestNetworkPolicy_AdmitsPodProbes(t *testing.T) {
	policy := renderInCluster(t, nil)["spillway/templates/networkpolicy.yaml"]
	if rule := fmt.Sprintf("{port: %d, protocol: TCP}", tunnel.ProbePort); !strings.Contains(policy, rule) {
		t.Errorf("the NetworkPolicy has no %s", rule)
	}
}
