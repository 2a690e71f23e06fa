package bench

import (
	"net/netip"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestFixture_PodPlacement(t *testing.T) {
	f := &Fixture{peering: &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}}, image: "x", namespace: "n"}
	remote := f.newPod(podOptions{name: "far", remote: true}).Spec
	if remote.NodeSelector[v1alpha1.LabelPeer] != "cloud" || len(remote.Tolerations) != 1 ||
		remote.Tolerations[0].Key != v1alpha1.TaintVirtualNode {
		t.Errorf("remote pod: %+v", remote)
	}

	local := f.newPod(podOptions{name: "near"}).Spec
	if len(local.Tolerations) != 0 || local.Affinity.PodAntiAffinity == nil {
		t.Errorf("local pod: %+v", local)
	}
	if same := f.newPod(podOptions{name: "same", node: "w"}).Spec; same.Affinity.NodeAffinity == nil || same.NodeName != "" {
		t.Errorf("pod for a node: %+v", same)
	}

	f.peering.Spec.Borrow = &v1alpha1.Borrow{Pools: []v1alpha1.BorrowedPool{{Name: "cpu"}, {Name: "gpu"}}}
	if got := f.newPod(podOptions{name: "far", remote: true}).Spec.Tolerations; len(got) != 2 || got[1].Key != v1alpha1.TaintPool {
		t.Errorf("tolerations for a peer with pools: %+v", got)
	}
}

func TestAliasInPeer(t *testing.T) {
	p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Remote: &v1alpha1.ClusterNetwork{Aliases: []v1alpha1.Alias{
		{Range: "10.244.0.0/16", As: "100.71.0.0/16"}, {Range: "10.9.0.0/20", As: "100.72.16.0/20"},
		{Range: "fd00:1::/48", As: "fd00:2::/48"},
	}}}}}
	for in, want := range map[string]string{
		"10.244.3.7": "100.71.3.7", "10.9.14.255": "100.72.30.255", "fd00:1:0:5::9": "fd00:2:0:5::9", "192.0.2.1": "192.0.2.1",
	} {
		t.Run(in, func(t *testing.T) {
			if got := aliasInPeer(p, netip.MustParseAddr(in)); got.String() != want {
				t.Errorf("alias of %s is %s, want %s", in, got, want)
			}
		})
	}
}
