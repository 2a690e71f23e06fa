//go:build linux

package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// extendedFixture is a git repository with three scenarios that each run alone for 12 minutes. c is in presubmit.
type extendedFixture struct {
	*testing.T
	checkout checkout
	failing  string // the name of the part that fails
}

func newExtendedFixture(t *testing.T) *extendedFixture {
	f := &extendedFixture{T: t, checkout: checkout(t.TempDir())}
	f.git("init")
	f.write(recordPath, "")
	f.commit()
	return f
}

func (f *extendedFixture) git(args ...string) {
	f.Helper()
	identity := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"}
	if _, err := f.checkout.git(f.Context(), append(identity, args...)...); err != nil {
		f.Fatal(err)
	}
}

func (f *extendedFixture) write(name, text string) {
	f.Helper()
	path := filepath.Join(string(f.checkout), name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		f.Fatal(err)
	}
}

func (f *extendedFixture) commit() {
	f.Helper()
	f.git("add", ".")
	f.git("commit", "-m", "change")
}

// run runs the command on a fake clock, and returns the parts that it started.
func (f *extendedFixture) run(args ...string) (started []string, output string, err error) {
	f.Helper()
	var packages []testPackage
	for i, tier := range []string{tierExtended, tierExtended, tierPresubmit} {
		packages = append(packages, testPackage{path: "abc"[i : i+1], requirements: requirements{tier: tier, cores: 2, takes: 12 * time.Minute}})
	}

	var out strings.Builder
	synctest.Test(f.T, func(t *testing.T) {
		var e *extendedRun
		if e, err = parseExtendedFlags(args, &out); err != nil {
			return
		}

		e.checkout = f.checkout
		e.capacity = ciMachine()
		err = e.run(t.Context(), packages, func(_ context.Context, batch []extendedPart, onPass func(string, time.Duration)) (err error) {
			for _, p := range batch {
				<-time.After(p.takes)
				started = append(started, p.name())
				if p.name() == f.failing {
					err = errors.New("failed")
					continue
				}
				onPass(p.name(), p.takes)
			}

			return err
		})
	})
	return started, out.String(), err
}

func (f *extendedFixture) expectPiece(args []string, want ...string) {
	f.Helper()
	got, _, err := f.run(args...)
	if diff := cmp.Diff(want, got); diff != "" || (err != nil) != (f.failing != "") {
		f.Fatalf("error %v; parts (-want +got):\n%s", err, diff)
	}
}

func TestExtended_ResumesUntilCurrent(t *testing.T) {
	f := newExtendedFixture(t)
	f.expectPiece(nil, "short a", "short b")
	f.expectPiece(nil, "make test-race", "make test-versions VERSIONS=1.31")
	f.commit() // commits only the record
	f.expectPiece(nil, "make test-versions VERSIONS=1.31,1.37", "make test-versions VERSIONS=1.37,1.31")
	f.expectPiece(nil, "make unprivileged-demo", "make unprivileged-images")
	f.expectPiece([]string{"-piece", "1m"}, "long a")
	if _, out, err := f.run("-check"); err == nil || !strings.Contains(out, "2 of 11 parts") {
		t.Errorf("-check with two parts left: %v\n%s", err, out)
	}
	f.expectPiece([]string{"-piece", "5h"}, "long b", "long c")
	f.expectPiece(nil)
	f.commit()
	f.expectPiece([]string{"-check"})

	f.write("code.go", "changed")
	if _, out, err := f.run("-check"); err == nil {
		t.Errorf("-check passes with uncommitted changes:\n%s", out)
	}
	f.commit()
	if _, out, err := f.run("-check"); err == nil {
		t.Errorf("-check passes after a change:\n%s", out)
	}
	if started, out, err := f.run("-status"); err != nil || len(started) > 0 || !strings.Contains(out, "3 commits ago") {
		t.Errorf("-status started %v, returned %v, and printed:\n%s", started, err, out)
	}
}

func TestExtended_StalestFirst(t *testing.T) {
	f := newExtendedFixture(t)
	for _, part := range []string{"long c", "short b", "long a"} {
		f.expectPiece([]string{"-parts", part}, part)
		f.write("code.go", part)
		f.commit()
	}
	f.expectPiece([]string{"-parts", "short|long", "-piece", "5h"}, "short a", "long b", "long c", "short b", "long a")
}

func TestExtended_RecordsOnlyPassesOfACommit(t *testing.T) {
	f := newExtendedFixture(t)
	f.write(recordPath, "\ufeff# comment\r\n0123456789ab 1m short removed\r\n0123456789ab 2m short a\r\n")
	f.write("code.go", "uncommitted")
	f.expectPiece([]string{"-parts", "long c"}, "long c")
	f.commit()
	f.failing = "short a"
	f.expectPiece([]string{"-parts", "short"}, "short a", "short b")

	head, _, err := f.checkout.head(t.Context())
	got, readErr := readRecord(string(f.checkout))
	want := record{"short a": {"0123456789ab", 2 * time.Minute}, "short b": {head, 12 * time.Minute}}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(pass{})); diff != "" || err != nil || readErr != nil {
		t.Errorf("errors %v, %v; record (-want +got):\n%s", err, readErr, diff)
	}
}

func TestExtended_InvalidInput(t *testing.T) {
	f := newExtendedFixture(t)
	for want, args := range map[string][]string{"no part matches": {"-parts", "x y"}, "-parts:": {"-parts", "("}, "unexpected": {"./e2e"}} {
		if _, _, err := f.run(args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want an error containing %q", args, err, want)
		}
	}
	f.write(recordPath, "\n<<<<<<< HEAD\n")
	if _, _, err := f.run("-status"); err == nil || !strings.Contains(err.Error(), recordPath+":2") {
		t.Errorf("a merge conflict in the record: got %v", err)
	}
}
