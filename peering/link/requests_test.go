package link

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestRequestPatch(t *testing.T) {
	for name, row := range map[string]struct {
		before, wanted requests
		want           string
	}{
		"empty": {},
		"the same in any order": {before: requests{names: peeringtest.NamespaceRequests("a", "b")},
			wanted: requests{names: peeringtest.NamespaceRequests("b", "a")}},
		"first namespace": {wanted: requests{names: peeringtest.NamespaceRequests("a")}, want: `{"data":{"a":""}}`},
		"namespace added": {before: requests{names: peeringtest.NamespaceRequests("a")},
			wanted: requests{names: peeringtest.NamespaceRequests("a", "b")}, want: `{"data":{"b":""}}`},
		"namespace removed": {before: requests{names: peeringtest.NamespaceRequests("a", "b")},
			wanted: requests{names: peeringtest.NamespaceRequests("a")},
			want:   `{"data":{"b":null}}`},
		"namespace replaced": {before: requests{names: peeringtest.NamespaceRequests("a")},
			wanted: requests{names: peeringtest.NamespaceRequests("b")},
			want:   `{"data":{"a":null,"b":""}}`},
		"all removed": {before: requests{names: peeringtest.NamespaceRequests("a", "b")}, want: `{"data":{"a":null,"b":null}}`},
		"foreign keys are removed": {before: requests{names: peeringtest.NamespaceRequests("x.y")},
			wanted: requests{names: peeringtest.NamespaceRequests("a")},
			want:   `{"data":{"a":"","x.y":null}}`},
		"preferred name changed": {
			before: requests{names: peeringtest.NamespaceRequests("a")},
			wanted: requests{names: map[string]string{"a": "Chosen/b"}}, want: `{"data":{"a":"Chosen/b"}}`,
		},
		"namespace released": {
			before: requests{names: peeringtest.NamespaceRequests("a")}, wanted: requests{released: "uid-a"},
			want: `{"data":{"a":null},"metadata":{"annotations":{"spillway.dev/released":"uid-a"}}}`,
		},
		"the consumer reports how it renews tokens": {
			wanted: requests{renewal: "Credential"}, want: `{"metadata":{"annotations":{"spillway.dev/token-renewal":"Credential"}}}`,
		},
		"token renewal already reported": {before: requests{renewal: "Credential"}, wanted: requests{renewal: "Credential"}},
		"released namespace wanted again": {
			before: requests{released: "uid-a"}, wanted: requests{names: peeringtest.NamespaceRequests("a")},
			want: `{"data":{"a":""},"metadata":{"annotations":{"spillway.dev/released":null}}}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, string(requestPatch(&row.before, &row.wanted))); diff != "" {
				t.Errorf("patch (-want +got):\n%s", diff)
			}
		})
	}
}

func TestReleasedAnnotation(t *testing.T) {
	granted := func(names ...string) (out []v1alpha1.TenantNamespace) {
		for _, name := range names {
			out = append(out, v1alpha1.TenantNamespace{Name: name, UID: types.UID("uid-" + name)})
		}
		return out
	}

	for name, row := range map[string]struct {
		before  string
		granted []v1alpha1.TenantNamespace
		wanted  map[string]string
		want    string
	}{
		"all are wanted":    {granted: granted("a", "b"), wanted: peeringtest.NamespaceRequests("a", "b")},
		"one is not wanted": {granted: granted("a", "b"), wanted: peeringtest.NamespaceRequests("a"), want: "uid-b"},
		"already released": {before: "uid-b", granted: granted("a", "b"),
			wanted: peeringtest.NamespaceRequests("a"), want: "uid-b"},
		"deletion causes no write": {before: "uid-b", granted: granted("a"),
			wanted: peeringtest.NamespaceRequests("a"), want: "uid-b"},
		"a new release drops deleted UIDs": {before: "uid-b", granted: granted("a", "c"),
			wanted: peeringtest.NamespaceRequests("a"), want: "uid-c"},
		"released namespace wanted again": {before: "uid-b", granted: granted("a", "b"), wanted: peeringtest.NamespaceRequests("a", "b")},
		"wanted but not granted":          {wanted: peeringtest.NamespaceRequests("a")},
		"nothing granted":                 {before: "", granted: nil, wanted: nil},
		"recreated with a new UID": {before: "uid-old", granted: granted("a"),
			wanted: peeringtest.NamespaceRequests("a"), want: "uid-old"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := releasedAnnotation(row.before, row.granted, row.wanted); got != row.want {
				t.Errorf("released %q, want %q", got, row.want)
			}
		})
	}
}
