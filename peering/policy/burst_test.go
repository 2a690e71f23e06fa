package policy

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestMatchingPeers(t *testing.T) {
	eu := &metav1.LabelSelector{MatchLabels: map[string]string{"region": "eu"}}
	places := []VirtualNode{
		{Peer: "west", Labels: map[string]string{"region": "us"}},
		{Peer: "south", Labels: map[string]string{"region": "eu"}},
		{Peer: "north", Labels: map[string]string{"region": "eu"}},
	}

	for name, row := range map[string]struct {
		peers []v1alpha1.PeerChoice
		want  []string
	}{
		"no entries: all peers by name": {nil, []string{"north", "south", "west"}},
		"one by name":                   {[]v1alpha1.PeerChoice{{Name: "south"}}, []string{"south"}},
		"an unknown peer":               {[]v1alpha1.PeerChoice{{Name: "moon"}}, nil},
		"in the order of the entries":   {[]v1alpha1.PeerChoice{{Name: "west"}, {Name: "north"}}, []string{"west", "north"}},
		"a selector's peers follow, sorted by name": {[]v1alpha1.PeerChoice{{Name: "west"}, {Selector: eu}},
			[]string{"west", "north", "south"}},
		"the first matching entry counts":   {[]v1alpha1.PeerChoice{{Name: "south"}, {Selector: eu}}, []string{"south", "north"}},
		"name and selector must both match": {[]v1alpha1.PeerChoice{{Name: "west", Selector: eu}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "p"},
				Spec: v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst, Peers: row.peers}}
			set := NewSet([]*v1alpha1.OffloadPolicy{p}, nil)
			var got []string
			for _, c := range set.MatchingPeers("p", places) {
				got = append(got, c.Peer)
			}

			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("peers (-want +got):\n%s", diff)
			}
			if len(set.BurstPolicies()) != 1 || len(set.NonBurstPolicies()) != 0 || set.MatchingPeers("q", places) != nil {
				t.Error("want exactly one policy, a Burst policy named p")
			}
		})
	}
}
