package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spillway-dev/spillway/build/binary"
	"github.com/spillway-dev/spillway/charts"
)

// checksumsFile lists the checksums of all other files.
const checksumsFile = "checksums.txt"

// completionScript provides shell completion for the kubectl plugin. See
// https://kubernetes.io/docs/tasks/extend-kubectl/kubectl-plugins.
const completionScript = "#!/bin/sh\nexec kubectl spillway __complete \"$@\"\n"

// release holds the state of a release build.
type release struct {
	options
	src      binary.Source
	archives []archive
}

// archive describes the CLI archive of one platform.
type archive struct{ os, arch, name, sum string }

// writeRelease writes all artifacts and prints their location.
func writeRelease(ctx context.Context, o options, stdout io.Writer) error {
	src, err := binary.ReadSource(ctx, ".")
	if err != nil {
		return err
	}
	r := &release{options: o, src: src}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return err
	}
	for _, platform := range o.platforms {
		goos, arch, _ := strings.Cut(platform, "/")
		if err := r.writeCLIArchive(ctx, goos, arch); err != nil {
			return err
		}
	}
	for _, step := range []func() error{r.writeChart, r.writeManifests, r.writePackageManifests, r.writeChecksums} {
		if err := step(); err != nil {
			return err
		}
	}
	_, err = fmt.Fprintf(stdout, "release %s is in %s; to check it: (cd %[2]s && sha256sum -c %s)\n", o.version, o.out, checksumsFile)
	return err
}

// writeCLIArchive builds and packages the CLI for one platform.
func (r *release) writeCLIArchive(ctx context.Context, goos, arch string) error {
	path := r.program
	if path == "" {
		dir, err := os.MkdirTemp("", "spillway-release-*")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		path, err = binary.Compilation{Dir: ".", Package: "./cmd/spillway", OS: goos, Arch: arch, Out: dir,
			Version: r.version, Commit: r.src.Revision}.Run(ctx)
		if err != nil {
			return err
		}
	}
	program, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	license, err := os.ReadFile("LICENSE")
	if err != nil {
		return err
	}
	a := archive{os: goos, arch: arch, name: fmt.Sprintf("spillway_%s_%s_%s.tar.gz", r.version, goos, arch)}
	files, pack := []archiveFile{{"LICENSE", 0o644, license},
		{"kubectl_complete-spillway", 0o755, []byte(completionScript)}, {"spillway", 0o755, program}}, writeTar
	if goos == "windows" {
		a.name = strings.TrimSuffix(a.name, ".tar.gz") + ".zip"
		files, pack = []archiveFile{{"LICENSE", 0o644, license}, {"spillway.exe", 0o755, program}}, writeZip
	}
	var b bytes.Buffer
	if err := pack(&b, files, r.src.Created); err != nil {
		return err
	}
	a.sum = sha256Hex(b.Bytes())
	r.archives = append(r.archives, a)
	return r.writeFile(a.name, b.Bytes())
}

// writeChart packages the chart in the format of helm package.
func (r *release) writeChart() error {
	var files []archiveFile
	err := fs.WalkDir(charts.Spillway(), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := fs.ReadFile(charts.Spillway(), path)
		files = append(files, archiveFile{"spillway/" + path, 0o644, text})
		return err
	})
	if err != nil {
		return fmt.Errorf("read the chart: %w", err)
	}
	loaded, err := charts.Load()
	if err != nil {
		return err
	}
	if chartVersion := loaded.Metadata.Version; chartVersion != r.version {
		return fmt.Errorf("the chart is version %s, not %s: set both versions in charts/spillway/Chart.yaml", chartVersion, r.version)
	}
	var b bytes.Buffer
	if err := writeTar(&b, files, r.src.Created); err != nil {
		return err
	}
	return r.writeFile("spillway-"+r.version+".tgz", b.Bytes())
}

// writeManifests writes the chart's manifests for a new installation, preceded by the release namespace.
func (r *release) writeManifests() error {
	all, err := charts.Render(map[string]any{
		"network": map[string]any{"port": charts.Port}, "priorityClasses": map[string]any{"preemptionPolicy": "Never"},
	}, charts.RenderOptions{})
	if err != nil {
		return err
	}
	namespace := "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: " + charts.ReleaseNamespace +
		"\n  labels:\n    pod-security.kubernetes.io/enforce: restricted\n"
	return r.writeFile("spillway-"+r.version+".yaml", append([]byte(namespace), charts.Join(all)...))
}

// writeChecksums writes the checksums of all files in the output directory, in sha256sum format.
func (r *release) writeChecksums() error {
	entries, err := os.ReadDir(r.out)
	if err != nil {
		return err
	}
	var b strings.Builder
	for _, entry := range entries {
		if entry.IsDir() || entry.Name() == checksumsFile {
			continue
		}
		text, err := os.ReadFile(filepath.Join(r.out, entry.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(&b, "%s  %s\n", sha256Hex(text), entry.Name())
	}
	return r.writeFile(checksumsFile, []byte(b.String()))
}

func (r *release) writeFile(name string, text []byte) error {
	return os.WriteFile(filepath.Join(r.out, name), text, 0o644)
}

func sha256Hex(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}
