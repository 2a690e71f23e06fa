// Package binary builds Spillway's release binaries reproducibly.
//
//	src, err := binary.ReadSource(ctx, ".")
//	path, err := binary.Compilation{Dir: ".", Package: "./cmd/spillway", OS: "linux", Arch: "amd64", Out: dir, Version: "0.2.0", Commit: src.Revision}.Run(ctx)
package binary

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// Source identifies the revision that is being built.
type Source struct {
	Revision string    // git commit, with the suffix "-dirty" if tracked files are modified; empty outside a checkout
	Created  time.Time // commit time, used as the timestamp of all artifacts
}

// ReadSource reads the revision of the git checkout in dir. SOURCE_DATE_EPOCH
// (https://reproducible-builds.org/specs/source-date-epoch) overrides the commit time.
func ReadSource(ctx context.Context, dir string) (Source, error) {
	s := Source{Created: time.Unix(0, 0).UTC()}
	if out, err := git(ctx, dir, "log", "-1", "--format=%H %ct"); err == nil {
		revision, seconds, _ := strings.Cut(out, " ")
		if s.Created, err = parseUnixTime(seconds); err != nil {
			return Source{}, fmt.Errorf("read timestamp of commit %s: %w", revision, err)
		}

		changed, err := git(ctx, dir, "status", "--porcelain", "--untracked-files=no")
		if err != nil {
			return Source{}, fmt.Errorf("compare the files with commit %s: %w", revision, err)
		}

		s.Revision = revision
		if changed != "" {
			s.Revision += "-dirty"
		}
	}

	if seconds := os.Getenv("SOURCE_DATE_EPOCH"); seconds != "" {
		created, err := parseUnixTime(seconds)
		if err != nil {
			return Source{}, fmt.Errorf("read SOURCE_DATE_EPOCH: %w", err)
		}
		s.Created = created
	}
	return s, nil
}

func parseUnixTime(s string) (time.Time, error) {
	seconds, err := strconv.ParseInt(s, 10, 64)
	return time.Unix(seconds, 0).UTC(), err
}

func git(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), err
}
