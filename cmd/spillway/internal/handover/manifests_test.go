package handover

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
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
	windows := "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")
	inUTF16 := func(order binary.ByteOrder) string {
		data, err := binary.Append(nil, order, utf16.Encode([]rune(windows)))
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}

	for name, text := range map[string]string{
		"UTF-8": text, "BOM and CRLF": windows, "UTF-16LE": inUTF16(binary.LittleEndian), "UTF-16BE": inUTF16(binary.BigEndian),
	} {
		t.Run(name, func(t *testing.T) {
			m, err := readStdin(t, text)
			if err != nil {
				t.Fatal(err)
			}
			if o := handover.Get[corev1.ConfigMap](&m.objects, "shop", "settings"); o == nil || o.Data["a"] != "b" {
				t.Errorf("the ConfigMap is %v", o)
			}
			if !slices.Equal(m.notCopied, []string{"configmap/foreign", "certificate/shop"}) {
				t.Errorf("not copied: %q", m.notCopied)
			}
		})
	}
}

func readStdin(t *testing.T, text string) (*manifests, error) {
	return readManifests(t.Context(), console.Terminal{In: strings.NewReader(text)}, &options{namespace: "shop", filenames: []string{"-"}})
}

func TestParseManifests_Invalid(t *testing.T) {
	for want, text := range map[string]string{
		"no object": "", "not an object": "- a", "no kind": "a: b", "invalid": "a: {{ .Values.b }}",
		`unknown field "date"`: "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\ndate: {}",
	} {
		t.Run(want, func(t *testing.T) {
			if _, err := readStdin(t, text); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestReadManifests_Files(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, file := range []string{"dir/a.yaml", "dir/b.yml", "dir/c.txt", "dir/sub/d.yaml", "other/e.txt"} {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		name := filepath.Base(file)[:1]
		if err := os.WriteFile(file, []byte("apiVersion: v1\nkind: Secret\nmetadata: {name: "+name+"}\nstringData: {key: '"+name+"'}"), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	for name, tc := range map[string]struct {
		filenames     []string
		recursive     bool
		want, wantErr string
	}{
		"several files":   {filenames: []string{"dir/a.yaml", "other/e.txt"}, want: "ae"},
		"directory":       {filenames: []string{"dir"}, want: "ab"},
		"recursive":       {filenames: []string{"dir"}, recursive: true, want: "abd"},
		"empty directory": {filenames: []string{"dir", "other"}, wantErr: "other has no manifests"},
		"missing file":    {filenames: []string{"dir", "typo.yaml"}, wantErr: "typo.yaml"},
	} {
		t.Run(name, func(t *testing.T) {
			m, err := readManifests(t.Context(), console.Terminal{}, &options{namespace: "shop", filenames: tc.filenames, recursive: tc.recursive})
			if err != nil {
				if tc.wantErr == "" || !strings.Contains(err.Error(), tc.wantErr) {
					t.Errorf("got %v, want %q", err, tc.wantErr)
				}
				return
			}

			got := ""
			for _, secret := range handover.List[corev1.Secret](&m.objects, "shop") {
				got += string(secret.Data["key"])
			}
			if got != tc.want {
				t.Errorf("read %q, want %q", got, tc.want)
			}
		})
	}
}

func TestCheckNamespaces(t *testing.T) {
	home := &handover.Objects{}
	home.Add(&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "settings"}})
	configMap := func(namespace, name string) string {
		return "---\n{apiVersion: v1, kind: ConfigMap, metadata: {namespace: " + namespace + ", name: " + name + "}}\n"
	}

	for name, tc := range map[string]struct {
		text    string
		refused bool
	}{
		"rendered without a namespace": {configMap("default", "settings"), true},
		"unrelated object":             {configMap("monitoring", "dashboard"), false},
		"one name in both":             {configMap("billing", "settings") + configMap("shop", "settings"), false},
	} {
		t.Run(name, func(t *testing.T) {
			m, err := readStdin(t, tc.text)
			if err != nil {
				t.Fatal(err)
			}
			if err := m.checkNamespaces(home); (err != nil) != tc.refused {
				t.Errorf("got %v, want a refusal: %t", err, tc.refused)
			}
		})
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
