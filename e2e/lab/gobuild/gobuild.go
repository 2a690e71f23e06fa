// Package gobuild has the go command build everything of this project for use here in one way: Go compiles a package again for each other
// set of flags. It knows nothing of what is built.
//
//	cmd.Env = gobuild.Env(false)
package gobuild

import (
	"os"
	"strings"
)

// Quick leaves out what only debuggers read. The compiler takes a fifth less time without it.
const Quick = "-gcflags=all=-dwarf=false"

// QuickLink has the linker leave that out too, and the table of symbols. Stack traces and profiles need neither.
const QuickLink = "-ldflags=-s"

// Spacious has compilers collect no garbage, which takes a fifth of their time or more. With the limit, two of them find room on a machine of 8 GiB.
func Spacious() []string { return []string{"GOGC=off", "GOMEMLIMIT=2GiB"} }

// Env is the environment of this process for the go command, with cgo or without.
func Env(cgo bool) []string { return append(Inherited(cgo), Spacious()...) }

// Inherited is that for programs that run the go command some time: they collect their own garbage.
func Inherited(cgo bool) []string {
	flags := os.Getenv("GOFLAGS")
	if !strings.Contains(flags, "-gcflags") {
		flags = strings.TrimSpace(flags + " " + Quick)
	}
	value := "CGO_ENABLED=0"
	if cgo {
		value = "CGO_ENABLED=1"
	}
	return append(os.Environ(), value, "GOFLAGS="+flags)
}
