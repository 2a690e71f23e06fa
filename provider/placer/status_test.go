package placer

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider/placement"
)

func TestConditions(t *testing.T) {
	for name, row := range map[string]struct {
		state            placement.State
		closed           string
		bursting, coming string
	}{
		"all at home": {placement.State{Home: 8}, "",
			"False AtHome: 8 pods at home, none in peers", "False NothingToReturn: no pod of this policy is in a peer"},
		"some in peers": {placement.State{Home: 1, Peers: map[string]int{"west": 7, "east": 5, "far": 0},
			Held: "there is no capacity at home"}, "",
			"True Overflowed: 1 pod at home, 12 in peers (east 5, west 7)", "False Held: there is no capacity at home"},
		"some are pending with a reason": {placement.State{Home: 8, Pending: 2, Waiting: "west is full"}, "",
			"False AtHome: 8 pods at home, none in peers; 2 pending: west is full",
			"False NothingToReturn: no pod of this policy is in a peer"},
		"some are pending": {placement.State{Home: 8, Pending: 2}, "",
			"False AtHome: 8 pods at home, none in peers; 2 pending", "False NothingToReturn: no pod of this policy is in a peer"},
		"the namespace is closed": {placement.State{Home: 8}, "it is closed",
			"False AtHome: 8 pods at home, none in peers: it is closed", "False NothingToReturn: no pod of this policy is in a peer"},
		"some come home": {placement.State{Peers: map[string]int{"west": 7}, Returning: 1, Returnable: 2}, "",
			"True Overflowed: 0 pods at home, 7 in peers (west 7)", "True Returning: 1 pod moving home"},
		"some can come home": {placement.State{Peers: map[string]int{"west": 7}, Returnable: 2}, "",
			"True Overflowed: 0 pods at home, 7 in peers (west 7)", "True Returning: 2 pods can come home"},
		"blocked by a quota": {placement.State{Peers: map[string]int{"west": 7}, Returnable: 2,
			Held: "web-1 stays in west: the quota is full"}, "",
			"True Overflowed: 0 pods at home, 7 in peers (west 7)",
			"False Held: there is capacity for 2 pods, but web-1 stays in west: the quota is full"},
		"none is movable": {placement.State{Peers: map[string]int{"west": 7}}, "",
			"True Overflowed: 0 pods at home, 7 in peers (west 7)",
			"False NothingToReturn: none of the pods in peers can come home: a pod must have overflowed, be running, have no PVC, and belong to a ReplicaSet or StatefulSet"},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, c := range burstConditions(row.state, row.closed) {
				got = append(got, string(c.Status)+" "+c.Reason+": "+c.Message)
			}
			if diff := cmp.Diff([]string{row.bursting, row.coming}, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// The writer reads once after a start, writes once per change and at most once per second, and keeps
// lastTransitionTime.
func TestStatusWriter_WritesOnlyChanges(t *testing.T) {
	now := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)
	since := metav1.NewTime(now.Add(-time.Hour))
	server := &fakeStatus{conditions: []metav1.Condition{
		{Type: v1alpha1.ConditionFits, Status: metav1.ConditionTrue},
		{Type: v1alpha1.ConditionBursting, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonAtHome, LastTransitionTime: since},
	}}
	s := newStatusWriter(func(string) client.Policies { return server })
	p := burstPolicy()
	write := func(state placement.State, at time.Time) time.Time {
		retryAt, err := s.write(t.Context(), p, burstConditions(state, ""), at)
		if err != nil {
			t.Fatal(err)
		}
		return retryAt
	}

	write(placement.State{Home: 3}, now)
	write(placement.State{Home: 3}, now.Add(time.Minute))
	if len(server.applied) != 1 || server.gets != 1 || len(server.applied[0]) != 2 {
		t.Fatalf("%d reads; written: %v", server.gets, server.applied)
	}
	if c := server.applied[0][0]; !c.LastTransitionTime.Equal(&since) || c.ObservedGeneration != 3 {
		t.Errorf("want lastTransitionTime %s, got %s; generation %d", since, c.LastTransitionTime, c.ObservedGeneration)
	}

	write(placement.State{Home: 4}, now.Add(time.Minute))
	if retryAt := write(placement.State{Home: 5},
		now.Add(time.Minute+minStatusInterval/2)); !retryAt.Equal(now.Add(time.Minute + minStatusInterval)) {
		t.Errorf("a rate-limited write is retried at %s", retryAt)
	}

	write(placement.State{Home: 5}, now.Add(time.Minute+minStatusInterval))
	if len(server.applied) != 3 {
		t.Errorf("%d writes, want 3", len(server.applied))
	}

	for range 2 { // the policy no longer has when: Burst
		if err := s.clear(t.Context(), p); err != nil {
			t.Fatal(err)
		}
	}

	if len(server.applied) != 4 || len(server.applied[3]) != 0 {
		t.Errorf("want one write that removes the conditions, got %v", server.applied[3:])
	}

	s.retain(nil)
	if len(s.written) != 0 {
		t.Error("the state of a deleted policy is kept")
	}
	if err := s.clear(t.Context(), p); err != nil || len(server.applied) != 4 {
		t.Errorf("a policy that never burst is written: %v", err)
	}

	server.err = errRefused
	if _, err := s.write(t.Context(), p, burstConditions(placement.State{Home: 9}, ""), now); err == nil {
		t.Error("no error for a failed write")
	}
}

// Each write has a new writer, as after a change of the leader.
func TestStatusWriter_ReportsAStallWhileItLasts(t *testing.T) {
	server := &fakeStatus{}
	for _, step := range []struct {
		state placement.State
		want  string
	}{
		{placement.State{Pending: 2, Waiting: "west is full", Stalled: 2}, "False BurstStalled: 2 pods cannot start at home or in a peer"},
		{placement.State{Peers: map[string]int{"west": 2}, Stalled: 1}, "False BurstStalled: 1 pod cannot start at home or in a peer"},
		{placement.State{Peers: map[string]int{"west": 2}}, ""},
		{placement.State{Pending: 1, Waiting: "Pod train-0 waits: its group is incomplete"}, ""},
	} {
		s := newStatusWriter(func(string) client.Policies { return server })
		if _, err := s.write(t.Context(), burstPolicy(), burstConditions(step.state, ""), time.Now()); err != nil {
			t.Fatal(err)
		}

		server.conditions = server.applied[len(server.applied)-1]
		var got string
		if c := meta.FindStatusCondition(server.conditions, v1alpha1.ConditionPodsPlaced); c != nil {
			got = string(c.Status) + " " + c.Reason + ": " + c.Message
		}
		if got != step.want {
			t.Errorf("%+v: PodsPlaced is %q, want %q", step.state, got, step.want)
		}
	}
}
