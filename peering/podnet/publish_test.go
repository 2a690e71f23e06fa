package podnet

import (
	"net/netip"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The ConfigMap is emptied once spec.podCIDRs covers all pods.
func TestPublisher(t *testing.T) {
	client := fake.NewClientset()
	p := Publisher{Client: client}
	nodes := map[string][]netip.Prefix{"worker-1": {netip.MustParsePrefix("10.1.2.0/26")}}
	for _, c := range []struct {
		network Network
		want    string
	}{
		{Network{Source: Pods, Nodes: nodes}, "10.1.2.0/26"},
		{Network{Source: PodCIDRs, Nodes: nodes, Plain: true}, ""},
	} {
		if err := p.Publish(t.Context(), c.network); err != nil {
			t.Fatal(err)
		}

		configMap, err := client.CoreV1().ConfigMaps(v1alpha1.SystemNamespace).Get(t.Context(), v1alpha1.PodsConfigMap, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if got := configMap.Data["worker-1"]; got != c.want {
			t.Errorf("%s: published %q, want %q", c.network.Source, got, c.want)
		}
	}
}
