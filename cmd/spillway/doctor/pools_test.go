package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestCheckCapacity(t *testing.T) {
	got := map[string]string{}
	for name, change := range map[string]func(*clusterState){
		"all nodes Ready":       func(*clusterState) {},
		"no node yet":           func(s *clusterState) { s.peering.Status.Nodes = nil },
		"second node missing":   func(s *clusterState) { s.virtualNodes = s.virtualNodes[:1] },
		"second node not Ready": func(s *clusterState) { clustertest.NotReady(&s.virtualNodes[1]) },
		"second node cordoned":  func(s *clusterState) { s.virtualNodes[1].Spec.Unschedulable = true },
		"pool exhausted": func(s *clusterState) {
			var info nodepool.Info
			until := clustertest.Ago(-3 * time.Minute)
			info.Grows = &v1alpha1.PoolGrowth{}
			info.ExhaustedUntil = &until
			s.virtualNodes[1].Annotations = map[string]string{v1alpha1.AnnotationCapacity: info.Encode()}
		},
		"pool not offered": func(s *clusterState) {
			s.peering.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionPoolsOffered,
				Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonUnknownPool, Message: "the provider has no pool t4"}}
		},
		"shared pool invalid": func(s *clusterState) {
			s.peering.Spec.Share = &v1alpha1.Share{}
			s.peering.Status.Tenant = &v1alpha1.Tenant{Warnings: []v1alpha1.TenantWarning{
				{Reason: v1alpha1.ReasonNamespacesRetained, Message: "not about pools"},
				{Reason: v1alpha1.ReasonInvalidPool, Message: "pool x: lower nodeSize or raise upTo"}}}
		},
	} {
		snap := healthySnapshot()
		snap.clusters = snap.clusters[:1]
		home := &snap.clusters[0]
		for _, n := range []v1alpha1.VirtualNode{{Name: "spillway-cloud", Pool: "spot"}, {Name: "spillway-cloud.gpu", Pool: "gpu"}} {
			home.peering.Status.Nodes = append(home.peering.Status.Nodes, n)
			home.virtualNodes = append(home.virtualNodes, clustertest.RealNode(n.Name, func(node *corev1.Node) {
				node.Labels[v1alpha1.LabelPeer] = "cloud"
				node.Labels[v1alpha1.LabelPool] = n.Pool
			}))
		}

		change(home)
		d := Diagnosis{Capacity: checkCapacity(snap)}
		var text strings.Builder
		if err := d.print(&text); err != nil {
			t.Fatal(err)
		}
		got[name] = fmt.Sprintf("%sfails: %t\n", text.String(), d.err() != nil)
	}
	golden.Compare(t, "capacity", got)
}
