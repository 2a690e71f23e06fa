// Package image builds container images from static Go binaries, without a container daemon or a registry.
//
// The same Spec yields the same bytes on any machine with the same Go version, which determines the compressor's
// output:
//
//	img, err := image.Spec{Arch: "amd64", Program: "bin/spillwayd"}.Build()
//	err = image.WriteDocker(file, "ghcr.io/spillway-dev/spillwayd:0.2.0", img)
package image

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// NonRootUser is the UID:GID of the nonroot user, for images that need no privileges.
const NonRootUser = "65532:65532"

// Spec describes an image that contains one binary and the system files it needs.
type Spec struct {
	// Arch is a GOARCH value, such as amd64. The OS is always linux.
	Arch string
	// Program is the host path of a statically linked binary, the entry point of the image.
	Program string
	// Name is the binary's name in the image's root directory. It defaults to the base name of Program.
	Name string
	// Args are the default arguments.
	Args []string
	// Links are the names of symlinks to the binary, which can tell them apart by os.Args[0].
	Links []string
	// Files are the absolute paths of host files and directories. They form a second layer, in which they have the same
	// paths. Symlinks are followed.
	Files []string
	// Path lists directories that follow the root directory in the variable PATH.
	Path []string
	// User is UID:GID. It defaults to root.
	User string
	// RootCAs adds the public root CAs as /etc/ssl/certs/ca-certificates.crt.
	RootCAs bool
	// Labels are the image's labels, with the OCI keys org.opencontainers.image.*.
	Labels map[string]string
	// Created is the image's creation time. It defaults to the Unix epoch. Files have no timestamps.
	Created time.Time
	// Uncompressed skips layer compression, which saves time for images that are only used locally.
	Uncompressed bool
}

// Build reads the binary and builds the image in memory.
func (s Spec) Build() (v1.Image, error) {
	layers, err := s.layers()
	if err != nil {
		return nil, fmt.Errorf("build image for %s: %w", s.Program, err)
	}

	img := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	if img, err = mutate.Append(img, layers...); err != nil {
		return nil, fmt.Errorf("build image for %s: %w", s.Program, err)
	}

	config, err := img.ConfigFile()
	if err != nil {
		return nil, fmt.Errorf("build image for %s: %w", s.Program, err)
	}

	config = config.DeepCopy()
	config.OS = "linux"
	config.Architecture = s.Arch
	config.Created = s.created()
	config.Config = v1.Config{
		Entrypoint: []string{"/" + s.entrypoint()}, Cmd: s.Args, WorkingDir: "/", User: s.User, Labels: s.Labels,
		Env: []string{strings.Join(append([]string{"PATH=/"}, s.Path...), ":")},
	}
	if img, err = mutate.ConfigFile(img, config); err != nil {
		return nil, fmt.Errorf("build image for %s: %w", s.Program, err)
	}

	return img, nil
}

func (s Spec) entrypoint() string { return cmp.Or(s.Name, filepath.Base(s.Program)) }

func (s Spec) created() v1.Time {
	if s.Created.IsZero() {
		return v1.Time{Time: time.Unix(0, 0).UTC()}
	}
	return v1.Time{Time: s.Created.UTC()}
}

func (s Spec) layers() ([]mutate.Addendum, error) {
	writers := []func(io.Writer) error{s.writeLayer}
	if len(s.Files) > 0 {
		writers = append(writers, s.writeHostFiles)
	}

	history := v1.History{Created: s.created(), CreatedBy: "spillway build/image " + s.entrypoint()}
	var layers []mutate.Addendum
	for _, write := range writers {
		layer, err := s.layer(write)
		if err != nil {
			return nil, err
		}
		layers = append(layers, mutate.Addendum{Layer: layer, History: history})
	}
	return layers, nil
}

func (s Spec) layer(write func(io.Writer) error) (v1.Layer, error) {
	var content bytes.Buffer
	if err := write(&content); err != nil {
		return nil, err
	}
	if s.Uncompressed {
		return static.NewLayer(content.Bytes(), types.OCIUncompressedLayer), nil
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content.Bytes())), nil }
	return tarball.LayerFromOpener(open, tarball.WithCompressedCaching, tarball.WithMediaType(types.OCILayer))
}
