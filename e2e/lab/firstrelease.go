//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

// firstRelease is the commit of the first version that people had.
const firstRelease = "4473527"

// FirstReleaseVersion is the appVersion of that commit's chart, and so the tag of the image that it runs.
const FirstReleaseVersion = "0.2.0"

// ErrNoHistory says that the checkout does not have the first version.
var ErrNoHistory = errors.New("this checkout does not have commit " + firstRelease + ", the first version: clone it with its history, or run git fetch --unshallow")

// BuildFirstRelease returns a folder with spillway and spillwayd of the first version.
// They have the libraries of their time, so the first call takes minutes. All checkouts share the result.
func BuildFirstRelease(ctx context.Context) (folder string, err error) {
	root, err := checkout()
	if err != nil {
		return "", err
	}
	cache, err := cacheBase()
	if err != nil {
		return "", err
	}
	folder = filepath.Join(cache, "spillway-"+firstRelease+"-as-"+FirstReleaseVersion)
	if _, err := os.Stat(folder); err == nil {
		return folder, nil
	}
	if exec.CommandContext(ctx, "git", "-C", root, "cat-file", "-e", firstRelease+"^{commit}").Run() != nil {
		return "", errors.Join(ErrNoHistory, ctx.Err())
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return "", fmt.Errorf("make the cache folder: %w", err)
	}
	work, err := os.MkdirTemp(cache, ".build-") // nobody ever sees half of the programs
	if err != nil {
		return "", fmt.Errorf("make a folder for the first version: %w", err)
	}
	defer os.RemoveAll(work)
	archive, built := filepath.Join(work, "source.tar"), filepath.Join(work, "built")
	for _, step := range [][]string{
		{"git", "-C", root, "archive", "-o", archive, firstRelease},
		{"tar", "-xf", archive},
		{"go", "build", "-buildvcs=false", gobuild.QuickLink + " " + VersionFlag(FirstReleaseVersion), "-o", built + "/", "./cmd/spillway", "./cmd/" + Spillwayd},
	} {
		cmd := exec.CommandContext(ctx, step[0], step[1:]...)
		cmd.Dir, cmd.Env = work, gobuild.Env(false)
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("build the first version of Spillway: %s: %w\n%s", step[0], err, out)
		}
	}
	if err := os.Rename(built, folder); err != nil && !errors.Is(err, os.ErrExist) { // another process may have been quicker
		return "", fmt.Errorf("keep the first version of Spillway: %w", err)
	}
	return folder, nil
}
