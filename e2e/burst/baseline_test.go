//go:build linux

package burst

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestNothingMoves checks that pods at home and in the peer serve one Service without failed requests while no pod
// moves. It is the baseline for the other tests' assertions on requests.
func TestNothingMoves(t *testing.T) {
	s := newScenario(t)
	spec := server(drainPeriod())
	spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}
	s.enableOffloading()
	address := s.createService("web")
	s.cordon(s.Node, true)
	s.createDeployment("web", 2, spec)
	s.waitForPods(longTimeout, "web", 0, 2)
	s.cordon(s.Node, false)
	s.scaleAtHome("web", 4)

	start := time.Now()
	requests, stop := s.startLoad("http://" + address + "/")
	defer stop(start)

	s.expectNoFailures("while nothing moves", requests, start)
	sum := requests.Since(start)
	if len(sum.Pods) != 4 || len(sum.Nodes) != 2 {
		s.Errorf("%d pods on %d nodes have answered, want 4 on 2: %v", len(sum.Pods), len(sum.Nodes), sum)
	}
}
