package clusterset

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// maxWeight is Route 53's limit. ExternalDNS reads the weight from weightProperty.
	maxWeight      = 255
	weightProperty = "aws/weight"
	// recordTTL is in seconds. It bounds how long a cluster keeps receiving requests after its weight drops to 0.
	recordTTL = 30
)

// DNSEndpoints returns the resource that ExternalDNS reads with --source=crd.
func DNSEndpoints() schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: "externaldns.k8s.io", Version: "v1alpha1", Resource: "dnsendpoints"}
}

// Record is an entry of a DNSEndpoint's spec.endpoints, with the fields that Spillway sets.
type Record struct {
	DNSName          string     `json:"dnsName"`
	RecordType       string     `json:"recordType"`
	Targets          []string   `json:"targets"`
	SetIdentifier    string     `json:"setIdentifier,omitempty"`
	RecordTTL        int64      `json:"recordTTL,omitempty"`
	ProviderSpecific []Property `json:"providerSpecific,omitempty"`
}

// Property is a setting for a specific DNS provider.
type Property struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Properties returns the valid and the invalid DNS provider properties in a ServiceExport's annotation. Setting the
// weight is invalid, because Spillway manages it.
func Properties(export *mcs.ServiceExport) (properties []Property, invalid []string) {
	for _, text := range splitList(export.Annotations[v1alpha1.AnnotationDNSProperties]) {
		name, value, found := strings.Cut(text, "=")
		if !found || name == "" || name == weightProperty {
			invalid = append(invalid, text)
			continue
		}
		properties = append(properties, Property{name, value})
	}
	return properties, invalid
}

// Weight returns the DNS weight of a cluster that has ready of the total ready endpoints behind a public name. The
// weight is the number of endpoints, so clusters agree without coordination. It is scaled down if total exceeds the
// maximum weight. The current weight, 0 for a new record, is kept while it is within 10%. Without ready endpoints the
// weight is 0. If that is so in all clusters, Route 53 uses all records.
func Weight(ready, total, current int) int {
	weight := ready
	if total > maxWeight {
		weight = max(min(ready, 1), ready*maxWeight/max(total, ready))
	}
	if weight > 0 && current > 0 && 10*max(weight-current, current-weight) <= current {
		return current
	}
	return weight
}

// Records returns the weighted records that point a public name at a cluster.
func Records(name, cluster string, to ExternalTarget, weight int, properties []Property) []Record {
	targets := map[string][]string{}
	for _, a := range to.Addresses {
		addressType := "A"
		if a.Is6() {
			addressType = "AAAA"
		}
		targets[addressType] = append(targets[addressType], a.String())
	}

	if to.Host != "" {
		targets["CNAME"] = []string{to.Host}
	}

	var out []Record
	for _, addressType := range sortedKeys(targets) {
		out = append(out, Record{
			DNSName: name, RecordType: addressType, Targets: targets[addressType], SetIdentifier: cluster, RecordTTL: recordTTL,
			ProviderSpecific: append([]Property{{weightProperty, strconv.Itoa(weight)}}, properties...),
		})
	}
	return out
}

// WeightOf returns the weight of the records, or 0 if there are none.
func WeightOf(records []Record) int {
	for _, r := range records {
		for _, p := range r.ProviderSpecific {
			if p.Name == weightProperty {
				weight, _ := strconv.Atoi(p.Value) // a malformed weight counts as 0 and is overwritten
				return weight
			}
		}
	}
	return 0
}

// CanWait reports whether an update can be delayed: it changes only the weight, and not to 0. A cluster without ready
// pods must stop receiving requests immediately.
func CanWait(have, want []Record) bool {
	return WeightOf(want) > 0 && reflect.DeepEqual(withoutWeight(have), withoutWeight(want))
}

func withoutWeight(records []Record) []Record {
	out := slices.Clone(records)
	for i := range out {
		out[i].ProviderSpecific = slices.DeleteFunc(slices.Clone(out[i].ProviderSpecific),
			func(p Property) bool { return p.Name == weightProperty })
	}
	return out
}

// RecordsOf returns the records of a DNSEndpoint, or nil if the object is nil or malformed.
func RecordsOf(have *unstructured.Unstructured) []Record {
	var spec struct {
		Endpoints []Record `json:"endpoints"`
	}
	if have == nil {
		return nil
	}

	fields, _, _ := unstructured.NestedMap(have.Object, "spec")
	if runtime.DefaultUnstructuredConverter.FromUnstructured(fields, &spec) != nil {
		return nil
	}
	return spec.Endpoints
}

// DNSEndpoint builds the DNSEndpoint with the given records, owned by the ServiceExport.
func DNSEndpoint(owner *mcs.ServiceExport, records []Record) (*unstructured.Unstructured, error) {
	spec, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&struct {
		Endpoints []Record `json:"endpoints"`
	}{records})
	if err != nil {
		return nil, fmt.Errorf("encode DNS records of %s/%s: %w", owner.Namespace, owner.Name, err)
	}

	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": DNSEndpoints().GroupVersion().String(), "kind": "DNSEndpoint",
		"metadata": map[string]any{
			"namespace": owner.Namespace, "name": owner.Name, "labels": map[string]any{v1alpha1.LabelExchange: v1alpha1.ExchangePublic},
			"ownerReferences": []any{map[string]any{
				"apiVersion": mcs.GroupVersion.String(), "kind": mcs.ServiceExportKindName, "name": owner.Name, "uid": string(owner.UID),
			}},
		},
		"spec": spec,
	}}, nil
}
