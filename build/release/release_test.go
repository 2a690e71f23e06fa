package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"helm.sh/helm/v3/pkg/chart/loader"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/charts"
)

// TestWrite checks that a release is complete, covered by its checksums and reproducible.
func TestWrite(t *testing.T) {
	t.Chdir("../..") // module root
	loaded, err := charts.Load()
	if err != nil {
		t.Fatal(err)
	}

	program, err := os.Executable() // any Go binary
	if err != nil {
		t.Fatal(err)
	}

	version := loaded.Metadata.Version
	var sums []string
	for range 2 {
		out := t.TempDir()
		o, err := parseFlags([]string{"--version", version, "--platforms", "linux/arm64", "--program", program, "--out",
			out, "--from", "https://x.test"}, io.Discard)
		if err == nil {
			err = writeRelease(t.Context(), o, io.Discard)
		}
		if err != nil {
			t.Fatal(err)
		}

		sums = append(sums, readFile(t, out, checksumsFile))
		if len(sums) == 1 {
			checkArtifacts(t, out, version)
		}
	}

	if diff := cmp.Diff(sums[0], sums[1]); diff != "" {
		t.Errorf("two releases of one commit differ:\n%s", diff)
	}
	if _, err := parseFlags([]string{"--version", "v1"}, io.Discard); err == nil {
		t.Error("a version with a leading v was accepted")
	}
}

func TestWrite_RefusesAnotherVersionThanTheCharts(t *testing.T) {
	err := writeRelease(t.Context(), options{version: "9.9.9", out: t.TempDir()}, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "set both to 9.9.9") {
		t.Errorf("got %v", err)
	}
}

func TestTypeCheckAll(t *testing.T) {
	t.Chdir(t.TempDir())
	for path, text := range map[string]string{
		"go.mod":                   "module example.test/m\n\ngo 1.26\n",
		"cmd/spillway/main.go":     "package main\n\nimport \"example.test/m/lib\"\n\nfunc main() { lib.F() }\n",
		"cmd/spillwayd/main.go":    "package main\n\nfunc main() { f() }\n",
		"cmd/spillwayd/f_amd64.go": "package main\n\nfunc f() {}\n",
		"lib/lib.go":               "package lib\n\nfunc F() { g() }\n",
		"lib/g.go":                 "//go:build !windows\n\npackage lib\n\nfunc g() {}\n",
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}

	for platform, want := range map[string]string{"linux/amd64": "<nil>", "linux/arm64": "undefined: f", "windows/amd64": "undefined: g"} {
		t.Run(platform, func(t *testing.T) {
			if err := typeCheckAll(t.Context(), []string{platform}, io.Discard); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s: got %v, want %s", platform, err, want)
			}
		})
	}
}

func readFile(t *testing.T, dir, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func checkArtifacts(t *testing.T, out, version string) {
	t.Helper()
	name := "spillway_" + version + "_linux_arm64.tar.gz"
	sbom := strings.TrimSuffix(name, ".tar.gz") + ".cdx.json"
	if text := readFile(t, out, sbom); !strings.Contains(text, "pkg:npm/preact@") || !strings.Contains(text, "pkg:golang/std@") {
		t.Errorf("the SBOM lacks the dashboard's libraries or Go's:\n%s", text)
	}

	sums := readFile(t, out, checksumsFile)
	for _, want := range []string{name, "spillway-" + version + ".tgz", "spillway-" + version + ".yaml",
		"spillway.krew.yaml", "spillway.rb", sbom} {
		if !strings.Contains(sums, "  "+want+"\n") {
			t.Errorf("%s is not among the checksums:\n%s", want, sums)
		}
	}

	sum := sha256Hex([]byte(readFile(t, out, name)))
	var krew struct {
		Spec struct {
			Platforms []struct{ URI, Sha256, Bin string }
		}
	}

	if err := yaml.Unmarshal([]byte(readFile(t, out, "spillway.krew.yaml")), &krew); err != nil {
		t.Fatal(err)
	}
	if p := krew.Spec.Platforms; len(p) != 1 || p[0].Sha256 != sum || p[0].Bin != "spillway" ||
		p[0].URI != "https://x.test/v"+version+"/"+name {
		t.Errorf("krew: %+v", p)
	}
	if formula := readFile(t, out, "spillway.rb"); !strings.Contains(formula, sum) {
		t.Errorf("Homebrew: %s", formula)
	}
	if _, err := loader.Load(filepath.Join(out, "spillway-"+version+".tgz")); err != nil {
		t.Errorf("Helm cannot read the chart: %v", err)
	}

	gz, err := gzip.NewReader(bytes.NewReader([]byte(readFile(t, out, name))))
	if err != nil {
		t.Fatal(err)
	}

	var names []string
	for tr := tar.NewReader(gz); ; {
		header, err := tr.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, header.Name)
	}

	if diff := cmp.Diff([]string{"LICENSE", "THIRD_PARTY_LICENSES", "kubectl_complete-spillway", "spillway"}, names); diff != "" {
		t.Error(diff)
	}
}
