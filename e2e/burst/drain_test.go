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

// TestDrain: `spillway drain` and `kubectl drain` of the virtual node send its pods home, one by one as their budget allows. Alone: it
// closes both clusters for others.
func TestDrain(t *testing.T) {
	s := begin(t)
	spec := server(time.Second)
	spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}
	s.open()
	s.deployment("web", 0, spec)
	s.budget("web", drainPods-1)

	for i, drain := range []struct {
		name     string
		out, off func()
	}{
		{"spillway", func() { s.spillway("drain", framework.West) }, func() { s.spillway("uncordon", framework.West) }},
		{"kubectl", func() { s.kubectl("drain", framework.VirtualNode, "--ignore-daemonsets", "--timeout", slow.String()) },
			func() { s.kubectl("uncordon", framework.VirtualNode) }},
	} {
		s.away("web", drainPods)
		s.trail.Mark("web")
		drain.out()
		s.are(slow, "web", drainPods, 0)
		s.ever("web", (i+1)*drainPods, (i+1)*drainPods)
		if least := s.trail.Least("web"); least < drainPods-1 {
			s.Errorf("%s drain: at one moment %d pods were Ready, want %d at least", drain.name, least, drainPods-1)
		}
		drain.off()
		s.scale("web", 0)
		s.are(soon, "web", 0, 0)
	}
}

// away starts so many pods of a Deployment in the peer: home takes none meanwhile.
func (s *scenario) away(name string, replicas int) {
	s.Helper()
	s.cordon(s.Node, true)
	defer s.cordon(s.Node, false)
	s.scale(name, replicas)
	s.are(slow, name, 0, replicas)
}

// home scales a Deployment with pods in the peer up to so many, of which the new ones start at home.
func (s *scenario) home(name string, replicas int) {
	s.Helper()
	_, away, _ := s.trail.Now(name)
	s.cordon(framework.VirtualNode, true)
	defer s.cordon(framework.VirtualNode, false)
	s.scale(name, replicas)
	s.are(slow, name, replicas-away, away)
}
