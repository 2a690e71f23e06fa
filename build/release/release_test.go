package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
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
	program := filepath.Join(t.TempDir(), "spillway")
	if err := os.WriteFile(program, []byte("a program"), 0o755); err != nil {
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
	sums := readFile(t, out, checksumsFile)
	for _, want := range []string{name, "spillway-" + version + ".tgz", "spillway-" + version + ".yaml",
		"spillway.krew.yaml", "spillway.rb"} {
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
	if diff := cmp.Diff([]string{"LICENSE", "kubectl_complete-spillway", "spillway"}, names); diff != "" {
		t.Error(diff)
	}
}
