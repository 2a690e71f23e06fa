//go:build linux

package lab

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

// cacheEnv overrides the location of the binary cache.
const cacheEnv = "SPILLWAY_LAB_CACHE"

// cache is the directory of binaries for one version of one module.
type cache struct {
	module   module
	dir      string
	progress io.Writer
}

func openCache(ctx context.Context, m module, progress io.Writer) (*cache, error) {
	base, err := cacheBase()
	if err != nil {
		return nil, err
	}

	version, err := exec.CommandContext(ctx, "go", "env", "GOVERSION").Output()
	if err != nil {
		return nil, fmt.Errorf("get Go version (the lab builds Kubernetes from source, so it needs Go in the PATH): %w", err)
	}

	key := cacheKey(m.files, m.groups, strings.TrimSpace(string(version))+" "+runtime.GOOS+"/"+runtime.GOARCH)
	c := &cache{module: m, dir: filepath.Join(base, key), progress: progress}
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return nil, fmt.Errorf("create cache directory: %w", err)
	}
	return c, nil
}

// cacheBase returns the root directory of all caches.
func cacheBase() (string, error) {
	if base := os.Getenv(cacheEnv); base != "" {
		return base, nil
	}
	user, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("find cache directory (set %s): %w", cacheEnv, err)
	}
	return filepath.Join(user, "spillway-lab"), nil
}

// cacheKey hashes all inputs of a build into a directory name.
func cacheKey(files map[string][]byte, groups []buildGroup, toolchain string) string {
	h := sha256.New()
	fmt.Fprintf(h, "%s\n%+v\n", toolchain, groups)
	for _, path := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(h, "%q %q\n", path, files[path])
	}
	return hex.EncodeToString(h.Sum(nil))[:16]
}

func (c *cache) path(name string) string { return filepath.Join(c.dir, name) }

func (c *cache) has(name string) bool {
	info, err := os.Stat(c.path(name))
	return err == nil && info.Mode().IsRegular()
}

// get returns the paths of the module's named binaries and builds the missing ones.
func (c *cache) get(ctx context.Context, names []string) (map[string]string, error) {
	paths := map[string]string{}
	for _, name := range names {
		paths[name] = c.path(name)
	}

	if len(c.missing(names)) == 0 {
		return paths, nil
	}

	lock, err := c.lock(ctx)
	if err != nil {
		return nil, fmt.Errorf("lock the cache of binaries: %w", err)
	}
	defer lock.Close()

	// another process may have built some while this one waited for the lock
	for _, group := range mergeGroups(c.missing(names)) {
		if err := c.build(ctx, group); err != nil {
			return nil, fmt.Errorf("build %s: %w", strings.Join(group.names(), ", "), err)
		}
	}
	return paths, nil
}

// missing returns the groups that contain a named binary that is not built yet.
func (c *cache) missing(names []string) (groups []buildGroup) {
	for _, g := range c.module.groups {
		if slices.ContainsFunc(g.names(), func(name string) bool { return slices.Contains(names, name) && !c.has(name) }) {
			groups = append(groups, g)
		}
	}
	return groups
}

// lock ensures that only one process builds at a time. Closing the file unlocks it.
func (c *cache) lock(ctx context.Context) (*os.File, error) {
	var lock *os.File
	logged := false
	err := poll(ctx, 200*time.Millisecond, func(context.Context) (bool, error) {
		var err error
		lock, err = tryLock(filepath.Join(c.dir, "lock"))
		if errors.Is(err, errLocked) && !logged {
			logged = true
			fmt.Fprintln(c.progress, "waiting for another process that is building the binaries")
		}
		return err == nil, err
	})
	return lock, err
}

// build builds a group in a temporary directory and renames the binaries into place, so that other processes never see
// a partial file.
func (c *cache) build(ctx context.Context, g buildGroup) error {
	work, err := c.workDir()
	if err != nil {
		return err
	}

	out, err := os.MkdirTemp(c.dir, ".build-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(out)

	start := time.Now()
	names := strings.Join(g.names(), ", ")
	fmt.Fprintf(c.progress, "building %s (once; the first time takes minutes)\n", names)
	stop := runPeriodically(15*time.Second, func() {
		fmt.Fprintf(c.progress, "building %s: %s so far\n", names, time.Since(start).Round(time.Second))
	})
	err = c.run(ctx, work, out, g)
	stop()
	if err != nil {
		return err
	}

	for i, pkg := range g.packages {
		built := filepath.Join(out, fileName(pkg))
		if len(g.packages) == 1 {
			built = filepath.Join(out, g.names()[i])
		}
		if err := os.Rename(built, c.path(g.names()[i])); err != nil {
			return err
		}
	}

	fmt.Fprintf(c.progress, "built %s in %s\n", names, time.Since(start).Round(time.Second))
	return nil
}

func (c *cache) run(ctx context.Context, work, out string, g buildGroup) error {
	target := out + "/"
	if len(g.packages) == 1 {
		target += g.names()[0]
	}

	args := []string{"build", "-o", target, "-ldflags", cmp.Or(g.ldflags, "-s -w")}
	if c.module.incompleteSum {
		args = append(args, "-mod=mod")
	}
	if g.tags != "" {
		args = append(args, "-tags", g.tags)
	}

	cmd := exec.CommandContext(ctx, "go", append(args, g.packages...)...)
	cmd.Dir = work
	cgo := "0"
	if g.cgo {
		cgo = "1"
	}

	// GOFLAGS could hold -mod=vendor or tags of the caller's project.
	cmd.Env = slices.Concat(os.Environ(), gobuild.NoGCEnv(), []string{
		"CGO_ENABLED=" + cgo, "GOWORK=off", gobuild.CleanFlags, "GOOS=" + runtime.GOOS,
		"GOARCH=" + runtime.GOARCH,
	})
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGINT) }
	cmd.WaitDelay = 10 * time.Second

	output, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil && g.cgo {
		err = fmt.Errorf("%w (it needs a C compiler; on Debian: apt install gcc libc6-dev)", err)
	}
	if err != nil {
		return fmt.Errorf("%w\n%s", err, output)
	}

	return nil
}

// workDir writes the nested module to the cache, because the lab may run without its checkout.
func (c *cache) workDir() (string, error) {
	dir := filepath.Join(c.dir, "module")
	for name, content := range c.module.files {
		path := filepath.Join(dir, filepath.FromSlash(name))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644)); err != nil {
			return "", err
		}
	}
	return dir, nil
}

// runPeriodically calls f every d until stop is called.
func runPeriodically(d time.Duration, f func()) (stop func()) {
	done := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		ticker := time.NewTicker(d)
		defer ticker.Stop()

		for {
			select {
			case <-ticker.C:
				f()
			case <-done:
				return
			}
		}
	}()

	return func() {
		close(done)
		<-ended
	}
}
