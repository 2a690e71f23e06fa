package main

import (
	"encoding/json"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/build/binary"
)

func TestParse(t *testing.T) {
	for name, row := range map[string]struct {
		args []string
		want string // part of the error
	}{
		"two platforms": {[]string{"--version", "1.2.3", "--platforms", "linux/amd64,linux/arm64"}, ""},
		"a program":     {[]string{"--version", "1.2.3", "--platforms", "linux/arm64", "--program", "x"}, ""},
		"no version":    {nil, "--version is missing"},
		"leading v":     {[]string{"--version", "v1.2.3"}, "omit the leading v"},
		"another system": {[]string{"--version", "1.2.3", "--platforms", "windows/amd64"},
			`"windows/amd64" is not linux/ARCHITECTURE`},
		"a variant": {[]string{"--version", "1.2.3", "--platforms", "linux/arm/v7"},
			`"linux/arm/v7" is not linux/ARCHITECTURE`},
		"one program for two platforms": {[]string{"--version", "1.2.3", "--platforms", "linux/amd64,linux/arm64",
			"--program", "x"}, "single platform"},
		"extra argument": {[]string{"--version", "1.2.3", "all"}, `"all"`},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := parseFlags(row.args, io.Discard)
			if (row.want == "" && err != nil) || (row.want != "" && (err == nil || !strings.Contains(err.Error(), row.want))) {
				t.Errorf("got %v, want an error with %q", err, row.want)
			}
		})
	}

	if _, err := parseFlags([]string{"-h"}, io.Discard); err != flag.ErrHelp {
		t.Errorf("-h: %v", err)
	}
}

// smallModule writes a module with one main package to a temporary directory and returns the directory.
func smallModule(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range map[string]string{
		"go.mod":        "module example.test/small\n\ngo 1.26\n",
		"small/main.go": "package main\n\nimport \"os\"\n\nfunc main() { os.Stdout.WriteString(\"hello\\n\") }\n",
	} {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}

	return dir
}

// buildImage builds a small binary for linux/arch in a new directory, writes its image and returns the content of
// digests.json.
func buildImage(t *testing.T, arch string) []byte {
	t.Helper()
	dir := smallModule(t)
	program, err := binary.Compilation{Dir: dir, Package: "./small", OS: "linux", Arch: arch, Out: t.TempDir(),
		Version: "1.2.3", Commit: "abc"}.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	out := t.TempDir()
	o, err := parseFlags([]string{"--version", "1.2.3", "--platforms", "linux/" + arch, "--program", program, "--out", out}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	if err := writeAll(t.Context(), o, io.Discard); err != nil {
		t.Fatal(err)
	}

	sums, err := os.ReadFile(filepath.Join(out, "digests.json"))
	if err != nil {
		t.Fatal(err)
	}
	return sums
}

// The binary, the images and the SBOM must not depend on the build directory or the time.
func TestImages_DigestsAreReproducible(t *testing.T) {
	first := buildImage(t, runtime.GOARCH)
	second := buildImage(t, runtime.GOARCH)
	if diff := cmp.Diff(string(first), string(second)); diff != "" {
		t.Errorf("digests differ: -first +second:\n%s", diff)
	}

	var sums digests
	if err := json.Unmarshal(first, &sums); err != nil {
		t.Fatal(err)
	}

	want := []string{"spillwayd-1.2.3-linux-" + runtime.GOARCH + ".tar", "spillwayd-1.2.3.cdx.json", "spillwayd-1.2.3.oci.tar",
		"spillwayd-1.2.3.licenses.txt"}
	for _, file := range want {
		if sums.Files[file] == "" {
			t.Errorf("no digest of %s in %s", file, first)
		}
	}
}

func TestReadBuildInfo_RejectsInvalidBinaries(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := readBuildInfo(self, "s390x"); err == nil || !strings.Contains(err.Error(), "not for linux/s390x") {
		t.Errorf("a program of another platform: %v", err)
	}
	if _, err := readBuildInfo("images_test.go", "amd64"); err == nil {
		t.Error("a text file was accepted as a binary")
	}
}

func TestReadSource_SourceDateEpoch(t *testing.T) {
	t.Setenv("SOURCE_DATE_EPOCH", "1800000000")
	got, err := binary.ReadSource(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if want := (binary.Source{Created: time.Unix(1_800_000_000, 0).UTC()}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}

	t.Setenv("SOURCE_DATE_EPOCH", "yesterday")
	if _, err := binary.ReadSource(t.Context(), t.TempDir()); err == nil {
		t.Error("a non-numeric time was accepted")
	}
}
