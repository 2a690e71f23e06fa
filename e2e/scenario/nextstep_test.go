//go:build linux

package scenario

import (
	"strings"
	"testing"
)

// TestNextStep verifies that the next step that `spillway peer` suggests moves pods to the peer.
func TestNextStep(t *testing.T) {
	s := newScenario(t)
	s.ns = s.createNamespace(false)
	s.createPlainDeployment("web", 2)
	s.awaitReadyCounts("web", 0, 2)

	r := s.spillway(s.ctx, peerArgs()...)
	if r.code != 0 {
		t.Fatal(r)
	}

	for line := range strings.Lines(r.stdout) {
		if command, ok := strings.CutPrefix(line, "  spillway "); ok {
			args := strings.Fields(strings.NewReplacer("/NAME", "/web", "NAMESPACE", s.ns).Replace(command))
			if r := s.spillway(s.ctx, args...); r.code != 0 {
				t.Fatalf("spillway %s: %s", strings.Join(args, " "), r)
			}
			s.awaitReadyCounts("web", 2, 0)
			s.expectStatusWait()
			return
		}
	}
	t.Errorf("peer suggests no next step: %s", r)
}

// expectStatusWait verifies that `spillway status --wait` succeeds if and only if pods can be offloaded.
func (s *scenario) expectStatusWait() {
	s.Helper()
	for _, step := range []struct {
		before []string
		wait   string
		code   int
	}{
		{nil, longTimeout.String(), 0}, {[]string{"cordon", west, "--context", east}, "3s", 1},
		{[]string{"uncordon", west, "--context", east}, longTimeout.String(), 0},
	} {
		if step.before != nil {
			if r := s.spillway(s.ctx, step.before...); r.code != 0 {
				s.Fatal(r)
			}
		}
		if r := s.spillway(s.ctx, "status", west, "--wait", "--timeout", step.wait, "--context", east); r.code != step.code {
			s.Errorf("after %v: want exit code %d: %s", step.before, step.code, r)
		}
	}
}
