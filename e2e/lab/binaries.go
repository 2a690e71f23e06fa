//go:build linux

package lab

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// BinaryNames lists the programs that clusters need which have only real
// nodes, or only simulated ones.
func BinaryNames(real bool) []string {
	names := []string{Etcd, APIServer, ControllerManager, Scheduler}
	if real {
		return append(names, realnode.Binaries()...)
	}
	return append(names, Kwok)
}

// AllBinaryNames lists all programs the lab can make.
func AllBinaryNames() []string {
	var names []string
	for _, m := range modules() {
		names = append(names, m.programs()...)
	}
	return names
}

// Binary returns the path of a program (see AllBinaryNames), from the cache or
// built into it, which takes minutes on an empty Go build cache. The cache is
// $SPILLWAY_LAB_CACHE, else spillway-lab in the user's cache folder; in it a
// folder per content: a module's versions and sums, the flags, and the Go
// version. Progress gets lines while it builds; nil means none.
//
// With SPILLWAY_LAB_DOWNLOAD=1 the official release file is downloaded instead,
// if there is one with a checksum; below $SPILLWAY_LAB_MIRROR if that is set.
func Binary(ctx context.Context, name string, progress io.Writer) (string, error) {
	paths, err := Binaries(ctx, progress, name)
	return paths[name], err
}

// Binaries does the same for several programs, by name.
func Binaries(ctx context.Context, progress io.Writer, names ...string) (map[string]string, error) {
	progress = cmp.Or[io.Writer](progress, io.Discard)
	if !wantsDownload() {
		return build(ctx, progress, names)
	}
	paths, err := download(ctx, progress, names)
	if err != nil {
		return nil, err
	}
	others := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return paths[name] != "" })
	reason := "no release has these with a checksum, so they are built: " + strings.Join(others, ", ")
	built, err := build(ctx, &headed{progress, reason}, others)
	maps.Copy(paths, built)
	return paths, err
}

// build finds the programs in the cache or builds them, all of a module in one go.
func build(ctx context.Context, progress io.Writer, names []string) (map[string]string, error) {
	caches := map[string]*cache{} // by folder of the module
	wanted := map[*cache][]string{}
	for _, name := range names {
		m, err := findProgram(name)
		if err != nil {
			return nil, err
		}
		if caches[m.folder] == nil {
			if caches[m.folder], err = openCache(ctx, m, progress); err != nil {
				return nil, err
			}
		}
		wanted[caches[m.folder]] = append(wanted[caches[m.folder]], name)
	}
	paths := map[string]string{}
	for _, folder := range slices.Sorted(maps.Keys(caches)) {
		found, err := caches[folder].get(ctx, wanted[caches[folder]])
		if err != nil {
			return nil, err
		}
		maps.Copy(paths, found)
	}
	return paths, nil
}
