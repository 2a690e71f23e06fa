package charts

import (
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"helm.sh/helm/v3/pkg/lint"
	"helm.sh/helm/v3/pkg/lint/support"
	"sigs.k8s.io/yaml"
)

var update = flag.Bool("update", false, "update golden files")

// examples returns the values of each example by file name, and the defaults as "values.yaml".
func examples(t *testing.T) map[string]map[string]any {
	t.Helper()
	out := map[string]map[string]any{"values.yaml": {}}
	files, err := fs.Glob(Spillway(), "examples/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("no examples: %v", err)
	}
	for _, file := range files {
		out[path.Base(file)] = readValues(t, file)
	}
	return out
}

func readValues(t *testing.T, file string) map[string]any {
	t.Helper()
	text, err := fs.ReadFile(Spillway(), file)
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]any{}
	if err := yaml.Unmarshal(text, &values); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return values
}

// documentedValues returns the blocks of the manual that are marked "yaml values", by page and position.
func documentedValues(t *testing.T) map[string]map[string]any {
	t.Helper()
	pages, err := filepath.Glob("../docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}

	out := map[string]map[string]any{}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}

		for i, block := range regexp.MustCompile("(?ms)^```yaml values\n(.*?)^```$").FindAllSubmatch(text, -1) {
			values := map[string]any{}
			if err := yaml.UnmarshalStrict(block[1], &values); err != nil {
				t.Fatalf("%s: %v", page, err)
			}
			out[fmt.Sprintf("%s block %d", filepath.Base(page), i+1)] = values
		}
	}

	if len(out) == 0 {
		t.Fatal("found no values in the manual")
	}
	return out
}

func TestLint_Examples(t *testing.T) {
	all := examples(t)
	maps.Copy(all, documentedValues(t))
	for name, values := range all {
		t.Run(name, func(t *testing.T) {
			for _, m := range lint.All("spillway", values, ReleaseNamespace, true).Messages {
				if m.Severity > support.InfoSev {
					t.Error(m)
				}
			}
		})
	}
}

func TestRender_Defaults(t *testing.T) {
	const golden = "testdata/defaults.yaml"
	all, err := Render(nil, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	kept := all[:0]
	for _, m := range all {
		if m.Kind != "CustomResourceDefinition" { // generated, and long
			kept = append(kept, m)
		}
	}

	got := Join(kept)
	if *update {
		if err := os.WriteFile(golden, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(strings.Split(string(want), "\n"), strings.Split(string(got), "\n")); diff != "" {
		t.Errorf("rendered defaults differ (-want +got); regenerate with -update:\n%s", diff)
	}
}

func TestRender_InstallOrder(t *testing.T) {
	all, err := Render(nil, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	position := map[string]int{}
	for i, m := range all {
		position[m.Kind+"/"+m.Name] = i + 1
	}

	order := []string{"Namespace/spillway-node", "ServiceAccount/spillway-node", "CustomResourceDefinition/peerings.spillway.dev",
		"ClusterRole/spillwayd", "ClusterRoleBinding/spillwayd", "Deployment/spillway-controller",
		"MutatingWebhookConfiguration/spillway-webhook"}
	for i, name := range order {
		if position[name] == 0 || (i > 0 && position[name] < position[order[i-1]]) {
			t.Errorf("%s is object %d of %d, after %v", name, position[name], len(all), order[:i])
		}
	}
}

func TestRender_LabelsAndResourcePolicy(t *testing.T) {
	for name, values := range examples(t) {
		all, err := Render(values, RenderOptions{})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		for _, m := range all {
			if !strings.Contains(m.Text, "app.kubernetes.io/part-of: spillway") ||
				!strings.Contains(m.Text, "app.kubernetes.io/managed-by: Helm") {
				t.Errorf("%s: %s %s lacks the chart's labels", name, m.Kind, m.Name)
			}
			if keep := strings.Contains(m.Text, "helm.sh/resource-policy: keep"); keep != (m.Kind == "CustomResourceDefinition") {
				t.Errorf("%s: %s %s is kept on uninstall: %t", name, m.Kind, m.Name, keep)
			}
		}
	}
}

func TestRender_DisabledComponents(t *testing.T) {
	off := map[string]any{"enabled": false}
	all, err := Render(map[string]any{"controller": off, "node": off}, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	allowedKinds := regexp.MustCompile(`^(Namespace|ServiceAccount|StorageClass|PriorityClass|CSIDriver|CustomResourceDefinition|ResourceQuota|(Cluster)?Role(Binding)?|` +
		`(Mutating|Validating)WebhookConfiguration|ValidatingAdmissionPolicy(Binding)?)$`)
	for _, m := range all {
		if !allowedKinds.MatchString(m.Kind) {
			t.Errorf("a release without controller and agents has %s %s", m.Kind, m.Name)
		}
	}
}

func TestRender_Errors(t *testing.T) {
	for name, row := range map[string]struct {
		o    RenderOptions
		want string
	}{
		"another namespace": {RenderOptions{Namespace: "default"}, "must be installed in the namespace spillway-system, not in default"},
		"old Kubernetes":    {RenderOptions{KubeVersion: "v1.30.9"}, "Spillway needs Kubernetes >= 1.31.0-0, the cluster has v1.30.9"},
		"invalid version":   {RenderOptions{KubeVersion: "new"}, `read the Kubernetes version "new"`},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := Render(nil, row.o); err == nil || !strings.Contains(err.Error(), row.want) {
				t.Errorf("error %v, want %q", err, row.want)
			}
		})
	}
}

// GKE Autopilot forbids creating objects in kube-system.
func TestRender_Autopilot(t *testing.T) {
	all, err := Render(readValues(t, "examples/gke-autopilot.yaml"), RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range all {
		if m.Namespace == "kube-system" || m.Kind == "DaemonSet" {
			t.Errorf("unexpected %s %s/%s", m.Kind, m.Namespace, m.Name)
		}
	}
}

// Values that are common in other charts have their conventional effect.
func TestRender_Values(t *testing.T) {
	all, err := Render(map[string]any{
		"global": map[string]any{"imageRegistry": "mirror.example:5000", "imagePullSecrets": []any{"one"}},
		"roles":  map[string]any{"aggregateToEdit": true},
		"node":   map[string]any{"createNamespace": false},
		"controller": map[string]any{"hostNetwork": true, "webhook": map[string]any{"port": 10250},
			"podSecurityContext": map[string]any{"runAsUser": nil}},
	}, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	text := string(Join(all))
	for _, want := range []string{
		"image: \"mirror.example:5000/spillway-dev/spillwayd:", "- name: one", "--webhook-address=:10250", "{port: 10250, protocol: TCP}",
		"dnsPolicy: ClusterFirstWithHostNet",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing", want)
		}
	}

	if strings.Contains(text, "runAsUser: 65532") || strings.Contains(text, "kind: Namespace") {
		t.Error("runAsUser or the Namespace is still rendered")
	}
	if n := strings.Count(text, "rbac.authorization.k8s.io/aggregate-to-edit"); n != 2 {
		t.Errorf("%d roles aggregate to edit, want 2", n)
	}
}

// helm upgrade --reuse-values lacks newly added values. The controller must keep its security context regardless.
func TestRender_ReusedValues(t *testing.T) {
	reused := map[string]any{"controller": map[string]any{"podSecurityContext": nil, "securityContext": nil}}
	all, err := Render(reused, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	for _, m := range all {
		if m.Kind != "Deployment" {
			continue
		}
		for _, setting := range []string{"runAsNonRoot: true", "type: RuntimeDefault", "allowPrivilegeEscalation: false",
			"readOnlyRootFilesystem: true"} {
			if !strings.Contains(m.Text, setting) {
				t.Errorf("%s is missing in %s", setting, m.Name)
			}
		}
	}
}
