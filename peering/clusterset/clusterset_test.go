package clusterset

import (
	"encoding/json"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func port(name string, number int32) mcs.ServicePort {
	return mcs.ServicePort{Name: name, Protocol: corev1.ProtocolTCP, Port: number}
}

// clusterExport returns a cluster's export of shop/web, created at the given hour of a fixed day.
func clusterExport(cluster string, hour int, change func(*Export)) ClusterExport {
	e := Export{
		Namespace: "shop", Name: "web", Created: metav1.Date(2026, 1, 2, hour, 0, 0, 0, time.UTC), Type: mcs.ClusterSetIP,
		Ports: []mcs.ServicePort{port("http", 80)}, IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol},
	}
	if change != nil {
		change(&e)
	}
	return ClusterExport{Cluster: cluster, Export: e}
}

// slice returns a Slice with one endpoint and one port.
func slice(name, address, portName string, number int32) Slice {
	return Slice{
		Name: name, AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{{Addresses: []string{address}}},
		Ports: []discoveryv1.EndpointPort{{Name: ptr.To(portName), Port: ptr.To(number), Protocol: ptr.To(corev1.ProtocolTCP)}},
	}
}

// The oldest export wins, and the condition has the KEP's reason.
func TestMerge_Conflicts(t *testing.T) {
	timeout := func(s int32) *corev1.SessionAffinityConfig {
		return &corev1.SessionAffinityConfig{ClientIP: &corev1.ClientIPConfig{TimeoutSeconds: &s}}
	}
	for name, row := range map[string]struct {
		older, newer func(*Export)
		reason       string
		field        func(mcs.ServiceImportSpec) any
		want         any
	}{
		"nothing": {},
		"type": {
			newer: func(e *Export) { e.Type = mcs.Headless }, reason: "TypeConflict",
			field: func(s mcs.ServiceImportSpec) any { return s.Type }, want: mcs.ClusterSetIP,
		},
		"a Service that was headless first": {
			older: func(e *Export) { e.Type = mcs.Headless }, reason: "TypeConflict",
			field: func(s mcs.ServiceImportSpec) any { return s.Type }, want: mcs.Headless,
		},
		"session affinity": {
			newer: func(e *Export) { e.SessionAffinity = corev1.ServiceAffinityClientIP }, reason: "SessionAffinityConflict",
			field: func(s mcs.ServiceImportSpec) any { return s.SessionAffinity }, want: corev1.ServiceAffinity(""),
		},
		"session affinity timeout": {
			older: func(e *Export) {
				e.SessionAffinity = corev1.ServiceAffinityClientIP
				e.SessionAffinityConfig = timeout(60)
			},
			newer: func(e *Export) {
				e.SessionAffinity = corev1.ServiceAffinityClientIP
				e.SessionAffinityConfig = timeout(90)
			},
			reason: "SessionAffinityConfigConflict",
			field:  func(s mcs.ServiceImportSpec) any { return *s.SessionAffinityConfig.ClientIP.TimeoutSeconds }, want: int32(60),
		},
		"internal traffic policy": {
			newer:  func(e *Export) { e.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicyLocal) },
			reason: "InternalTrafficPolicyConflict",
			field:  func(s mcs.ServiceImportSpec) any { return s.InternalTrafficPolicy == nil }, want: true,
		},
		"explicit and implicit defaults": {newer: func(e *Export) {
			e.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicyCluster)
			e.SessionAffinity = corev1.ServiceAffinityNone
		}},
		"traffic distribution": {
			older: func(e *Export) { e.TrafficDistribution = ptr.To("PreferSameZone") }, reason: "TrafficDistributionConflict",
			field: func(s mcs.ServiceImportSpec) any { return *s.TrafficDistribution }, want: "PreferSameZone",
		},
		"IP families": {
			newer: func(e *Export) { e.IPFamilies = []corev1.IPFamily{corev1.IPv6Protocol} }, reason: "IPFamilyConflict",
			field: func(s mcs.ServiceImportSpec) any { return s.IPFamilies },
			want:  []corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol},
		},
		"the same families in another order": {
			older: func(e *Export) { e.IPFamilies = []corev1.IPFamily{corev1.IPv6Protocol, corev1.IPv4Protocol} },
			newer: func(e *Export) { e.IPFamilies = []corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol} },
		},
		"labels and annotations": {
			older: func(e *Export) {
				e.Labels = map[string]string{"a": "1"}
				e.Annotations = map[string]string{"b": "1"}
			},
			newer: func(e *Export) {
				e.Labels = map[string]string{"a": "2"}
				e.Annotations = nil
			},
			reason: "LabelsConflict,AnnotationsConflict",
		},
		"ports": {
			newer: func(e *Export) { e.Ports = []mcs.ServicePort{port("http", 8080)} }, reason: "PortConflict",
			field: func(s mcs.ServiceImportSpec) any { return s.Ports }, want: []mcs.ServicePort{port("http", 80)},
		},
	} {
		t.Run(name, func(t *testing.T) {
			got := Merge([]ClusterExport{clusterExport("west", 2, row.newer), clusterExport("east", 1, row.older)})
			reason := ""
			if got.Conflict != nil {
				reason = got.Conflict.Reason
				if !strings.Contains(got.Conflict.Message, "of cluster east, the oldest export") {
					t.Errorf("message %q", got.Conflict.Message)
				}
			}

			if reason != row.reason {
				t.Errorf("reason %q, want %q", reason, row.reason)
			}
			if row.field != nil {
				if diff := cmp.Diff(row.want, row.field(got.Spec)); diff != "" {
					t.Error(diff)
				}
			}
		})
	}
}

// The cluster name breaks ties, so that all clusters reach the same result.
func TestMerge_Age(t *testing.T) {
	headless := func(e *Export) { e.Type = mcs.Headless }
	a := clusterExport("a", 1, headless)
	b := clusterExport("b", 1, nil)
	one := Merge([]ClusterExport{a, b})
	other := Merge([]ClusterExport{b, a})
	if one.Spec.Type != mcs.Headless ||
		other.Spec.Type != mcs.Headless {
		t.Errorf("%s and %s, want both %s", one.Spec.Type, other.Spec.Type, mcs.Headless)
	}
}

// An import has the ports of all exports, and each port routes to every cluster that exports it.
func TestMerge_Ports(t *testing.T) {
	got := Merge([]ClusterExport{
		clusterExport("east", 1, func(e *Export) {
			e.Ports = []mcs.ServicePort{port("", 80)}
			e.Slices = []Slice{slice("e", "10.1.0.1", "", 8080)}
		}),
		clusterExport("west", 2, func(e *Export) {
			e.Ports = []mcs.ServicePort{port("http", 80),
				port("metrics", 9090)}
			e.Slices = []Slice{slice("w", "10.2.0.1", "http", 3000), slice("m", "10.2.0.1", "metrics", 3001)}
		}),
	})

	if diff := cmp.Diff([]mcs.ServicePort{port("tcp-80", 80), port("metrics", 9090)}, got.Spec.Ports); diff != "" {
		t.Errorf("only a single port may be unnamed: %s", diff)
	}

	var routes []string
	for _, s := range got.Slices {
		for _, p := range s.Ports {
			routes = append(routes, s.Cluster+" "+*p.Name+" "+s.Endpoints[0].Addresses[0])
		}
	}

	if diff := cmp.Diff([]string{"east tcp-80 10.1.0.1", "west tcp-80 10.2.0.1", "west metrics 10.2.0.1"}, routes); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]string{"east", "west"}, got.Clusters); diff != "" {
		t.Error(diff)
	}
}

func TestNewExport(t *testing.T) {
	export := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}}
	service := func(spec corev1.ServiceSpec) *corev1.Service { return &corev1.Service{Spec: spec} }
	for name, row := range map[string]struct {
		service     *corev1.Service
		reason      mcs.ServiceExportConditionReason
		addressType mcs.ServiceImportType
	}{
		"no Service yet": {nil, mcs.ServiceExportReasonNoService, ""},
		"ExternalName": {service(corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName}),
			mcs.ServiceExportReasonInvalidServiceType, ""},
		"headless": {service(corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP, ClusterIP: corev1.ClusterIPNone}),
			"", mcs.Headless},
		"load balancer": {service(corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, ClusterIP: "10.0.0.1"}), "", mcs.ClusterSetIP},
	} {
		t.Run(name, func(t *testing.T) {
			got, refusal := NewExport(export, row.service, nil)
			if refusal == nil {
				refusal = &Refusal{}
			}
			if refusal.Reason != row.reason || got.Type != row.addressType {
				t.Errorf("%q, refused with %q; want %q and %q", got.Type, refusal.Reason, row.addressType, row.reason)
			}
		})
	}
}

// As the KEP requires, each slice has the endpoints of one cluster, is labelled with its name, and is owned by the
// ServiceImport.
func TestObjects(t *testing.T) {
	long := strings.Repeat("n", 63)
	change := func(e *Export) {
		e.Name = long
		e.Slices = []Slice{slice("e", "10.1.0.1", "http", 8080)}
	}
	merged := Merge([]ClusterExport{clusterExport("east", 1, change), clusterExport("west", 2, change)})
	object := merged.ServiceImport([]string{"10.96.0.9"})
	object.UID = "1"

	service := merged.Service(object)
	if len(service.Name) > 63 || service.Spec.Ports[0].Port != 80 || service.OwnerReferences[0].Name != long {
		t.Errorf("%+v", service)
	}

	slices := merged.EndpointSlices(object, "east", "west,far")
	if len(slices) != 2 || slices[0].Name == slices[1].Name {
		t.Fatalf("%d slices", len(slices))
	}

	for _, s := range slices {
		own := s.Labels[mcs.LabelSourceCluster] == "east"
		if s.Labels[mcs.LabelServiceName] != long || s.Labels[discoveryv1.LabelServiceName] != service.Name ||
			s.OwnerReferences[0].UID != "1" ||
			own != (s.Annotations[v1alpha1.AnnotationExportedTo] == "west,far") {
			t.Errorf("%+v", s.ObjectMeta)
		}
	}

	merged.Spec.Type = mcs.Headless
	if merged.Service(object).Spec.ClusterIP != corev1.ClusterIPNone {
		t.Error("a headless import has an address")
	}

	names := map[string]bool{}
	for _, s := range merged.EndpointSlices(object, "east", "") {
		if byDNS := s.Labels[discoveryv1.LabelServiceName] == service.Name; byDNS == (s.Labels[mcs.LabelServiceName] != "") {
			t.Errorf("%v: a slice must belong to either the import or the derived Service", s.Labels)
		} else if byDNS {
			names[*s.Endpoints[0].Hostname] = true
		}
	}

	if want := map[string]bool{HostName("10-1-0-1", "east"): true, HostName("10-1-0-1", "west"): true}; !maps.Equal(names, want) {
		t.Errorf("hostnames %v, want %v", names, want)
	}
}

// Addresses are translated, those without an alias are dropped, and unreachable endpoints are not ready.
func TestTranslate(t *testing.T) {
	translate := func(a netip.Addr) (netip.Addr, bool) {
		return netip.MustParseAddr("100.64.0.1"), a == netip.MustParseAddr("10.1.0.1")
	}
	e := clusterExport("west", 1, func(e *Export) {
		e.Slices = []Slice{slice("a", "10.1.0.1", "http", 80), slice("b", "192.0.2.1", "http", 80)}
	}).Export
	got := e.Translate(translate, false)
	if got.Slices[0].Endpoints[0].Addresses[0] != "100.64.0.1" || len(got.Slices[1].Endpoints) != 0 ||
		e.Slices[0].Endpoints[0].Addresses[0] != "10.1.0.1" {
		t.Errorf("%+v of %+v", got.Slices, e.Slices)
	}
	if ready := e.Translate(translate, true).Slices[0].Endpoints[0].Conditions.Ready; ready == nil || *ready {
		t.Error("an unreachable endpoint is ready")
	}
}

func TestValidate(t *testing.T) {
	good := clusterExport("west", 1, func(e *Export) { e.Slices = []Slice{slice("a", "10.1.0.1", "http", 80)} }).Export
	if err := Validate(good); err != nil {
		t.Fatal(err)
	}

	for name, change := range map[string]func(*Export){
		"no name":           func(e *Export) { e.Name = "" },
		"a name with a dot": func(e *Export) { e.Name = "a.b" },
		"a path":            func(e *Export) { e.Namespace = "../kube-system" },
		"no creation time":  func(e *Export) { e.Created = metav1.Time{} },
		"no type":           func(e *Export) { e.Type = "" },
		"affinity":          func(e *Export) { e.SessionAffinity = "Cookie" },
		"a week of affinity": func(e *Export) {
			e.SessionAffinityConfig = &corev1.SessionAffinityConfig{ClientIP: &corev1.ClientIPConfig{TimeoutSeconds: ptr.To[int32](604800)}}
		},
		"traffic policy":        func(e *Export) { e.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicy("Near")) },
		"no ports":              func(e *Export) { e.Ports = nil },
		"a port too high":       func(e *Export) { e.Ports[0].Port = 70000 },
		"a port twice":          func(e *Export) { e.Ports = append(e.Ports, e.Ports[0]) },
		"a port's name":         func(e *Export) { e.Ports[0].Name = "HTTP!" },
		"a label":               func(e *Export) { e.Labels = map[string]string{"a b": "c"} },
		"an annotation":         func(e *Export) { e.Annotations = map[string]string{"a b": "c"} },
		"annotations too large": func(e *Export) { e.Annotations = map[string]string{"a": strings.Repeat("x", 200<<10)} },
		"a slice's name":        func(e *Export) { e.Slices[0].Name = "A/b" },
		"another family":        func(e *Export) { e.Slices[0].Endpoints[0].Addresses = []string{"fd00::1"} },
		"no IP address":         func(e *Export) { e.Slices[0].Endpoints[0].Addresses = []string{"web"} },
		"a protocol":            func(e *Export) { e.Slices[0].Ports[0].Protocol = ptr.To(corev1.Protocol("ICMP")) },
		"a port's name twice":   func(e *Export) { e.Slices[0].Ports = append(e.Slices[0].Ports, e.Slices[0].Ports[0]) },
		"too many in a slice":   func(e *Export) { e.Slices[0].Endpoints = make([]discoveryv1.Endpoint, 1001) },
		"a family":              func(e *Export) { e.IPFamilies = []corev1.IPFamily{"IPv5"} },
		"a host name":           func(e *Export) { e.Slices[0].Endpoints[0].Hostname = ptr.To("a/b") },
		"a zone":                func(e *Export) { e.Slices[0].Endpoints[0].Zone = ptr.To("a b") },
		"101 addresses":         func(e *Export) { e.Slices[0].Endpoints[0].Addresses = slices.Repeat([]string{"10.1.0.1"}, 101) },
		"a slice twice":         func(e *Export) { e.Slices = append(e.Slices, e.Slices[0]) },
		"no address":            func(e *Export) { e.Slices[0].Endpoints[0].Addresses = nil },
		"names as addresses":    func(e *Export) { e.Slices[0].AddressType = discoveryv1.AddressTypeFQDN },
		"an endpoint's port":    func(e *Export) { e.Slices[0].Ports[0].Port = ptr.To[int32](-1) },
		"too many endpoints":    func(e *Export) { e.Slices[0].Endpoints = make([]discoveryv1.Endpoint, MaxEndpoints+1) },
	} {
		t.Run(name, func(t *testing.T) {
			text, err := json.Marshal(good)
			if err != nil {
				t.Fatal(err)
			}

			var bad Export
			if err := json.Unmarshal(text, &bad); err != nil {
				t.Fatal(err)
			}

			change(&bad)
			if err := Validate(bad); !errors.Is(err, ErrInvalidExport) {
				t.Errorf("%v, want %v", err, ErrInvalidExport)
			}
		})
	}
}

func TestIncludesNamespace(t *testing.T) {
	for name, row := range map[string]struct {
		namespaces []string
		namespace  string
		want       bool
	}{
		"listed":                  {[]string{"web", "shop"}, "shop", true},
		"not listed":              {[]string{"web"}, "shop", false},
		"all":                     {[]string{"*"}, "shop", true},
		"system namespace":        {[]string{"*"}, "kube-system", false},
		"listed system namespace": {[]string{"*", "kube-system"}, "kube-system", true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := IncludesNamespace(row.namespaces, row.namespace); got != row.want {
				t.Errorf("%v, want %v", got, row.want)
			}
		})
	}

	if !IsExportedTo("", "west") || !IsExportedTo(" far, west", "west") || IsExportedTo("far", "west") {
		t.Error("want the peers in the annotation, or all peers if it is empty")
	}
}

func TestName(t *testing.T) {
	for id, want := range map[string]string{"0d1c-A_b.c": "0d1c-a-b-c", "-x-": "x"} {
		t.Run(id, func(t *testing.T) {
			if got := Name(id); got != want {
				t.Errorf("Name(%q) = %s, want %s", id, got, want)
			}
		})
	}
}
