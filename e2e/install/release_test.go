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

// pack packs the built program and the chart as `make release` does, and unpacks the program again: what is installed here comes from such a
// folder alone.
func (w *world) pack(ctx context.Context) error {
	folder, platform := filepath.Join(w.work, "release"), runtime.GOOS+"/"+runtime.GOARCH
	packed := exec.CommandContext(ctx, "go", "run", "./build/release", "--version", w.version, "--out", folder, "--platforms", platform,
		"--program", filepath.Join(w.bin, "spillway"))
	packed.Dir = "../.."
	if out, err := packed.CombinedOutput(); err != nil {
		return fmt.Errorf("pack a release: %w\n%s", err, out)
	}
	archive := fmt.Sprintf("spillway_%s_%s_%s.tar.gz", w.version, runtime.GOOS, runtime.GOARCH)
	w.released = filepath.Join(w.work, "released")
	if err := os.Mkdir(w.released, 0o755); err != nil {
		return err
	}
	for _, args := range [][]string{{"sha256sum", "--check", "--quiet", "checksums.txt"}, {"tar", "-xzf", archive, "-C", w.released}} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Dir = folder
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w\n%s", args, err, out)
		}
	}
	w.chart = filepath.Join(folder, "spillway-"+w.version+".tgz")
	return nil
}
