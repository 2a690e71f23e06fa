//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/spillway-dev/spillway/build/image"
)

const imageName = "spillway-test-app"

func imageReference(registry, tag string) (string, error) {
	reference := strings.TrimSuffix(registry, "/") + "/" + imageName + ":" + tag
	if _, err := name.NewTag(reference, name.StrictValidation); err != nil || strings.Contains(registry, "://") {
		return "", fmt.Errorf("-registry %q is not valid: use HOST[:PORT][/PATH]", registry)
	}
	return reference, nil
}

// pushImage builds the test app and pushes it with skopeo, which knows the user's credentials.
func pushImage(ctx context.Context, reference string, architectures []string) error {
	dir, err := os.MkdirTemp("", imageName)
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	index, err := buildIndex(ctx, dir, architectures)
	if err != nil {
		return err
	}

	var archive bytes.Buffer
	if err := image.WriteLayout(&archive, reference, index); err != nil {
		return err
	}
	file := filepath.Join(dir, "image.tar")
	if err := os.WriteFile(file, archive.Bytes(), 0o600); err != nil {
		return err
	}

	out, err := exec.CommandContext(ctx, "skopeo", "copy", "--all", "oci-archive:"+file, "docker://"+reference).CombinedOutput()
	if err != nil {
		return fmt.Errorf("push %s: %w\n%s", reference, err, out)
	}
	return nil
}

func buildIndex(ctx context.Context, dir string, architectures []string) (v1.ImageIndex, error) {
	var images []v1.Image
	for _, arch := range architectures {
		fmt.Println("building the test app for", arch)
		program := filepath.Join(dir, arch, "app")
		if err := runGo(ctx, []string{"GOARCH=" + arch}, "build", "-ldflags=-s", "-o", program, module+"e2e/lab/realnode/images/app"); err != nil {
			return nil, fmt.Errorf("build the test app for %s: %w", arch, err)
		}

		// kubectl cp runs tar and test.
		built, err := image.Spec{Arch: arch, Program: program, Args: []string{"serve"}, Links: []string{"tar", "test"}}.Build()
		if err != nil {
			return nil, err
		}
		images = append(images, built)
	}
	return image.Index(images, nil)
}
