package clusterset

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestServiceWarnings(t *testing.T) {
	type values = map[string]string
	always := Sharing{Export: true, Join: "Always"}
	fallback := Sharing{Export: true, Join: "Fallback"}
	for name, row := range map[string]struct {
		labels, annotations values
		want                Sharing
		warning             string
	}{
		"affinity none": {nil, values{ciliumGlobal: "true", ciliumAffinity: "none"}, always, ""},
		"affinity remote": {nil, values{ciliumGlobal: "true", ciliumAffinity: "remote"}, always,
			`service.cilium.io/affinity: "remote" is not supported: use local or none`},
		"affinity overridden": {nil,
			values{ciliumGlobal: "true", ciliumAffinity: "remote", v1alpha1.AnnotationJoin: "Fallback"}, fallback, ""},
		"affinity in capitals": {nil, values{ciliumGlobal: "true", ciliumAffinity: "Local"}, fallback, ""},
		"Cilium's older keys": {nil, values{ciliumGlobalOld: "true", ciliumSharedOld: "false", ciliumAffinityOld: "local"},
			Sharing{Join: "Fallback"}, ""},
		"global yes": {nil, values{ciliumGlobal: "yes"}, Sharing{}, `service.cilium.io/global: "yes"`},
		"shared no": {nil, values{ciliumGlobal: "true", ciliumShared: "no"}, Sharing{Join: "Always"},
			`service.cilium.io/shared: "no"`},
		"misspelt join":       {nil, values{v1alpha1.AnnotationJoin: "Allways"}, Sharing{}, `spillway.dev/join: "Allways"`},
		"share of 100%":       {nil, values{v1alpha1.AnnotationJoin: "100%"}, Sharing{}, `spillway.dev/join: "100%"`},
		"Linkerd's discovery": {values{linkerdExported: "remote-discovery"}, nil, Sharing{Export: true}, ""},
		"Linkerd enabled":     {values{linkerdExported: "enabled"}, nil, Sharing{}, `mirror.linkerd.io/exported: "enabled"`},
		"Istio 1":             {values{istioGlobal: "1"}, nil, Sharing{}, `istio.io/global: "1"`},
		"a twin":              {values{istioGlobal: "1", v1alpha1.LabelOrigin: "x"}, nil, Sharing{}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Labels: row.labels, Annotations: row.annotations}}
			service.Annotations = SharingAnnotations(service) // as the controller caches it
			if got := SharingOf(service); got != row.want {
				t.Errorf("sharing %+v, want %+v", got, row.want)
			}

			got := ServiceWarnings(service)
			if (row.warning == "" && len(got) > 0) ||
				(row.warning != "" && (len(got) != 1 || !strings.HasPrefix(got[0].Message, row.warning))) {
				t.Errorf("warnings %v, want %q", got, row.warning)
			}
		})
	}
}

func TestExportWarnings_PropertiesWithoutName(t *testing.T) {
	export := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationDNSProperties: "a=b"}}}
	if got := ExportWarnings(export, mcs.ServiceImportSpec{}, nil); len(got) != 1 || got[0].Reason != ReasonUnsupportedValue {
		t.Errorf("warnings %v, want one about the missing name", got)
	}
}

// A pod without a hostname has the same DNS name in all clusters, and CoreDNS can build a PTR record from each slice.
func TestEndpointSlices_Hostnames(t *testing.T) {
	alias := func(netip.Addr) (netip.Addr, bool) { return netip.MustParseAddr("100.64.0.1"), true }
	for address, want := range map[string]string{"10.1.0.1": "10-1-0-1", "fd00::": "fd00--0"} {
		t.Run(address, func(t *testing.T) {
			west := clusterExport("west", 1, func(e *Export) {
				e.Type = mcs.Headless
				e.Slices = []Slice{slice("a", address, "http", 80)}
			})
			west.Export = west.Export.Translate(alias, false)

			merged := Merge([]ClusterExport{west})
			got := map[string]string{}
			for _, s := range merged.EndpointSlices(merged.ServiceImport(nil), "east", "") {
				got[s.Labels[v1alpha1.LabelHostnamesOf]] = *s.Endpoints[0].Hostname
				if service := s.Labels[discoveryv1.LabelServiceName]; !IsDerived(service) {
					t.Errorf("slice %s belongs to the Service %q", s.Name, service)
				}
			}

			if diff := cmp.Diff(map[string]string{"west": want, "": HostName(want, "west")}, got); diff != "" {
				t.Errorf("hostnames (-want +got): %s", diff)
			}
		})
	}

	if IsDerived("derived-data") || IsDerived("derived-cafe") {
		t.Error("a user's Service counts as derived")
	}
}
