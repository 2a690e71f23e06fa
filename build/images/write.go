package main

import (
	"context"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/spillway-dev/spillway/build/binary"
	"github.com/spillway-dev/spillway/build/image"
	"github.com/spillway-dev/spillway/build/internal/thirdparty"
)

// rootsModule provides the root CAs that are added to the image.
const rootsModule = "golang.org/x/crypto/x509roots/fallback"

// digests is the content of digests.json.
type digests struct {
	Version  string    `json:"version"`
	Revision string    `json:"revision,omitempty"`
	Created  time.Time `json:"created"`
	Image    string    `json:"image"` // name and tag
	// digest of the multi-platform index, which a registry shows for the tag
	Digest   string                    `json:"digest"`
	Platform map[string]platformDigest `json:"platforms"`
	Files    map[string]string         `json:"files"` // SHA-256 of each file
}

// platformDigest holds the digests of one platform's image.
type platformDigest struct {
	Manifest string `json:"manifest"`
	Config   string `json:"config"` // the image ID of docker and containerd
	Program  string `json:"program"`
}

// builder writes the artifacts of one version.
type builder struct {
	options
	binary.Source
	images   []v1.Image
	programs []*buildinfo.BuildInfo
	sums     digests
}

// writeAll builds the images, writes all artifacts and prints a summary line to stdout.
func writeAll(ctx context.Context, o options, stdout io.Writer) error {
	src, err := binary.ReadSource(ctx, ".")
	if err != nil {
		return err
	}

	p := &builder{options: o, Source: src, sums: digests{
		Version: o.version, Revision: src.Revision, Created: src.Created, Image: o.repository + ":" + o.version,
		Platform: map[string]platformDigest{}, Files: map[string]string{},
	}}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return err
	}

	for _, platform := range o.platforms {
		if err := p.buildPlatform(ctx, strings.TrimPrefix(platform, "linux/")); err != nil {
			return err
		}
	}

	if err := p.writeMultiPlatform(ctx); err != nil {
		return err
	}

	_, err = fmt.Fprintf(stdout, "%s@%s in %s\n", p.sums.Image, p.sums.Digest, o.out)
	return err
}

// buildPlatform builds the image for one architecture and writes its archive.
func (p *builder) buildPlatform(ctx context.Context, arch string) error {
	program := p.program
	if program == "" {
		dir, err := os.MkdirTemp("", "spillwayd-*")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)

		program, err = binary.Compilation{Dir: ".", Package: "./cmd/spillwayd", OS: "linux", Arch: arch, Out: dir,
			Version: p.version, Commit: p.Revision}.Run(ctx)
		if err != nil {
			return err
		}
	}

	info, err := readBuildInfo(program, arch)
	if err != nil {
		return err
	}

	img, err := imageSpec(program, arch, p.version, p.Source).Build()
	if err != nil {
		return err
	}

	p.images = append(p.images, img)
	p.programs = append(p.programs, info)
	if err := p.recordDigests(arch, program, img); err != nil {
		return err
	}

	return p.writeFile("spillwayd-"+p.version+"-linux-"+arch+".tar", func(w io.Writer) error {
		return image.WriteDocker(w, p.sums.Image, img)
	})
}

// imageSpec returns the spec of the spillwayd image, with release metadata.
func imageSpec(program, arch, version string, src binary.Source) image.Spec {
	s := image.Spillwayd(program, arch)
	s.Created = src.Created
	s.Labels = labels(version, src)
	return s
}

// labels returns the image labels defined in https://github.com/opencontainers/image-spec/blob/main/annotations.md.
func labels(version string, src binary.Source) map[string]string {
	const prefix = "org.opencontainers.image."
	out := map[string]string{
		prefix + "title":       "spillwayd",
		prefix + "description": "Independent Kubernetes clusters lend each other capacity.",
		prefix + "version":     version,
		prefix + "source":      "https://github.com/spillway-dev/spillway",
		prefix + "licenses":    "Apache-2.0",
		prefix + "created":     src.Created.Format(time.RFC3339),
	}

	if src.Revision != "" {
		out[prefix+"revision"] = src.Revision
	}
	return out
}

// recordDigests records the digests of one platform's image.
func (p *builder) recordDigests(arch, program string, img v1.Image) error {
	manifest, err := img.Digest()
	if err != nil {
		return err
	}

	config, err := img.ConfigName()
	if err != nil {
		return err
	}

	sum, err := fileDigest(program)
	if err != nil {
		return err
	}

	p.sums.Platform["linux/"+arch] = platformDigest{Manifest: manifest.String(), Config: config.String(), Program: sum}
	return nil
}

// writeMultiPlatform writes the artifacts that cover all platforms: the OCI layout, the SBOM, the licenses and
// digests.json.
func (p *builder) writeMultiPlatform(ctx context.Context) error {
	index, err := image.Index(p.images, labels(p.version, p.Source))
	if err != nil {
		return err
	}

	digest, err := index.Digest()
	if err != nil {
		return err
	}

	p.sums.Digest = digest.String()
	if err := p.writeFile("spillwayd-"+p.version+".oci.tar", func(w io.Writer) error {
		return image.WriteLayout(w, p.sums.Image, index)
	}); err != nil {
		return err
	}
	if err := p.writeThirdParty(ctx); err != nil {
		return err
	}

	return p.writeFile("digests.json", func(w io.Writer) error {
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "  ")
		return encoder.Encode(p.sums)
	})
}

// writeThirdParty writes the SBOM and the third-party licenses of the image.
func (p *builder) writeThirdParty(ctx context.Context) error {
	sbom := thirdparty.SBOM{Version: p.version, Created: p.Created, Programs: p.programs}
	if self, ok := debug.ReadBuildInfo(); ok {
		for _, m := range self.Deps {
			if m.Path == rootsModule {
				sbom.Modules = append(sbom.Modules, *m)
			}
		}
	}

	if err := p.writeFile("spillwayd-"+p.version+".cdx.json", sbom.Write); err != nil {
		return err
	}

	licenses, err := thirdparty.Licenses(ctx, p.platforms[0], "github.com/spillway-dev/spillway/cmd/spillwayd", rootsModule+"/bundle")
	if err != nil {
		return err
	}

	return p.writeFile("spillwayd-"+p.version+".licenses.txt", func(w io.Writer) error {
		_, err := w.Write(licenses)
		return err
	})
}

// writeFile writes a file atomically and records its digest.
func (p *builder) writeFile(name string, content func(io.Writer) error) error {
	f, err := os.CreateTemp(p.out, ".new-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()

	sum := sha256.New()
	if err := content(io.MultiWriter(f, sum)); err != nil {
		return err
	}

	p.sums.Files[name] = "sha256:" + hex.EncodeToString(sum.Sum(nil))
	if err := f.Chmod(0o644); err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	return os.Rename(f.Name(), filepath.Join(p.out, name))
}

func fileDigest(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return "", err
	}
	return "sha256:" + hex.EncodeToString(sum.Sum(nil)), nil
}
