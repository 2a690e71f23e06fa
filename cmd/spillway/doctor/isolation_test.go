package doctor

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestCheckIsolation_WithASilentAgent(t *testing.T) {
	for reason, want := range map[string]string{v1alpha1.ReasonNodesIsolated: "node to gateway", v1alpha1.ReasonTunnelDown: "agents"} {
		t.Run(reason, func(t *testing.T) {
			snap := healthySnapshot()
			snap.clusters[1].nodes[1].report = nil
			status := &snap.clusters[0].peering.Status
			status.Conditions = append(status.Conditions, metav1.Condition{Type: v1alpha1.ConditionNetworkAvailable, Reason: reason})

			if _, first := runChecks(snap); first == nil || first.Name != want {
				t.Errorf("the first failure is %+v, want %q", first, want)
			}
		})
	}
}
