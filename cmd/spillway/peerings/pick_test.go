package peerings

import (
	"encoding/pem"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// An unreachable remote has no ID. A CA that it shares with other peers must not select one of them.
func TestPick_UnreachableRemoteWithSharedCA(t *testing.T) {
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("shared")})
	var existing []v1alpha1.Peering
	for _, name := range []string{"one", "two"} {
		existing = append(existing, v1alpha1.Peering{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec:       v1alpha1.PeeringSpec{API: &v1alpha1.APIEndpoint{Server: "https://" + name, CABundle: ca}},
		})
	}

	if got, err := Pick(&cluster.Cluster{}, existing, "", &cluster.Cluster{Server: "https://two", CABundle: ca}); err != nil ||
		got.Name != "two" {
		t.Errorf("with a known server: %v, %v", got, err)
	}
	if got, err := Pick(&cluster.Cluster{}, existing, "", &cluster.Cluster{Server: "https://other", CABundle: ca}); err == nil {
		t.Errorf("with the CA alone: picked %s", got.Name)
	}
}
