package client

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	validPolicy = `{"apiVersion":"spillway.dev/v1alpha1","kind":"OffloadPolicy","metadata":{"name":"good","namespace":"shop"},
		"spec":{"when":"Burst","burst":{"after":"3s"}}}`
	invalidPolicy = `{"apiVersion":"spillway.dev/v1alpha1","kind":"OffloadPolicy","metadata":{"name":"typo","namespace":"shop","annotations":{"a":"b"}},
		"spec":{"when":"Burst","burst":{"after":"3s","comeHome":{"stabilization":"1d"}}}}`
)

// decode decodes an API server response like a client does. into is nil for a watch event.
func decode(t *testing.T, text string, into runtime.Object) runtime.Object {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}

	c := lenientCodec{serializer.NewCodecFactory(scheme).WithoutConversion(), scheme}
	info, _ := runtime.SerializerInfoForMediaType(c.SupportedMediaTypes(), runtime.ContentTypeJSON)
	object, _, err := c.DecoderToVersion(info.Serializer, nil).Decode([]byte(text), nil, into)
	if err != nil {
		t.Fatal(err)
	}
	return object
}

// TestCodec_List checks that an invalid field affects neither the other objects of a list nor the other fields.
func TestCodec_List(t *testing.T) {
	list := &v1alpha1.OffloadPolicyList{}
	decode(t, `{"apiVersion":"spillway.dev/v1alpha1","kind":"OffloadPolicyList","metadata":{"resourceVersion":"7"},"items":[`+validPolicy+","+invalidPolicy+","+validPolicy+"]}", list)
	if len(list.Items) != 3 || list.ResourceVersion != "7" {
		t.Fatalf("got %d objects at resourceVersion %s, want 3 at 7", len(list.Items), list.ResourceVersion)
	}

	for i, want := range []string{"", `spec.burst.comeHome.stabilization: "1d" is not a duration such as 30s, 10m or 1h30m`, ""} {
		p := &list.Items[i]
		if diff := cmp.Diff(want, v1alpha1.Unreadable(p, "")); diff != "" {
			t.Errorf("%s: %s", p.Name, diff)
		}
		if p.Spec.When != v1alpha1.OffloadBurst || p.Spec.Burst.After.Seconds() != 3 || p.Spec.Burst.ComeHome.Stabilization != nil {
			t.Errorf("%s: %+v", p.Name, p.Spec.Burst)
		}
	}

	if list.Items[1].Annotations["a"] != "b" {
		t.Errorf("existing annotations were lost: %v", list.Items[1].Annotations)
	}
}

// TestCodec_Fields has one case per kind of invalid value.
func TestCodec_Fields(t *testing.T) {
	for name, row := range map[string]struct {
		kind, spec, path, want string
	}{
		"a duration in days":      {"OffloadPolicy", `{"onPeerLost":{"after":"1d"}}`, "spec.onPeerLost", `spec.onPeerLost.after: "1d" is not a duration such as 30s, 10m or 1h30m`},
		"a number without unit":   {"Migration", `{"gate":{"soak":"30"}}`, "spec.gate.soak", `spec.gate.soak: "30" is not a duration such as 30s, 10m or 1h30m`},
		"a number for a duration": {"Migration", `{"stepTimeout":600}`, "", `spec.stepTimeout: 600 is not a duration such as 30s, 10m or 1h30m`},
		"a quantity that the CRD's pattern allows": {"Peering", `{"share":{"resources":{"cpu":"1e1.5","memory":"1Gi"}}}`, "",
			`spec.share.resources.cpu: "1e1.5" is not a quantity such as 500m, 4 or 8Gi`},
		"a number for a string":             {"OffloadPolicy", `{"podSelector":{"matchLabels":{"app":5,"tier":"x"}}}`, "spec.podSelector", `spec.podSelector.matchLabels.app: 5 is not a string: put it in quotes`},
		"a string for a number":             {"OffloadPolicy", `{"peers":[{"name":"a"},{"name":"b","maxPods":"3"}]}`, "", `spec.peers[1].maxPods: "3" is not an integer`},
		"a string for an object":            {"OffloadPolicy", `{"burst":"soon"}`, "", `spec.burst: "soon" is not valid for this field: see kubectl explain`},
		"a list for an object":              {"OffloadPolicy", `{"burst":[1]}`, "", `spec.burst: [1] is not valid for this field: see kubectl explain`},
		"two invalid fields":                {"OffloadPolicy", `{"misfits":true,"burst":{"after":"x"}}`, "", `spec.burst.after: "x" is not a duration such as 30s, 10m or 1h30m; spec.misfits: true is not a string: put it in quotes`},
		"an invalid field outside the path": {"OffloadPolicy", `{"podSelectors":1,"burst":{"after":"x"}}`, "spec.podSelector", ""},
	} {
		t.Run(name, func(t *testing.T) {
			object := decode(t, `{"apiVersion":"spillway.dev/v1alpha1","kind":"`+row.kind+`","metadata":{"name":"x"},"spec":`+row.spec+`}`, nil)
			if diff := cmp.Diff(row.want, v1alpha1.Unreadable(object.(metav1.Object), row.path)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestCodec_InvalidQuantityIsZero checks that an invalid limit shares nothing rather than everything.
func TestCodec_InvalidQuantityIsZero(t *testing.T) {
	p := decode(t, `{"apiVersion":"spillway.dev/v1alpha1","kind":"Peering","metadata":{"name":"x"},"spec":{"share":{"resources":{"cpu":"1e1.5"}}}}`, nil).(*v1alpha1.Peering)
	if cpu, found := p.Spec.Share.Resources["cpu"]; !found || !cpu.IsZero() {
		t.Errorf("share.resources = %v, want cpu: 0", p.Spec.Share.Resources)
	}
}

// TestCodec_NotWrittenBack checks that the marker annotation has an invalid key, so that the API server rejects an
// update of a pruned object.
func TestCodec_NotWrittenBack(t *testing.T) {
	for key := range decode(t, invalidPolicy, nil).(*v1alpha1.OffloadPolicy).Annotations {
		if key != "a" && !strings.Contains(key, " ") {
			t.Errorf("%q is a valid annotation key", key)
		}
	}
}
