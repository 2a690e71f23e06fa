package binary

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// versionPackage holds the variables that the linker sets.
const versionPackage = "github.com/spillway-dev/spillway/internal/version"

// Compilation describes one invocation of go build.
type Compilation struct {
	Dir      string // module root
	Package  string // such as ./cmd/spillwayd
	OS, Arch string
	Out      string // output directory
	Version  string
	Commit   string
}

// Run builds the binary and returns its path. The build is reproducible: the result does not depend on the directory,
// the time or the VCS state.
func (c Compilation) Run(ctx context.Context) (string, error) {
	program := filepath.Join(c.Out, filepath.Base(c.Package))
	if c.OS == "windows" {
		program += ".exe"
	}

	fmt.Fprintf(os.Stderr, "building %s for %s/%s; the first time takes minutes\n", filepath.Base(c.Package), c.OS, c.Arch)
	ldflags := fmt.Sprintf("-s -w -buildid= -X %[1]s.version=%[2]s -X %[1]s.commit=%[3]s", versionPackage, c.Version, c.Commit)
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-gcflags=all=-dwarf=false",
		"-ldflags", ldflags, "-o", program, c.Package)
	cmd.Dir = c.Dir

	// Override the user's Go environment, which would affect the result.
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+c.OS, "GOARCH="+c.Arch, "GOFLAGS=", "GOEXPERIMENT=", "GOFIPS140=off",
		"GOAMD64=v1", "GOARM64=v8.0", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s for %s/%s: %w\n%s", c.Package, c.OS, c.Arch, err, strings.TrimSpace(string(out)))
	}
	return program, nil
}
