//go:build linux

package burst

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const drainPods = 4

// TestDrain checks that `spillway drain` and `kubectl drain` of the virtual node move its pods home, one at a time as
// their PodDisruptionBudget allows. It cannot run in parallel, because it cordons the nodes of both clusters.
func TestDrain(t *testing.T) {
	s := newScenario(t)
	spec := server(time.Second)
	spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}
	s.enableOffloading()
	s.createDeployment("web", 0, spec)
	s.createPDB("web", drainPods-1)

	for i, drain := range []struct {
		name        string
		start, undo func()
	}{
		{"spillway", func() { s.spillway("drain", framework.West) }, func() { s.spillway("uncordon", framework.West) }},
		{"kubectl", func() {
			s.kubectl("drain", framework.VirtualNode, "--ignore-daemonsets", "--timeout", longTimeout.String())
		},
			func() { s.kubectl("uncordon", framework.VirtualNode) }},
	} {
		s.scaleInPeer("web", drainPods)
		s.history.TrackMinReady("web")
		drain.start()
		s.waitForPods(longTimeout, "web", drainPods, 0)
		s.expectCreated("web", (i+1)*drainPods, (i+1)*drainPods)
		if minReady := s.history.MinReady("web"); minReady < drainPods-1 {
			s.Errorf("%s drain: Ready pods dropped to %d, want at least %d", drain.name, minReady, drainPods-1)
		}
		drain.undo()
		s.scale("web", 0)
		s.waitForPods(shortTimeout, "web", 0, 0)
	}
}

// scaleInPeer scales a Deployment while home's node is cordoned, so that its pods start in the peer.
func (s *scenario) scaleInPeer(name string, replicas int) {
	s.Helper()
	s.cordon(s.Node, true)
	defer s.cordon(s.Node, false)
	s.scale(name, replicas)
	s.waitForPods(longTimeout, name, 0, replicas)
}

// scaleAtHome scales up a Deployment while the virtual node is cordoned, so that its new pods start at home.
func (s *scenario) scaleAtHome(name string, replicas int) {
	s.Helper()
	_, offloaded, _ := s.history.CurrentCounts(name)
	s.cordon(framework.VirtualNode, true)
	defer s.cordon(framework.VirtualNode, false)
	s.scale(name, replicas)
	s.waitForPods(longTimeout, name, replicas-offloaded, offloaded)
}
