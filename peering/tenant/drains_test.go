package tenant

import (
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// A drain becomes overdue a fixed time after its node was cordoned, until the node is uncordoned or deleted.
func TestCordonedNodes(t *testing.T) {
	start := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	node := func(name string, cordoned bool) *corev1.Node {
		n := &corev1.Node{}
		n.Name, n.Spec.Unschedulable = name, cordoned
		return n
	}
	var c cordonedNodes
	c.observe("a", node("a", true), start)
	c.observe("b", node("b", true), start.Add(time.Minute))
	c.observe("c", node("c", false), start)
	c.observe("a", node("a", true), start.Add(time.Minute)) // heartbeats change nothing
	expect := func(after, wantNext time.Duration, want ...string) {
		t.Helper()
		got, next := c.overdue(10*time.Minute, start.Add(after))
		slices.Sort(got)
		if !slices.Equal(got, want) || next != wantNext {
			t.Errorf("after %s: %v, the next in %s; want %v in %s", after, got, next, want, wantNext)
		}
	}
	expect(9*time.Minute, time.Minute)
	expect(10*time.Minute, time.Minute, "a")
	expect(11*time.Minute, 0, "a", "b")
	c.observe("a", node("a", false), start)
	c.observe("b", nil, start)
	expect(time.Hour, 0)
}
