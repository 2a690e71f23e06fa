//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sync/errgroup"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/build/image"
	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

// ImportImage imports the images of a Docker archive into every real node, under their names in the archive. The images
// survive a node restart.
func (l *Lab) ImportImage(ctx context.Context, archive string) error {
	g, ctx := errgroup.WithContext(ctx)
	for i := range l.clusters {
		for _, node := range l.real.names(i) {
			g.Go(func() error { return l.RealNodes().Import(ctx, node, archive) })
		}
	}
	return g.Wait()
}

// LoadSpillway packs spillwayd (o.Binary) as the default image of this checkout's chart and imports it. It requires
// Options.InCluster.
func (l *Lab) LoadSpillway(ctx context.Context, o SpillwayOptions) error {
	o, err := o.withDefaults(ctx, l)
	if err != nil {
		return err
	}

	version, err := chartVersion()
	if err != nil {
		return err
	}
	if err := l.LoadSpillwayd(ctx, o.Binary, version); err != nil {
		return err
	}

	l.progress("the image of spillwayd %s is on all real nodes", version)
	return nil
}

// LoadSpillwayd imports a built spillwayd as the chart's image with the given version. Unlike PackSpillwayd, it does
// not compress the image, which saves seconds.
func (l *Lab) LoadSpillwayd(ctx context.Context, binary, version string) error {
	spec := image.Spillwayd(binary, runtime.GOARCH)
	spec.Uncompressed = true
	built, err := spec.Build()
	if err != nil {
		return err
	}

	archive, err := os.CreateTemp(l.dir, "spillwayd-*.tar")
	if err != nil {
		return fmt.Errorf("pack spillwayd: %w", err)
	}
	defer os.Remove(archive.Name())

	if err := errors.Join(image.WriteDocker(archive, image.Repository+":"+version, built), archive.Close()); err != nil {
		return fmt.Errorf("pack spillwayd: %w", err)
	}
	return l.ImportImage(ctx, archive.Name())
}

// chartVersion returns the chart's default image tag.
func chartVersion() (string, error) {
	chart, err := charts.Load()
	if err != nil {
		return "", err
	}
	return chart.AppVersion(), nil
}

// PackSpillwayd packs a built spillwayd as a release image for this machine's platform and writes it to folder as a
// Docker archive. version is the image tag.
func PackSpillwayd(ctx context.Context, binary, version, folder string) (archive string, err error) {
	root, err := gobuild.CheckoutRoot()
	if err != nil {
		return "", err
	}
	if binary, err = filepath.Abs(binary); err != nil {
		return "", fmt.Errorf("pack spillwayd: %w", err)
	}
	if folder, err = filepath.Abs(folder); err != nil {
		return "", fmt.Errorf("pack spillwayd: %w", err)
	}

	platform := "linux/" + runtime.GOARCH
	cmd := exec.CommandContext(ctx, "go", "run", "./build/images", "--platforms", platform, "--program", binary,
		"--version", version, "--out", folder)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("pack spillwayd: %w\n%s", err, out)
	}
	return filepath.Join(folder, fmt.Sprintf("spillwayd-%s-linux-%s.tar", version, runtime.GOARCH)), nil
}

// installAll installs Spillway in all clusters with the CLI.
func (l *Lab) installAll(ctx context.Context, o SpillwayOptions) error {
	if !l.opts.InCluster {
		return invalid("running Spillway in pods requires a lab started with Options.InCluster")
	}
	if err := l.LoadSpillway(ctx, o); err != nil {
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	for _, c := range l.spillwayClusters() {
		g.Go(func() error {
			if err := c.install(ctx, o); err != nil {
				return err
			}
			l.progress("cluster %s: Spillway is installed", c.Name())
			return nil
		})
	}

	return g.Wait()
}

// install runs `spillway install`.
func (c *Cluster) install(ctx context.Context, o SpillwayOptions) error {
	values, err := yaml.Marshal(o.Values)
	if err != nil {
		return fmt.Errorf("write the values of cluster %s: %w", c.Name(), err)
	}

	file := c.layout.file("values.yaml")
	if err := os.WriteFile(file, values, 0o600); err != nil {
		return fmt.Errorf("write the values of cluster %s: %w", c.Name(), err)
	}

	args := []string{"install", "--kubeconfig", c.lab.Kubeconfig(), "--context", c.Name(), "--values", file}
	if o.Agents {
		args = append(args, "--gateway-nodes", strings.Join(c.lab.real.names(c.index), ","))
	} else {
		args = append(args, "--no-tunnel")
	}
	if out, err := exec.CommandContext(ctx, o.CLI, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("install Spillway in cluster %s: %w\n%s", c.Name(), err, out)
	}
	return nil
}
