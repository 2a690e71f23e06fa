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

// BinaryNames lists the binaries needed by clusters that have only real nodes, or only simulated nodes.
func BinaryNames(real bool) []string {
	names := []string{Etcd, APIServer, ControllerManager, Scheduler}
	if real {
		return append(names, realnode.Binaries()...)
	}
	return append(names, Kwok)
}

// AllBinaryNames lists all binaries that the lab can build.
func AllBinaryNames() []string {
	var names []string
	for _, m := range modules() {
		names = append(names, m.programs()...)
	}
	return names
}

// Binary returns the path of a cached binary (see AllBinaryNames) and builds it if it is missing, which takes minutes
// with an empty Go build cache. The cache is $SPILLWAY_LAB_CACHE, or spillway-lab in the user's cache directory. Its
// subdirectories are keyed by module versions and sums, build flags and Go version. Build progress is written to
// progress, which may be nil.
//
// With SPILLWAY_LAB_DOWNLOAD=1, the official release file is downloaded instead if one with a checksum exists.
// $SPILLWAY_LAB_MIRROR overrides the download location.
func Binary(ctx context.Context, name string, progress io.Writer) (string, error) {
	paths, err := Binaries(ctx, progress, name)
	return paths[name], err
}

// Binaries is like Binary for several binaries. The result is keyed by name.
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
	reason := "building these because no release publishes them with a checksum: " + strings.Join(others, ", ")
	built, err := build(ctx, &headerWriter{progress, reason}, others)
	maps.Copy(paths, built)
	return paths, err
}

// build returns the paths of cached binaries and builds the missing ones, module by module.
func build(ctx context.Context, progress io.Writer, names []string) (map[string]string, error) {
	caches := map[string]*cache{} // keyed by module directory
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
