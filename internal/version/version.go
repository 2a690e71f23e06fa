// Package version reports the version of this build.
package version

import (
	"cmp"
	"runtime/debug"
	"strings"
)

// Both are set by the linker: -X github.com/spillway-dev/spillway/internal/version.version=0.2.0. The version has no
// leading v.
var version, commit string

// Version returns the semantic version of this program without a leading v, or "0.0.0-dev" if it was built without one.
func Version() string {
	return cmp.Or(version, moduleVersion(debug.ReadBuildInfo()), "0.0.0-dev")
}

// moduleVersion returns the version that `go install` downloaded. It is empty for a build from a checkout.
func moduleVersion(info *debug.BuildInfo, ok bool) string {
	if !ok || info.Main.Sum == "" {
		return ""
	}
	return strings.TrimPrefix(info.Main.Version, "v")
}

// Commit returns the revision that this program was built from. It is empty if neither the linker flags nor the build
// info have it.
func Commit() string {
	if commit != "" {
		return commit
	}

	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}

	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return s.Value
		}
	}
	return ""
}
