package services

import (
	"strings"
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Each Service gets one Row with its ready endpoints per cluster. Problems follow the table.
func TestOverview(t *testing.T) {
	objectMeta := func(name string) metav1.ObjectMeta { return metav1.ObjectMeta{Namespace: "shop", Name: name} }
	condition := func(kind mcs.ServiceExportConditionType, status metav1.ConditionStatus, message string) metav1.Condition {
		return metav1.Condition{Type: string(kind), Status: status, Message: message}
	}
	slice := func(cluster string, ready ...bool) discoveryv1.EndpointSlice {
		s := discoveryv1.EndpointSlice{ObjectMeta: objectMeta("s")}
		s.Labels = map[string]string{mcs.LabelServiceName: "web", mcs.LabelSourceCluster: cluster}
		for _, isReady := range ready {
			s.Endpoints = append(s.Endpoints, discoveryv1.Endpoint{Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(isReady)}})
		}
		return s
	}
	o := Overview{Services: BuildRows(
		[]mcs.ServiceExport{
			{ObjectMeta: objectMeta("web"), Status: mcs.ServiceExportStatus{Conditions: []metav1.Condition{
				condition(mcs.ServiceExportConditionReady, metav1.ConditionTrue, "exported to cloud"),
				condition(mcs.ServiceExportConditionConflict, metav1.ConditionTrue, "ports: 80/TCP counts"),
				condition(v1alpha1.ConditionExportPeerPrefix+"north", metav1.ConditionFalse, "not shown: Ready summarizes it"),
			}}},
			{ObjectMeta: objectMeta("new")},
		},
		[]mcs.ServiceImport{{
			ObjectMeta: objectMeta("web"), Spec: mcs.ServiceImportSpec{Type: mcs.ClusterSetIP, IPs: []string{"10.96.0.9"}},
			Status: mcs.ServiceImportStatus{Clusters: []mcs.ClusterStatus{{Cluster: "id-1"}, {Cluster: "id-2"}, {Cluster: "id-3"}}},
		}},
		[]discoveryv1.EndpointSlice{slice("id-1", true, false), slice("id-1", true), slice("id-2", false)},
		exchanged.Clusters{LocalID: "id-1",
			Peerings: []v1alpha1.Peering{{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}, Spec: v1alpha1.PeeringSpec{ClusterID: "ID_2"}}}},
	)}
	var out strings.Builder
	if err := o.print(&out); err != nil {
		t.Fatal(err)
	}
	want := `NAMESPACE   SERVICE   ADDRESS     READY ENDPOINTS           EXPORT
shop        new       -           -                         the controller has not reconciled it yet
shop        web       10.96.0.9   cloud 0, here 2, id-3 0   exported to cloud

shop/web: ports: 80/TCP counts.
`
	if out.String() != want {
		t.Errorf("%s\nwant\n%s", out.String(), want)
	}
}
