//go:build linux

package realnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

// DatabaseImage is AppImage with the host's PostgreSQL, pgbench, psql, rsync and sh. It runs the server by default, as
// any user that /etc/passwd has but root, such as 65532. Nodes have it after LoadDatabaseImage.
const DatabaseImage = "spillway.dev/lab/database:v1"

// DatabasePreflight is Preflight for the additional requirements of DatabaseImage.
func DatabasePreflight() []string {
	var missing []string
	if postgresVersion() == "" {
		missing = append(missing, "the database image needs Debian's PostgreSQL: make prerequisites")
	}
	if _, err := exec.LookPath("rsync"); err != nil {
		missing = append(missing, "the database image needs the program rsync: make prerequisites")
	}
	return missing
}

// postgresVersion returns a major version of the server that Debian's packages have installed, or "".
func postgresVersion() string {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/pg_checksums") // the pattern is valid
	if len(found) == 0 {
		return ""
	}
	return filepath.Base(filepath.Dir(filepath.Dir(slices.Max(found))))
}

// LoadDatabaseImage imports DatabaseImage into all nodes.
func (ns *Nodes) LoadDatabaseImage(ctx context.Context) error {
	im, err := databaseImage(ctx, filepath.Join(filepath.Dir(ns.state.NodeInit), "app"))
	if err != nil {
		return err
	}

	archive := filepath.Join(ns.state.Config.Dir, fmt.Sprintf("database-%d.tar", os.Getpid()))
	defer os.Remove(archive)

	if err := im.packTo(archive); err != nil {
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	for _, c := range ns.state.Plan.Clusters {
		for _, n := range c.Nodes {
			g.Go(func() error { return ns.Import(ctx, n.Name, archive) })
		}
	}
	return g.Wait()
}

func databaseImage(ctx context.Context, app string) (Image, error) {
	if missing := DatabasePreflight(); len(missing) > 0 {
		return Image{}, errors.New(strings.Join(missing, "\n"))
	}

	rsync, err := exec.LookPath("rsync")
	if err != nil {
		return Image{}, err
	}

	version := postgresVersion()
	root := filepath.Join("/usr/lib/postgresql", version)
	programs := []string{rsync, "/bin/sh", "/usr/bin/locale"} // initdb runs the last two
	for _, name := range []string{
		"bin/postgres", "bin/initdb", "bin/pg_checksums", "bin/pgbench", "bin/psql", "lib/plpgsql.so", "lib/dict_snowball.so",
	} {
		programs = append(programs, filepath.Join(root, name))
	}

	libraries, err := sharedLibraries(ctx, programs)
	if err != nil {
		return Image{}, err
	}

	data := []string{filepath.Join("/usr/share/postgresql", version), "/usr/share/zoneinfo/UTC"}
	return Image{
		Name: DatabaseImage, Program: app, Args: []string{"postgres"}, Files: slices.Concat(programs, libraries, data),
		Path: []string{filepath.Join(root, "bin"), filepath.Dir(rsync), "/usr/bin", "/bin"},
	}, nil
}

// sharedLibraries returns the libraries that programs load at startup, and their loader.
func sharedLibraries(ctx context.Context, programs []string) ([]string, error) {
	out, err := exec.CommandContext(ctx, "ldd", programs...).Output()
	if err != nil {
		return nil, fmt.Errorf("list the libraries of %v: %w", programs, err)
	}
	// ldd's headings are paths too, with a colon.
	return slices.DeleteFunc(strings.Fields(string(out)), func(word string) bool {
		return !strings.HasPrefix(word, "/") || strings.HasSuffix(word, ":")
	}), nil
}
