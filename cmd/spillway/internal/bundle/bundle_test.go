package bundle

import (
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

func TestWrite_Redacts(t *testing.T) {
	const key = "SECRETaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa="
	var objects any
	if err := yaml.Unmarshal([]byte(`
- metadata:
    annotations: {kubectl.kubernetes.io/last-applied-configuration: SECRET, spillway.dev/capacity: kept-annotation}
    managedFields: [{manager: SECRET}]
  spec:
    containers:
      - env: [{name: kept-name, value: SECRET-in-env}, {name: PIN, value: SECRET}]
        args: [--registry-token=SECRET, --kept-flag=1]
    patch: {env: {A: SECRET-in-patch, name: SECRET}}
    api: {caBundle: SECRET, server: "https://kept-host:6443"}
    gate: {http: {url: "https://user:SECRET@SECRET@kept-gate/path?key=SECRET"}}
    gateways: [{publicKey: `+key+`}]
  status: {message: 'kept-message: Invalid value: "SECRET-in-patch"'}
- metadata: {annotations: {storageclass.kubernetes.io/is-default-class: kept-default}}
  parameters: {type: kept-type, restuserkey: SECRET}
  mountOptions: [kept-option, "vers=3,password=SECRET"]
`), &objects); err != nil {
		t.Fatal(err)
	}

	b := Bundle{logs: map[string]string{"a.log": `{"msg":"kept-log","env":"SECRET-in-env","header":"Bearer SECRET123","token":"eyJSECRET.SECRET.SECRET",` +
		`"url":"Get \"http://host/?q=SECRET\": kept-error","key":"` + key + `"}` +
		"\n-----BEGIN EC PRIVATE KEY-----\nSECRET\n-----END EC PRIVATE KEY-----\nkept-line\n-----BEGIN PRIVATE KEY-----\nSECRET"}}
	b.Add("objects", objects)

	var archive bytes.Buffer
	if err := b.Write(&archive); err != nil {
		t.Fatal(err)
	}

	r, err := gzip.NewReader(&archive)
	if err != nil {
		t.Fatal(err)
	}

	data, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}

	text := strings.ReplaceAll(string(data), "\x00", "")
	if strings.Contains(text, "SECRET") {
		t.Errorf("the bundle has a secret:\n%s", text)
	}

	for _, kept := range []string{"annotation", "name", "flag", "host", "gate", "message", "log", "error", "line", "default", "type", "option"} {
		if !strings.Contains(text, "kept-"+kept) {
			t.Errorf("the bundle lacks kept-%s:\n%s", kept, text)
		}
	}
}
