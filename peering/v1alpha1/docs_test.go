package v1alpha1

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	structuralschema "k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/pruning"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/yaml"
)

// TestDocs_ExamplesAreAccepted validates every manifest in the manual. The package charts validates the blocks of
// chart values.
func TestDocs_ExamplesAreAccepted(t *testing.T) {
	schemas := chartSchemas(t)
	seen := map[string]bool{}
	for _, file := range glob(t, "*.md", "docs/*.md", "docs/*/*.md", "docs/examples/*.yaml", "charts/spillway/README.md") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}

		for _, manifest := range manifests(file, string(text)) {
			kind, violations := validateManifest(t, schemas, manifest)
			for _, violation := range violations {
				t.Errorf("%s: %s in\n%s", file, violation, manifest)
			}
			seen[kind] = true
		}
	}

	for _, kind := range []string{"Peering", "OffloadPolicy", "Migration", "StatefulSet"} {
		if !seen[kind] {
			t.Errorf("found no example of %s", kind)
		}
	}
}

func TestDocs_InvalidExamplesAreRejected(t *testing.T) {
	const policy = "apiVersion: spillway.dev/v1alpha1\nkind: OffloadPolicy\nmetadata: {name: a}\n"
	block := func(text string) string { return "```yaml\n" + text + "\n```\n" }
	schemas := chartSchemas(t)
	for name, row := range map[string]struct{ page, want string }{
		"unknown field":       {block(policy + "spec: {when: Always, peer: a}"), "unknown field spec.peer"},
		"invalid value":       {block(policy + "spec: {when: Sometimes}"), "spec.when"},
		"validation rule":     {block(policy + "spec: {when: Always, burst: {after: 1s}}"), "burst"},
		"here document":       {"```sh lab\nkubectl apply -f - <<'END'\n" + policy + "spec: {whe: Always}\nEND\n```\n", "spec.whe"},
		"second document":     {block(policy + "spec: {when: Always}\n---\n" + policy + "spec: {whe: Always}"), "spec.whe"},
		"fragment":            {block("spec: {when: Always}"), "apiVersion, kind and a name"},
		"syntax":              {block(policy + "spec: {when"), "yaml"},
		"misspelled kind":     {block("apiVersion: spillway.dev/v1alpha1\nkind: Policy\nmetadata: {name: a}"), "no kind"},
		"field of a built-in": {block("apiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec: {port: 80}"), "spec.port"},
	} {
		t.Run(name, func(t *testing.T) {
			var all []string
			for _, manifest := range manifests("page.md", row.page) {
				_, violations := validateManifest(t, schemas, manifest)
				all = append(all, violations...)
			}
			if got := strings.Join(all, "\n"); !strings.Contains(got, row.want) {
				t.Errorf("violations are %q, want one with %q", got, row.want)
			}
		})
	}
}

// glob returns the files that match patterns, which are relative to the module's root.
func glob(t *testing.T, patterns ...string) []string {
	t.Helper()
	var files []string
	for _, pattern := range patterns {
		found, err := filepath.Glob("../../" + pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		files = append(files, found...)
	}
	return files
}

// chartSchemas returns the schemas of the CRDs that the chart installs.
func chartSchemas(t *testing.T) map[schema.GroupVersionKind]crdSchema {
	t.Helper()
	schemas := map[schema.GroupVersionKind]crdSchema{}
	for _, file := range glob(t, "charts/spillway/files/crds/*.yaml") {
		spec := loadCRD(t, file).Spec
		schemas[schema.GroupVersionKind{Group: spec.Group, Version: spec.Versions[0].Name, Kind: spec.Names.Kind}] = newSchema(t, file)
	}
	return schemas
}

// manifests returns the documents of a YAML file, or those in the YAML blocks and here documents of a page.
func manifests(file, text string) []string {
	blocks := []string{text}
	if filepath.Ext(file) == ".md" {
		blocks = nil
		for _, match := range regexp.MustCompile("(?ms)(?:^```ya?ml|<<'?END'?)\n(.*?)^(?:```|END)$").FindAllStringSubmatch(text, -1) {
			blocks = append(blocks, match[1])
		}
	}

	var documents []string
	for _, block := range blocks {
		documents = append(documents, strings.Split(block, "\n---\n")...)
	}
	return documents
}

// validateManifest checks a Spillway object against its CRD, and a built-in object for unknown fields and wrong types.
func validateManifest(t *testing.T, schemas map[schema.GroupVersionKind]crdSchema, manifest string) (kind string, violations []string) {
	t.Helper()
	var object unstructured.Unstructured
	if err := yaml.UnmarshalStrict([]byte(manifest), &object.Object); err != nil {
		return "", []string{err.Error()}
	}

	gvk := object.GroupVersionKind()
	if gvk.Kind == "" || gvk.Version == "" || object.GetName() == "" {
		return "", []string{"an example needs apiVersion, kind and a name; mark a block of chart values `yaml values`"}
	}

	if s, found := schemas[gvk]; found {
		defaulted := s.defaulted(t, object.Object)
		for _, path := range pruning.PruneWithOptions(defaulted, s.structural, true,
			structuralschema.UnknownFieldPathOptions{TrackUnknownFieldPaths: true}) {
			violations = append(violations, "unknown field "+path)
		}
		return gvk.Kind, append(violations, s.validate(t, defaulted, nil)...)
	}

	// This module does not have the CRDs of these projects, so only the syntax is checked.
	if slices.Contains([]string{"argoproj.io", "helm.toolkit.fluxcd.io", "kueue.x-k8s.io"}, gvk.Group) {
		return gvk.Kind, nil
	}

	decoder := serializer.NewCodecFactory(scheme.Scheme, serializer.EnableStrict).UniversalDeserializer()
	if _, _, err := decoder.Decode([]byte(manifest), nil, nil); err != nil {
		violations = append(violations, err.Error())
	}
	return gvk.Kind, violations
}
