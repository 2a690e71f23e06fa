//go:build linux

package install

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

// buildRelease packages the CLI and the chart as `make release` does, and unpacks the CLI again, so that the tests
// install only from release artifacts.
func (env *testEnv) buildRelease(ctx context.Context) error {
	dir, platform := filepath.Join(env.workDir, "release"), runtime.GOOS+"/"+runtime.GOARCH
	build := exec.CommandContext(ctx, "go", "run", "./build/release", "--version", env.version, "--out", dir, "--platforms", platform,
		"--program", filepath.Join(env.bin, "spillway"))
	build.Dir = "../.."
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build a release: %w\n%s", err, out)
	}
	archive := fmt.Sprintf("spillway_%s_%s_%s.tar.gz", env.version, runtime.GOOS, runtime.GOARCH)
	env.releaseDir = filepath.Join(env.workDir, "released")
	if err := os.Mkdir(env.releaseDir, 0o755); err != nil {
		return err
	}
	for _, args := range [][]string{{"sha256sum", "--check", "--quiet", "checksums.txt"}, {"tar", "-xzf", archive, "-C", env.releaseDir}} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w\n%s", args, err, out)
		}
	}
	env.chart = filepath.Join(dir, "spillway-"+env.version+".tgz")
	return nil
}
