package exchange

import (
	"encoding/json"
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func seedMessages(f *testing.F) {
	for _, edit := range []func(*clusterset.Export){
		func(*clusterset.Export) {},
		func(e *clusterset.Export) {
			e.Type = mcs.Headless
			e.Ports = nil
			e.Slices[0].Endpoints[0].Hostname = ptr.To("web-0")
		},
		func(e *clusterset.Export) {
			e.Ports = append(e.Ports, mcs.ServicePort{Name: "tcp-80", Protocol: corev1.ProtocolUDP, Port: 53, AppProtocol: ptr.To("dns")})
			e.Slices[0].Ports = []discoveryv1.EndpointPort{{Port: ptr.To[int32](8080)},
				{Name: ptr.To("tcp-80"), Protocol: ptr.To(corev1.ProtocolUDP)}}
		},
		func(e *clusterset.Export) {
			e.Labels = map[string]string{"a": "b"}
			e.Annotations = map[string]string{"a/b": "c"}
			e.Public = 7
			e.SessionAffinity = corev1.ServiceAffinityClientIP
			e.TrafficDistribution = ptr.To("PreferClose")
			e.SessionAffinityConfig = &corev1.SessionAffinityConfig{ClientIP: &corev1.ClientIPConfig{TimeoutSeconds: ptr.To[int32](60)}}
			e.Slices[0].Endpoints[0].Zone = ptr.To("a")
			e.Slices[0].Endpoints[0].NodeName = ptr.To("worker-1")
		},
		func(e *clusterset.Export) {
			e.IPFamilies = []corev1.IPFamily{corev1.IPv6Protocol, corev1.IPv4Protocol}
			e.Slices[1].AddressType = discoveryv1.AddressTypeIPv6
			e.Slices[1].Endpoints[0].Addresses = []string{"fd00::1"}
		},
		func(e *clusterset.Export) { // translation would turn it into an IPv4 address
			e.Slices[1].AddressType = discoveryv1.AddressTypeIPv6
			e.Slices[1].Endpoints[0].Addresses = []string{"::ffff:10.1.0.1"}
		},
		func(e *clusterset.Export) {
			e.Slices[0].Endpoints[0].Addresses = slices.Repeat([]string{"10.1.0.1"}, 101)
		},
		func(e *clusterset.Export) { e.Slices[1].Name = e.Slices[0].Name },
	} {
		export := exportOf("web", 2, 1)
		edit(&export)
		text, err := json.Marshal(export)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(string(text))
	}
	f.Add("null")
}

// Anything that a peer sends is either rejected, or merges with the local export into valid objects that expose no
// additional local pods.
func FuzzMessage(f *testing.F) {
	seedMessages(f)
	aliases, err := address.NewTable([]address.Alias{
		{Range: netip.MustParsePrefix("10.1.0.0/16"), As: netip.MustParsePrefix("100.64.0.0/16")},
		{Range: netip.MustParsePrefix("fd00::/64"), As: netip.MustParsePrefix("fd64::/64")},
	})
	if err != nil {
		f.Fatal(err)
	}

	own := exportOf("web", 1, 1)
	own.Created = metav1.Unix(2000, 0)
	own.Slices[0].Ports = []discoveryv1.EndpointPort{{Port: ptr.To[int32](8080)}}
	local := []*discoveryv1.EndpointSlice{{AddressType: discoveryv1.AddressTypeIPv4, Endpoints: own.Slices[0].Endpoints}}
	service := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: "web", UID: "1", Annotations: map[string]string{v1alpha1.AnnotationJoin: "50%"}},
		Spec:       corev1.ServiceSpec{Ports: []corev1.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80}}},
	}
	f.Fuzz(func(t *testing.T, text string) {
		theirs, err := decode(text, inShop("web"))
		if err != nil {
			return
		}

		theirs, _ = theirs.Translate(aliases.Map, false).Truncate(clusterset.MaxSize())
		for _, all := range [][]clusterset.ClusterExport{{{Cluster: "west", Export: theirs}},
			{{Cluster: "west", Export: theirs}, {Cluster: "own", Export: own}}} {
			merged := clusterset.Merge(all)
			imported := merged.ServiceImport(nil)
			imported.UID = "2"
			checkMeta(t, &imported.ObjectMeta)
			checkService(t, merged.Service(imported))

			names := sets.New[string]()
			for _, s := range slices.Concat(merged.EndpointSlices(imported, "own", "west"), merged.JoinedSlices(service, "own", local)) {
				if names.Has(s.Name) {
					t.Errorf("two EndpointSlices are named %s", s.Name)
				}
				names.Insert(s.Name)
				checkSlice(t, s)
				checkOpened(t, s)
			}

			if errs := metavalidation.ValidateCondition(stamped(conflictCondition(merged.Conflict)),
				field.NewPath("conflict")); len(errs) > 0 {
				t.Error(errs)
			}
			if weight := clusterset.Weight(1, clusterset.PublicEndpoints(all), 0); weight != 1 {
				t.Errorf("the weight of our one endpoint is %d", weight)
			}
		}
	})
}

func stamped(c metav1.Condition) metav1.Condition {
	c.LastTransitionTime = metav1.Unix(1000, 0)
	return c
}

func checkMeta(t *testing.T, m *metav1.ObjectMeta) {
	if errs := apivalidation.ValidateObjectMeta(m, true, apivalidation.NameIsDNSSubdomain, field.NewPath("metadata")); len(errs) > 0 {
		t.Error(errs)
	}
}

func checkService(t *testing.T, s *corev1.Service) {
	checkMeta(t, &s.ObjectMeta)
	if len(s.Spec.Ports) == 0 && !isHeadless(s) {
		t.Error("a Service with an address has no ports")
	}

	names := sets.New[string]()
	numbers := sets.New[corev1.ServicePort]()
	for _, p := range s.Spec.Ports {
		number := corev1.ServicePort{Protocol: p.Protocol, Port: p.Port}
		named := len(validation.IsDNS1123Label(p.Name)) == 0 || (p.Name == "" && len(s.Spec.Ports) == 1)
		if !named || names.Has(p.Name) || numbers.Has(number) || len(validation.IsValidPortNum(int(p.Port))) > 0 {
			t.Errorf("invalid port %+v among %+v", p, s.Spec.Ports)
		}
		names.Insert(p.Name)
		numbers.Insert(number)
	}

	if s.Spec.SessionAffinity != corev1.ServiceAffinityClientIP && s.Spec.SessionAffinityConfig != nil {
		t.Error("a Service without session affinity configures it")
	}
}

func checkSlice(t *testing.T, s *discoveryv1.EndpointSlice) {
	checkMeta(t, &s.ObjectMeta)
	names := sets.New[string]()
	for _, p := range s.Ports {
		if name := *p.Name; names.Has(name) || (name != "" && len(validation.IsDNS1123Label(name)) > 0) {
			t.Errorf("invalid port name %q", name)
		}
		names.Insert(*p.Name)
	}

	for _, e := range s.Endpoints {
		if len(e.Addresses) == 0 || len(e.Addresses) > 100 || e.NodeName != nil || e.TargetRef != nil ||
			(e.Hostname != nil && len(validation.IsDNS1123Label(*e.Hostname)) > 0) {
			t.Errorf("invalid endpoint %+v", e)
		}

		for _, text := range e.Addresses {
			if a, err := netip.ParseAddr(text); err != nil || a.Zone() != "" || a.Is4In6() ||
				a.Is4() != (s.AddressType == discoveryv1.AddressTypeIPv4) {
				t.Errorf("invalid address %q of type %s", text, s.AddressType)
			}
		}
	}
}

// checkOpened checks that only our own slices are open to the peer, and only at the port of our Service.
func checkOpened(t *testing.T, s *discoveryv1.EndpointSlice) {
	own := s.Labels[mcs.LabelSourceCluster] == "own"
	if own != (len(exportedTo(s)) > 0) {
		t.Errorf("slice of cluster %q is open to %v", s.Labels[mcs.LabelSourceCluster], exportedTo(s))
	}
	_, headlessSlice := s.Labels[corev1.IsHeadlessService]
	otherPort := slices.ContainsFunc(s.Ports, func(p discoveryv1.EndpointPort) bool { return ptr.Deref(p.Port, 0) != 8080 })
	if own && (otherPort || (headlessSlice && s.Annotations[v1alpha1.AnnotationExportedType] != string(mcs.ClusterSetIP))) {
		t.Errorf("our pods are open beyond port 8080: %+v", s)
	}
}
