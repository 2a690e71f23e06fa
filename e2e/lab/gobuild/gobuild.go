// Package gobuild provides one set of go command flags for all local builds of this project, because Go recompiles a
// package for each distinct set of flags.
//
//	cmd.Env = gobuild.Env(false)
package gobuild

import (
	"os"
	"strings"
)

// NoDWARFFlag omits DWARF debug information, which saves a fifth of the compile time.
const NoDWARFFlag = "-gcflags=all=-dwarf=false"

// TrimPathFlag keeps the checkout's path out of the build cache's keys, so that all clones share compiled packages.
const TrimPathFlag = "-trimpath"

// CleanFlags is a GOFLAGS variable that has the shared flags and none of the user's.
const CleanFlags = "GOFLAGS=-buildvcs=false " + TrimPathFlag + " " + NoDWARFFlag

// StripFlag makes the linker omit debug information and the symbol table. Stack traces and profiles need neither.
const StripFlag = "-ldflags=-s"

// NoGCEnv returns environment variables that disable garbage collection, which takes at least a fifth of the
// compiler's time, below a memory limit. The limit lets two compilers fit on a machine with 8 GiB.
func NoGCEnv() []string { return []string{"GOGC=off", "GOMEMLIMIT=2GiB"} }

// Env returns the environment for the go command, with cgo enabled or disabled.
func Env(cgo bool) []string { return append(EnvWithGC(cgo), NoGCEnv()...) }

// EnvWithGC is like Env but leaves garbage collection on. It is for programs that may run the go command themselves.
func EnvWithGC(cgo bool) []string {
	flags := os.Getenv("GOFLAGS")
	if !strings.Contains(flags, "-gcflags") {
		flags = strings.TrimSpace(flags + " " + NoDWARFFlag)
	}
	if !strings.Contains(flags, TrimPathFlag) {
		flags += " " + TrimPathFlag
	}

	value := "CGO_ENABLED=0"
	if cgo {
		value = "CGO_ENABLED=1"
	}
	return append(os.Environ(), value, "GOFLAGS="+flags)
}
