package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spillway-dev/spillway/build/binary"
	"github.com/spillway-dev/spillway/build/internal/thirdparty"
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
	loaded, err := charts.Load()
	if err != nil {
		return err
	}
	if m := loaded.Metadata; m.Version != o.version || m.AppVersion != o.version {
		return fmt.Errorf("the chart has version %s and appVersion %s: set both to %s in charts/spillway/Chart.yaml",
			m.Version, m.AppVersion, o.version)
	}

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

	a := archive{os: goos, arch: arch}
	files, err := r.archiveFiles(ctx, a, path)
	if err != nil {
		return err
	}

	pack := writeTar
	a.name = r.baseName(a) + ".tar.gz"
	if goos == "windows" {
		a.name = r.baseName(a) + ".zip"
		pack = writeZip
	}
	if err := r.writeCLISBOM(a, path); err != nil {
		return err
	}

	var b bytes.Buffer
	if err := pack(&b, files, r.src.Created); err != nil {
		return err
	}

	a.sum = sha256Hex(b.Bytes())
	r.archives = append(r.archives, a)
	return r.writeFile(a.name, b.Bytes())
}

// baseName returns the file name of an archive and its SBOM, without the extension.
func (r *release) baseName(a archive) string {
	return fmt.Sprintf("spillway_%s_%s_%s", r.version, a.os, a.arch)
}

// archiveFiles returns the contents of an archive, given the path of its binary.
func (r *release) archiveFiles(ctx context.Context, a archive, path string) ([]archiveFile, error) {
	program, programErr := os.ReadFile(path)
	license, licenseErr := os.ReadFile("LICENSE")
	others, othersErr := thirdparty.Licenses(ctx, a.os+"/"+a.arch, "./cmd/spillway")
	if err := errors.Join(programErr, licenseErr, othersErr); err != nil {
		return nil, err
	}

	files := []archiveFile{{"LICENSE", 0o644, license}, {"THIRD_PARTY_LICENSES", 0o644, others}}
	if a.os == "windows" {
		return append(files, archiveFile{"spillway.exe", 0o755, program}), nil
	}

	return append(files, archiveFile{"kubectl_complete-spillway", 0o755, []byte(completionScript)},
		archiveFile{"spillway", 0o755, program}), nil
}

// npmTable has a row for each JavaScript library that the CLI embeds.
const npmTable = "cmd/spillway/internal/dashboard/web/lib/README.md"

// writeCLISBOM writes the SBOM of an archive, given the path of its binary.
func (r *release) writeCLISBOM(a archive, path string) error {
	info, err := buildinfo.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read build info of %s: %w", path, err)
	}

	table, err := os.ReadFile(npmTable)
	if err != nil {
		return err
	}

	sbom := thirdparty.SBOM{Version: r.version, Created: r.src.Created, Programs: []*buildinfo.BuildInfo{info}}
	for _, row := range regexp.MustCompile(`(?m)^\| (\S+) \| (\d\S*) \| (\S+) \|`).FindAllStringSubmatch(string(table), -1) {
		sbom.NPM = append(sbom.NPM, thirdparty.NPMPackage{Name: row[1], Version: row[2], License: row[3]})
	}

	var b bytes.Buffer
	if err := sbom.Write(&b); err != nil {
		return err
	}
	return r.writeFile(r.baseName(a)+".cdx.json", b.Bytes())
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

	var b bytes.Buffer
	if err := writeTar(&b, files, r.src.Created); err != nil {
		return err
	}
	return r.writeFile("spillway-"+r.version+".tgz", b.Bytes())
}

// writeManifests writes the chart's manifests for a new installation, preceded by the release namespace.
func (r *release) writeManifests() error {
	all, err := charts.Render(nil, charts.RenderOptions{NewCluster: true})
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
