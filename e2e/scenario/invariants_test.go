//go:build linux

package scenario

import "github.com/spillway-dev/spillway/e2e/invariants"

// checkInvariants records the scenario's namespace from now on, and fails the test at its end for each violation.
func (s *scenario) checkInvariants() *invariants.Recorder {
	s.Helper()
	observed := func(c *testCluster) invariants.Cluster {
		return invariants.Cluster{Name: c.Name(), Kube: c.Kube, AuditLog: c.AuditLog()}
	}
	recorder, err := invariants.Start(s.ctx, []string{s.ns}, observed(s.consumer), observed(s.provider))
	s.must(err)

	s.Cleanup(func() {
		defer recorder.Stop()
		history, err := recorder.History()
		s.must(err)

		for _, v := range history.CheckSafety() {
			s.Errorf("%s\n%s", v, history.Describe(v.Pod))
		}
	})
	return recorder
}
