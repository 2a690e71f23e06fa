package image

import (
	"archive/tar"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/partial"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// WriteDocker writes an image as a docker-archive for "docker load" and "ctr images import". tag has the form name:tag.
func WriteDocker(w io.Writer, tag string, img v1.Image) error {
	ref, err := name.NewTag(tag)
	if err != nil {
		return fmt.Errorf("write image %s: %w", tag, err)
	}
	if err := tarball.Write(ref, img, w); err != nil {
		return fmt.Errorf("write image %s: %w", tag, err)
	}
	return nil
}

// Index combines the images of several platforms into an index with the given annotations, preserving their order.
func Index(images []v1.Image, annotations map[string]string) (v1.ImageIndex, error) {
	index := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	for _, img := range images {
		config, err := img.ConfigFile()
		if err != nil {
			return nil, fmt.Errorf("read image platform: %w", err)
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add:        runnableImage{img},
			Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: config.OS, Architecture: config.Architecture}},
		})
	}

	annotated, ok := mutate.Annotations(index, annotations).(v1.ImageIndex)
	if !ok {
		return nil, fmt.Errorf("annotate index: the result is not an image index")
	}
	return annotated, nil
}

// runnableImage is an image whose descriptor has no artifactType. The library would set one. Older versions of skopeo
// drop that field when they copy an index, which changes its digest.
type runnableImage struct{ v1.Image }

func (i runnableImage) Descriptor() (*v1.Descriptor, error) {
	d, err := partial.Descriptor(i.Image)
	if err == nil {
		d.ArtifactType = ""
	}
	return d, err
}

// WriteLayout writes an index and its images as a tarball in OCI image layout, for skopeo, crane, oras and ctr. tag has
// the form name:tag; containerd names the index after it on import.
func WriteLayout(w io.Writer, tag string, index v1.ImageIndex) error {
	ref, err := name.NewTag(tag)
	if err != nil {
		return fmt.Errorf("write image %s: %w", tag, err)
	}

	dir, err := os.MkdirTemp("", "layout-*")
	if err != nil {
		return fmt.Errorf("write image %s: %w", tag, err)
	}
	defer os.RemoveAll(dir)

	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return fmt.Errorf("write image %s: %w", tag, err)
	}

	names := map[string]string{"org.opencontainers.image.ref.name": ref.TagStr(), "io.containerd.image.name": tag}
	if err := path.AppendIndex(index, layout.WithAnnotations(names)); err != nil {
		return fmt.Errorf("write image %s: %w", tag, err)
	}
	if err := tarDir(w, dir); err != nil {
		return fmt.Errorf("write image %s: %w", tag, err)
	}
	return nil
}

// tarDir writes dir as a tarball in lexical order, without owners or timestamps.
func tarDir(w io.Writer, dir string) error {
	tw := tar.NewWriter(w)
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}

		relative, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return addDir(tw, filepath.ToSlash(relative)+"/", 0o755)
		}

		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return addFile(tw, filepath.ToSlash(relative), content)
	})
	if err != nil {
		return err
	}

	return tw.Close()
}
