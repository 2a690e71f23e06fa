package migrate

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestDryRun_Residency(t *testing.T) {
	for _, row := range []struct{ selector, denied, want string }{
		{"region=eu", "", "Blocked: namespace shop may not use peer cloud"},
		{"region=us", "", "Blocked: a pod of deployment/web has to stay at home (this pod needs secret keys"},
		{"region=eu", "get peerings", "you may not list Peerings"},
		{"region=eu", "get secrets", "may not use peer cloud"},
	} {
		t.Run(row.selector+" "+row.denied, func(t *testing.T) {
			clusters := clustertest.NewWithResidency(t, row.selector)
			clusters.Home.Deny(row.denied)
			m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: "shop"},
				Spec: v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: "cloud"},
					Workloads: v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "web"}}}}}

			snap, err := readSnapshot(t.Context(), clusters.Open(t, "home"), m)
			if err != nil {
				t.Fatal(err)
			}

			r, err := dryRun(t.Context(), snap)
			if text := strings.Join(r.lines(), "\n"); err != nil || !strings.Contains(text, row.want) {
				t.Errorf("%+v: error %v, output:\n%s", row, err, text)
			}
		})
	}
}
