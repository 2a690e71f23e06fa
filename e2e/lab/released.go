//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

// Release is a released version of Spillway.
type Release struct {
	// Commit is its source.
	Commit string
	// Version is the appVersion of that commit's chart, and so the tag of the image that it runs.
	Version string
}

// FirstRelease is the oldest version from which an upgrade is supported.
func FirstRelease() Release { return Release{Commit: "4473527", Version: "0.2.0"} }

// SecondRelease is the last build of 0.2.
func SecondRelease() Release { return Release{Commit: "3e218c5", Version: "0.2.0"} }

// ThirdRelease is the first version with volume transfers and the rotation of credentials.
func ThirdRelease() Release { return Release{Commit: "02d9e538", Version: "0.3.0"} }

// PreviousRelease is the latest release before the checkout.
func PreviousRelease() Release { return Release{Commit: "7e56df48", Version: "0.4.0"} }

// UpgradePath returns the releases between r and the checkout, oldest first. An upgrade may skip no minor version.
func (r Release) UpgradePath() []Release {
	later := []Release{ThirdRelease(), PreviousRelease()}
	next := slices.Index(later, r) + 1 // 0 for the builds of 0.2

	return later[next:]
}

// ErrNoHistory means that the checkout does not have the commit of a release.
var ErrNoHistory = errors.New("this checkout does not have the commit: clone it with its history, or run git fetch --unshallow")

// Build returns a directory with the release's spillway and spillwayd. They use that release's dependencies, so the
// first call can take minutes. All checkouts share the result.
func (r Release) Build(ctx context.Context) (folder string, err error) {
	root, err := gobuild.CheckoutRoot()
	if err != nil {
		return "", err
	}

	cache, err := cacheBase()
	if err != nil {
		return "", err
	}

	folder = filepath.Join(cache, "spillway-"+r.Commit+"-as-"+r.Version)
	if _, err := os.Stat(folder); err == nil {
		return folder, nil
	}
	if exec.CommandContext(ctx, "git", "-C", root, "cat-file", "-e", r.Commit+"^{commit}").Run() != nil {
		return "", fmt.Errorf("build release %s: %w", r.Commit, errors.Join(ErrNoHistory, ctx.Err()))
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return "", fmt.Errorf("create cache directory: %w", err)
	}

	work, err := os.MkdirTemp(cache, ".build-") // renamed when complete, so that other processes never see a partial build
	if err != nil {
		return "", fmt.Errorf("create directory for release %s: %w", r.Commit, err)
	}
	defer os.RemoveAll(work)

	archive := filepath.Join(work, "source.tar")
	built := filepath.Join(work, "built")
	for _, step := range [][]string{
		{"git", "-C", root, "archive", "-o", archive, r.Commit},
		{"tar", "-xf", archive},
		{"go", "build", "-buildvcs=false", gobuild.StripFlag + " " + VersionFlag(r.Version), "-o", built + "/",
			"./cmd/spillway", "./cmd/" + Spillwayd},
	} {
		cmd := exec.CommandContext(ctx, step[0], step[1:]...)
		cmd.Dir = work
		cmd.Env = gobuild.Env(false)
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("build release %s: %s: %w\n%s", r.Commit, step[0], err, out)
		}
	}

	if err := os.Rename(built, folder); err != nil && !errors.Is(err, os.ErrExist) { // another process may have been quicker
		return "", fmt.Errorf("cache release %s: %w", r.Commit, err)
	}
	return folder, nil
}
