//go:build linux

package lab

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"

	"golang.org/x/sync/errgroup"

	"github.com/spillway-dev/spillway/e2e/lab/release"
)

const (
	// downloadEnv, unless empty or 0, selects official release files where they exist. It is an environment variable so
	// that child processes inherit it.
	downloadEnv = "SPILLWAY_LAB_DOWNLOAD"
	// mirrorEnv is a URL that replaces the release hosts.
	mirrorEnv = "SPILLWAY_LAB_MIRROR"
	// maxConcurrentDownloads is a compromise: one transfer rarely saturates the link, and many slow each other down.
	maxConcurrentDownloads = 3
)

func wantsDownload() bool {
	v := os.Getenv(downloadEnv)
	return v != "" && v != "0"
}

// download returns the paths of cached binaries and downloads the missing ones. Binaries that are in no release are
// omitted from the result.
func download(ctx context.Context, progress io.Writer, names []string) (map[string]string, error) {
	files, err := release.Files(goMod, runtime.GOARCH)
	if err != nil {
		return nil, err
	}
	return downloadFiles(ctx, progress, files, names)
}

func downloadFiles(ctx context.Context, progress io.Writer, files []release.File, names []string) (map[string]string, error) {
	source, err := release.NewSource(os.Getenv(mirrorEnv), progress)
	if err != nil {
		return nil, err
	}

	c, err := openDownloads(source, files, progress)
	if err != nil {
		return nil, err
	}

	paths := map[string]string{}
	var wanted []release.File
	for _, f := range files {
		for _, name := range names {
			if _, ok := f.Programs[name]; ok {
				paths[name] = c.path(name)
				wanted = append(wanted, f)
			}
		}
	}

	err = c.fetch(ctx, source, wanted)
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w (without DOWNLOAD=1, or %s, the lab builds its programs instead)", err, downloadEnv)
	}
	return paths, err
}

// headerWriter writes a header line before the first write.
type headerWriter struct {
	io.Writer
	header string
}

func (h *headerWriter) Write(p []byte) (int, error) {
	if h.header != "" {
		fmt.Fprintln(h.Writer, h.header)
		h.header = ""
	}
	return h.Writer.Write(p)
}

// openDownloads creates the cache directory for these release files from this source.
func openDownloads(source *release.Source, files []release.File, progress io.Writer) (*cache, error) {
	base, err := cacheBase()
	if err != nil {
		return nil, err
	}

	h := sha256.New()
	for _, f := range files {
		fmt.Fprintln(h, source.URL(f))
	}

	c := &cache{dir: filepath.Join(base, "release-"+hex.EncodeToString(h.Sum(nil))[:16]), progress: progress}
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return nil, fmt.Errorf("create cache directory: %w", err)
	}
	return c, nil
}

// fetch downloads the files that contain a missing binary.
func (c *cache) fetch(ctx context.Context, source *release.Source, files []release.File) error {
	if len(c.missingFiles(files)) == 0 {
		return nil
	}

	lock, err := c.lock(ctx)
	if err != nil {
		return fmt.Errorf("lock the cache of programs: %w", err)
	}
	defer lock.Close()

	left, err := filepath.Glob(filepath.Join(c.dir, release.TempDirPrefix+"*"))
	if err != nil {
		return err
	}

	for _, dir := range left { // left by a killed process
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentDownloads)
	for _, f := range c.missingFiles(files) { // another process may have downloaded some while this one waited for the lock
		g.Go(func() error { return source.Fetch(ctx, f, c.dir) })
	}
	return g.Wait()
}

// missingFiles returns the files that contain a missing binary, without duplicates.
func (c *cache) missingFiles(files []release.File) []release.File {
	var missing []release.File
	seen := map[string]bool{}
	for _, f := range files {
		for program := range f.Programs {
			if !c.has(program) && !seen[f.Path] {
				seen[f.Path] = true
				missing = append(missing, f)
			}
		}
	}

	return missing
}

// PackReleases builds the binaries that upstream projects publish and packs them as release files under folder. The
// folder can serve as a mirror (see Binary) for machines that cannot reach the release hosts.
func PackReleases(ctx context.Context, progress io.Writer, folder string) error {
	files, err := release.Files(goMod, runtime.GOARCH)
	if err != nil {
		return err
	}

	var names []string
	for _, f := range files {
		for program := range f.Programs {
			names = append(names, program)
		}
	}

	programs, err := build(ctx, progress, names)
	if err != nil {
		return err
	}
	return release.Pack(files, programs, folder)
}
