//go:build linux

package lab

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

// ExternalDNS is the module and version of external-dns that the tests use.
const ExternalDNS = "sigs.k8s.io/external-dns@v0.21.0"

// BuildExternalDNS builds external-dns. The first build takes minutes, because it includes an SDK for each cloud.
func BuildExternalDNS(ctx context.Context) (program string, err error) {
	folder, err := programFolder("others")
	if err != nil {
		return "", err
	}

	const unoptimized = gobuild.NoDWARFFlag + " -N -l" // the binary runs for only a second
	cmd := exec.CommandContext(ctx, "go", "install", unoptimized, gobuild.StripFlag, ExternalDNS)
	cmd.Dir = folder
	cmd.Env = append(gobuild.Env(false), "GOBIN="+folder)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", ExternalDNS, err, out)
	}
	return filepath.Join(folder, "external-dns"), nil
}
