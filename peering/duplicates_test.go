package peering

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestSupersededBy(t *testing.T) {
	start := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	peering := func(name, cluster string, minutes int, shares, borrows bool) *v1alpha1.Peering {
		p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name),
			CreationTimestamp: metav1.NewTime(start.Add(time.Duration(minutes) * time.Minute))}}
		p.Spec.ClusterID = cluster
		if shares {
			p.Spec.Share = &v1alpha1.Share{}
		}
		if borrows {
			p.Spec.Borrow = &v1alpha1.Borrow{}
		}
		return p
	}

	all := []*v1alpha1.Peering{
		peering("zebra", "one", 0, true, false), peering("copy", "one", 1, true, false), peering("borrows", "one", 2, false, true),
		peering("other", "two", 0, true, true), peering("a-restored", "three", 0, true, false),
		peering("b-restored", "three", 0, true, false),
	}

	for i, want := range []string{"", "zebra", "", "", "", "a-restored"} {
		first := ""
		if p := supersededBy(all[i], all); p != nil {
			first = p.Name
		}
		if first != want {
			t.Errorf("%s is superseded by %q, want %q", all[i].Name, first, want)
		}
	}

	if !hasLiveDuplicate(all[0], all) || hasLiveDuplicate(all[2], all) {
		t.Error("want a live duplicate for the provider's Peering and none for the consumer's")
	}

	sameNodeName := peering("namesake", "four", 9, false, true)
	sameNodeName.Spec.Borrow.NodeName = "spillway-borrows"
	if first := supersededBy(sameNodeName, append(all, sameNodeName)); first != all[2] {
		t.Errorf("a Peering with a conflicting node name is superseded by %v, want borrows", first)
	}

	all[1].DeletionTimestamp = &all[1].CreationTimestamp
	if hasLiveDuplicate(all[0], all) {
		t.Error("a Peering that is being deleted counts as a live duplicate")
	}
}
