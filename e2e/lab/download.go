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
	// downloadEnv, unless empty or 0, takes official release files where there
	// are some. An environment variable, so that child processes agree.
	downloadEnv = "SPILLWAY_LAB_DOWNLOAD"
	// mirrorEnv is an address that replaces those of the release hosts.
	mirrorEnv = "SPILLWAY_LAB_MIRROR"
	// downloadsAtOnce: one transfer alone rarely fills the line, and many only
	// make each of them slow.
	downloadsAtOnce = 3
)

func wantsDownload() bool {
	v := os.Getenv(downloadEnv)
	return v != "" && v != "0"
}

// download finds the programs in the cache or downloads them. Those that no
// release has are missing in the result.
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

// headed writes a line before the first that comes, if any does.
type headed struct {
	io.Writer
	head string
}

func (h *headed) Write(p []byte) (int, error) {
	if h.head != "" {
		fmt.Fprintln(h.Writer, h.head)
		h.head = ""
	}
	return h.Writer.Write(p)
}

// openDownloads makes the folder for all release files of these versions from
// this source.
func openDownloads(source *release.Source, files []release.File, progress io.Writer) (*cache, error) {
	base, err := cacheBase()
	if err != nil {
		return nil, err
	}
	h := sha256.New()
	for _, f := range files {
		fmt.Fprintln(h, source.Address(f))
	}
	c := &cache{dir: filepath.Join(base, "release-"+hex.EncodeToString(h.Sum(nil))[:16]), progress: progress}
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return nil, fmt.Errorf("make the cache folder: %w", err)
	}
	return c, nil
}

// fetch downloads the files whose programs are not all there.
func (c *cache) fetch(ctx context.Context, source *release.Source, files []release.File) error {
	if len(c.lacking(files)) == 0 {
		return nil
	}
	lock, err := c.lock(ctx)
	if err != nil {
		return fmt.Errorf("lock the cache of programs: %w", err)
	}
	defer lock.Close()
	left, err := filepath.Glob(filepath.Join(c.dir, release.Unfinished+"*"))
	if err != nil {
		return err
	}
	for _, dir := range left { // of a process that was killed
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(downloadsAtOnce)
	for _, f := range c.lacking(files) { // others may have been at work while we waited
		g.Go(func() error { return source.Fetch(ctx, f, c.dir) })
	}
	return g.Wait()
}

// lacking are those of the files of which a program is missing, each once.
func (c *cache) lacking(files []release.File) []release.File {
	var lacking []release.File
	seen := map[string]bool{}
	for _, f := range files {
		for program := range f.Programs {
			if !c.has(program) && !seen[f.Path] {
				seen[f.Path] = true
				lacking = append(lacking, f)
			}
		}
	}
	return lacking
}

// PackReleases builds the programs that projects publish and packs them as
// their release files below a folder, which then serves as a mirror (see
// Binary) for who cannot reach the release hosts.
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
