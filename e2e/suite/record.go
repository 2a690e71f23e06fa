//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// recordPath is the committed file with the last pass of each part of the extended tier, relative to the checkout.
const recordPath = ".ci/extended.txt"

const recordHeader = "# The last passing commit of each part of the extended tier, and its duration. `make test-extended` writes this file.\n"

// pass is the last passing run of a part.
type pass struct {
	commit string
	took   time.Duration
}

// record holds passes by the name of their part.
type record map[string]pass

var recordLine = regexp.MustCompile(`^([0-9a-f]{7,40}) +(\S+) +(\S.*)$`)

// readRecord reads the record of a checkout. A missing file is an empty record.
func readRecord(root string) (record, error) {
	text, err := os.ReadFile(filepath.Join(root, recordPath))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	r := record{}
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}

		fields := recordLine.FindStringSubmatch(line)
		if fields == nil {
			return nil, fmt.Errorf("%s:%d: %q is not COMMIT DURATION PART: fix or delete the line", recordPath, i+1, line)
		}

		took, err := time.ParseDuration(fields[2])
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", recordPath, i+1, err)
		}
		r[fields[3]] = pass{commit: fields[1], took: took}
	}

	return r, nil
}

// write replaces the record of a checkout.
func (r record) write(root string) error {
	var b strings.Builder
	b.WriteString(recordHeader)
	for _, name := range slices.Sorted(maps.Keys(r)) {
		fmt.Fprintf(&b, "%s %8s  %s\n", r[name].commit, round(r[name].took), name)
	}
	return os.WriteFile(filepath.Join(root, recordPath), []byte(b.String()), 0o644)
}

// The age of a pass is the number of commits since it ran. These constants are the ages that are not such a count.
const (
	ageCurrent = 0           // HEAD differs from the commit only in the record
	ageNever   = math.MaxInt // there is no pass, or the checkout lacks its commit
)

// checkout is the root directory of a git checkout.
type checkout string

// exceptRecord is the pathspec of all files that can affect a test.
const exceptRecord = ":(top,exclude)" + recordPath

func (c checkout) git(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "git", append([]string{"-C", string(c)}, args...)...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(string(exit.Stderr)))
	}
	return strings.TrimSpace(string(out)), err
}

// head returns the commit that is checked out, and whether a file other than the record differs from it.
func (c checkout) head(ctx context.Context) (commit string, dirty bool, err error) {
	if commit, err = c.git(ctx, "rev-parse", "--short=12", "HEAD"); err != nil {
		return "", false, err
	}
	changes, err := c.git(ctx, "status", "--porcelain", "--", exceptRecord)
	return commit, changes != "", err
}

// age returns the age of a pass at commit.
func (c checkout) age(ctx context.Context, commit string) int {
	if commit == "" {
		return ageNever
	}

	changed, err := c.git(ctx, "diff", "--name-only", commit, "HEAD", "--", exceptRecord)
	if err != nil {
		return ageNever
	}
	if changed == "" {
		return ageCurrent
	}

	count, _ := c.git(ctx, "rev-list", "--count", commit+"..HEAD")
	n, _ := strconv.Atoi(count)
	return max(n, 1) // also if HEAD is older than the pass
}
