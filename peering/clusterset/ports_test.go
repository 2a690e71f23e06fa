package clusterset

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// exportWithPort returns an export of one port, whose target port is 1000 higher.
func exportWithPort(cluster string, hour int, p mcs.ServicePort) ClusterExport {
	return clusterExport(cluster, hour, func(e *Export) {
		e.Ports = []mcs.ServicePort{p}
		e.Slices = []Slice{slice(cluster, fmt.Sprintf("10.%d.0.1", hour), p.Name, p.Port+1000)}
	})
}

// backends returns where kube-proxy sends a Service port: it matches the ports of EndpointSlices by name.
func backends(name string, all []*discoveryv1.EndpointSlice) map[string]int32 {
	out := map[string]int32{}
	for _, s := range all {
		for _, p := range s.Ports {
			if *p.Name == name {
				out[s.Endpoints[0].Addresses[0]] = *p.Port
			}
		}
	}
	return out
}

func joinedService(name string, number int32) *corev1.Service {
	return &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: "web", Annotations: map[string]string{v1alpha1.AnnotationJoin: v1alpha1.JoinAlways}},
		Spec:       corev1.ServiceSpec{Ports: []corev1.ServicePort{{Name: name, Protocol: corev1.ProtocolTCP, Port: number}}},
	}
}

func TestMerge_MatchesPortsByProtocolAndNumber(t *testing.T) {
	home := map[string]int32{"10.1.0.1": 1080}
	both := map[string]int32{"10.1.0.1": 1080, "10.2.0.1": 1080}
	for name, row := range map[string]struct {
		home, peer mcs.ServicePort
		want       map[string]int32
	}{
		"same name, other number":   {port("http", 80), port("http", 8080), home},
		"no name, other number":     {port("", 80), port("", 8080), home},
		"same name, other protocol": {port("dns", 80), mcs.ServicePort{Name: "dns", Protocol: corev1.ProtocolUDP, Port: 80}, home},
		"other name, same number":   {port("http", 80), port("web", 80), both},
		"identical":                 {port("http", 80), port("http", 80), both},
	} {
		t.Run(name, func(t *testing.T) {
			merged := Merge([]ClusterExport{exportWithPort("home", 1, row.home), exportWithPort("peer", 2, row.peer)})
			if diff := cmp.Diff([]mcs.ServicePort{row.home}, merged.Spec.Ports); diff != "" {
				t.Errorf("ports (-want +got): %s", diff)
			}
			if diff := cmp.Diff(row.want,
				backends(row.home.Name, merged.EndpointSlices(merged.ServiceImport(nil), "home", ""))); diff != "" {
				t.Errorf("backends of the import (-want +got): %s", diff)
			}
			if got := backends(row.home.Name,
				merged.JoinedSlices(joinedService(row.home.Name, 80), "home", nil)); len(got) != len(row.want)-1 {
				t.Errorf("the joined Service has the remote backends %v", got)
			}
		})
	}
}

// A port that loses a conflict still serves a joined Service with its number, also after a restart has rebuilt the
// export from the import.
func TestJoinedSlices_DroppedPort(t *testing.T) {
	merged := Merge([]ClusterExport{exportWithPort("west", 1, port("http", 80)), exportWithPort("north", 2, port("http", 8080))})
	rebuilt := Merge([]ClusterExport{{Cluster: "north", Export: Export{Ports: merged.Spec.Ports, Slices: []Slice{merged.Slices[1].Slice}}}})
	for _, i := range []Import{merged, rebuilt} {
		if diff := cmp.Diff(map[string]int32{"10.2.0.1": 9080},
			backends("http", i.JoinedSlices(joinedService("http", 8080), "home", nil))); diff != "" {
			t.Errorf("backends (-want +got): %s", diff)
		}
	}

	if PortsDropped(merged.Spec, merged.Slices[0].Ports) || !PortsDropped(merged.Spec, merged.Slices[1].Ports) {
		t.Error("want the ports of north dropped, and not those of west")
	}

	for number, want := range map[int32]int{80: 0, 8080: 0, 443: 1} {
		t.Run(fmt.Sprint(number), func(t *testing.T) {
			if got := merged.JoinWarnings(joinedService("http", number), "home"); len(got) != want {
				t.Errorf("port %d: warnings %v, want %d", number, got, want)
			}
		})
	}
}

func TestMerge_ConflictMessages(t *testing.T) {
	const byNumber = "; each port is routed only to the clusters that have its protocol and number"
	for want, change := range map[string]func(*Export){
		"type: ClusterSetIP of this cluster, the oldest export, is used; dropped: Headless of cluster cloud": func(e *Export) { e.Type = mcs.Headless },
		"ports: http 80/TCP of this cluster, the oldest export, against http 8080/TCP of cluster cloud" + byNumber +
			`; dropped: port 8080/TCP of cluster cloud (an older port has the name "http")`: func(e *Export) { e.Ports[0].Port = 8080 },
		"ports: http 80/TCP of this cluster, the oldest export, against web 80/TCP of cluster cloud" + byNumber +
			`; dropped: the name "web" of port 80/TCP of cluster cloud`: func(e *Export) { e.Ports[0].Name = "web" },
		"ports: http 80/TCP of this cluster, the oldest export, against web 81/TCP of cluster cloud" +
			byNumber: func(e *Export) { e.Ports[0] = port("web", 81) },
	} {
		t.Run(want, func(t *testing.T) {
			own := clusterExport("id-1", 1, nil)
			peer := clusterExport("id-2", 2, change)
			own.Title = "this cluster"
			peer.Title = "cluster cloud"
			if got := Merge([]ClusterExport{own, peer}).Conflict.Message; got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		})
	}
}
