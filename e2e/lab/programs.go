//go:build linux

package lab

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// builtEnv signals that the checkout's binaries are already built for this run. With this many modules, even a no-op go
// build costs a second or two per lab.
const builtEnv = "SPILLWAY_LAB_BUILT"

// Build builds all binaries of the checkout that labs run. It returns environment variables that let child processes
// skip the build.
func Build(ctx context.Context, progress io.Writer) (environment []string, err error) {
	if _, err := BuildSpillway(ctx, progress); err != nil {
		return nil, err
	}
	cache, err := cacheBase()
	if err != nil {
		return nil, err
	}
	tools := realnode.Tools{Cache: filepath.Join(cache, "real"), Storage: true}
	return []string{builtEnv + "=1"}, tools.BuildHelpers(ctx)
}

// BuildSpillway builds the checkout's spillway and spillwayd with the chart's appVersion and returns their directory.
// There is one directory per checkout, so sequential and concurrent tests and benchmarks share one build. Progress is
// reported periodically to progress, which may be nil.
func BuildSpillway(ctx context.Context, progress io.Writer) (folder string, err error) {
	version, err := chartVersion()
	if err != nil {
		return "", err
	}
	if folder, err = programFolder("programs"); err != nil || os.Getenv(builtEnv) != "" {
		return folder, err
	}
	return folder, buildWithLock(ctx, version, folder, progress)
}

// buildWithLock calls buildPrograms under a file lock, because other processes may build into the same directory.
func buildWithLock(ctx context.Context, version, folder string, progress io.Writer) error {
	var lock *os.File
	err := poll(ctx, 100*time.Millisecond, func(context.Context) (held bool, err error) {
		lock, err = tryLock(filepath.Join(folder, "lock"))
		return err == nil, err
	})
	if err != nil {
		return fmt.Errorf("wait for another process that builds spillway: %w", err)
	}
	defer lock.Close()

	if progress != nil {
		defer runPeriodically(15*time.Second, func() { fmt.Fprintln(progress, "still building spillway and spillwayd") })()
	}
	return buildPrograms(ctx, version, folder)
}

// programFolder creates a directory under the checkout's bin.
func programFolder(name string) (string, error) {
	root, err := gobuild.CheckoutRoot()
	if err != nil {
		return "", err
	}
	folder := filepath.Join(root, "bin", name)
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return "", fmt.Errorf("create directory for binaries: %w", err)
	}
	return folder, nil
}

// buildPrograms builds the checkout's spillway and spillwayd into folder, with the given version.
func buildPrograms(ctx context.Context, version, folder string) error {
	root, err := gobuild.CheckoutRoot()
	if err != nil {
		return err
	}
	if folder, err = filepath.Abs(folder); err != nil {
		return fmt.Errorf("build spillway: %w", err)
	}

	cmd := exec.CommandContext(ctx, "go", "build", gobuild.StripFlag+" "+VersionFlag(version), "-o", folder+"/",
		"./cmd/spillway", "./cmd/"+Spillwayd)
	cmd.Dir = root
	cmd.Env = gobuild.Env(false)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build spillway and spillwayd %s in %s: %w\n%s", version, root, err, out)
	}
	return nil
}
