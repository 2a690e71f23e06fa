package view

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestBuild_ConflictingAliases checks that a newer peer's alias is dropped if an older peer uses it for another CIDR,
// regardless of their names.
func TestBuild_ConflictingAliases(t *testing.T) {
	in := exampleInput()
	older := in.peerings[0]
	local := older.Status.Tunnel.Local
	local.Ranges = append(local.Ranges, v1alpha1.NetworkRange{CIDR: "10.2.0.0/16", Kind: v1alpha1.RangePods})
	newer := older.DeepCopy()
	newer.Name = "east"
	newer.CreationTimestamp = metav1.Now()

	remote := newer.Spec.Tunnel.Remote
	remote.Aliases[0].Range = "10.2.0.0/16"
	remote.SeenRanges = []string{"10.2.0.0/16"}
	in.peerings = append(in.peerings, newer)
	if peers := build(in).Peers; len(peers[0].Local) != 0 || len(peers[1].Local) != 2 {
		t.Errorf("the newer peer has the aliases %v, the older %v", peers[0].Local, peers[1].Local)
	}
}
