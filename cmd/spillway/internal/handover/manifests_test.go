package handover

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/handover"
)

func TestParseManifests(t *testing.T) {
	const text = `# only a comment
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {a: b}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: foreign, namespace: other}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: shop}
`
	for _, text := range []string{text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")} {
		objects, others, err := parseManifests([]byte(text), "shop")
		if err != nil {
			t.Fatal(err)
		}
		if o := handover.Get[corev1.ConfigMap](objects, "shop", "settings"); o == nil || o.Data["a"] != "b" ||
			!slices.Equal(others, []string{"configmap/foreign", "certificate/shop"}) {
			t.Errorf("got %v and %q", o, others)
		}
	}
	for text, want := range map[string]string{
		"": "no object", "- a": "not an object", "a: b": "no kind", "a: {{ .Values.b }}": "",
		"apiVersion: v1\nkind: Secret\nmetadata: {name: a}\ndate: {}": `unknown field "date"`,
	} {
		if _, _, err := parseManifests([]byte(text), "shop"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestMergePatch(t *testing.T) {
	old := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "disk", ResourceVersion: "7"},
		Spec: corev1.PersistentVolumeSpec{ClaimRef: &corev1.ObjectReference{Name: "twin", UID: "1"}}}
	fenced := old.DeepCopy()
	fenced.Spec.ClaimRef = &corev1.ObjectReference{Name: "fence"}
	const want = `{"metadata":{"resourceVersion":"7"},"spec":{"claimRef":{"name":"fence","uid":null}}}`
	if got, err := mergePatch(old, fenced); err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
