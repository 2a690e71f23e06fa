//go:build linux

package realnode

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
	"golang.org/x/sync/errgroup"
)

// Tools holds the dependencies that the lab supplies.
type Tools struct {
	// Binary builds or finds the named program (see Binaries) and returns its absolute host path. It is called
	// concurrently.
	Binary func(ctx context.Context, name string) (string, error)
	// Cache is the absolute path of an on-disk directory that outlives labs, ideally on the file system of Config.Dir.
	// It is created if missing.
	Cache string
	// ExtraBinaries lists additional programs to get from Binary, such as those that the clusters' networks need. See
	// Programs.
	ExtraBinaries []string
	// Storage also builds the CSI driver.
	Storage bool
	// HelpersBuilt means that BuildHelpers has run and nothing has changed since.
	HelpersBuilt bool
	// Progress, if not nil, receives progress messages without a trailing newline. It is called concurrently.
	Progress func(format string, args ...any)
}

// Binaries returns the names that Tools.Binary must support.
func Binaries() []string {
	return append(append(nodeBinaries(), cniPlugins()...), "coredns")
}

func nodeBinaries() []string {
	return []string{Containerd, "containerd-shim-runc-v2", "ctr", "runc", Kubelet, KubeProxy}
}

func cniPlugins() []string { return []string{"bridge", "host-local", "loopback", "portmap", "ptp"} }

// programs are the host paths of all programs a lab's nodes need.
type programs struct {
	external  map[string]string // by name, see Binaries
	helperDir string            // directory with nodeinit, noseccomp, app, pause and csi-driver
	dir       string            // directory with bin/ and cni/, for the nodes
}

func (p programs) nodeInit() string { return filepath.Join(p.helperDir, "nodeinit") }

// mounts maps directories in the node to directories on the host.
func (p programs) mounts() map[string]string {
	return map[string]string{
		nodespec.BinInNode: filepath.Join(p.dir, "bin"),
		nodespec.CNIInNode: filepath.Join(p.dir, "cni"),
	}
}

func (p programs) images() []Image {
	return []Image{
		{Name: PauseImage, Program: filepath.Join(p.helperDir, "pause")},
		{Name: AppImage, Program: filepath.Join(p.helperDir, "app"), Args: []string{"serve"}, Links: []string{"tar", "test"}},
		{Name: DNSImage, Program: p.external["coredns"]},
	}
}

// resolvePrograms finds or builds every program.
func (t Tools) resolvePrograms(ctx context.Context) (programs, error) {
	names := append(Binaries(), t.ExtraBinaries...)
	paths := make([]string, len(names))
	p := programs{external: map[string]string{}}
	g, gctx := errgroup.WithContext(ctx)
	for i, name := range names {
		g.Go(func() (err error) {
			paths[i], err = t.Binary(gctx, name)
			return err
		})
	}

	g.Go(func() (err error) {
		p.helperDir, err = t.buildHelpers(gctx)
		return err
	})
	if err := g.Wait(); err != nil {
		return p, err
	}

	for i, name := range names {
		p.external[name] = paths[i]
	}

	var err error
	p.dir, err = t.assembleProgramDir(ctx, p)
	return p, err
}

// fastRuntime replaces runc if the host has it. runc starts the Go runtime three times per container, which is a third
// of the load on a busy node.
const fastRuntime = "crun"

// assembleProgramDir puts the nodes' programs in one directory, using hard links where possible. Each set of programs
// has its own directory.
func (t Tools) assembleProgramDir(ctx context.Context, p programs) (string, error) {
	runcWrapper := noseccompRunc
	if crun, err := exec.LookPath(fastRuntime); err == nil {
		p.external["runc"] = crun
		runcWrapper = crunWrapper
	}

	key, err := fingerprint(p.external, append(Binaries(), t.ExtraBinaries...)...)
	if err != nil {
		return "", err
	}

	noseccompDigest, err := digest(filepath.Join(p.helperDir, "noseccomp"))
	if err != nil {
		return "", fmt.Errorf("collect programs: %w", err)
	}

	helperHash := sha256.Sum256([]byte(noseccompDigest + runcWrapper + fmt.Sprint(nodeScripts())))
	dir := filepath.Join(t.Cache, "programs-"+key+hex.EncodeToString(helperHash[:4]))
	unlock, err := lockFile(dir + ".lock")
	if err != nil {
		return "", err
	}
	defer unlock()

	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}

	work := dir + ".new"
	defer os.RemoveAll(work)

	files := map[string]string{}
	for _, name := range append(nodeBinaries(), t.ExtraBinaries...) {
		files[filepath.Join("bin", name)] = p.external[name]
	}

	for _, name := range cniPlugins() {
		files[filepath.Join("cni", name)] = p.external[name]
	}

	if version, err := exec.CommandContext(ctx, p.external["runc"], "--version").Output(); err != nil {
		return "", fmt.Errorf("get runc version: %w", err)
	} else if !bytes.Contains(version, []byte("libseccomp")) {
		files["bin/runc.real"] = p.external["runc"]
		files["bin/noseccomp"] = filepath.Join(p.helperDir, "noseccomp")
		delete(files, "bin/runc")
	}

	for name, from := range files {
		to := filepath.Join(work, name)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return "", fmt.Errorf("collect programs: %w", err)
		}
		if err := linkFile(from, to, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return "", fmt.Errorf("collect programs: %w", err)
		}
	}

	scripts := nodeScripts()
	if files["bin/runc"] == "" {
		scripts["bin/runc"] = runcWrapper
	}
	if err := writeScripts(work, scripts); err != nil {
		return "", fmt.Errorf("collect programs: %w", err)
	}
	if err := os.Rename(work, dir); err != nil {
		return "", fmt.Errorf("collect programs: %w", err)
	}

	return dir, nil
}

// nodeScripts returns the scripts that every node has, by path.
func nodeScripts() map[string]string {
	return map[string]string{
		"cni/" + newestBlock:   newestBlockScript,
		"cni/" + blockPlugin:   blockPluginScript,
		"bin/iptables":         xtablesScript,
		"bin/iptables-save":    xtablesScript,
		"bin/iptables-restore": xtablesScript,
	}
}

func writeScripts(dir string, scripts map[string]string) error {
	for name, text := range scripts {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			return err
		}
	}
	return nil
}

// noseccompRunc wraps a runc that was built without seccomp. Only "create", a small share of all calls, needs to go
// through noseccomp.
const noseccompRunc = `#!/bin/sh
bin=${0%/*}
case " $* " in *" create "*) exec "$bin/noseccomp" "$@" ;; esac
exec "$bin/runc.real" "$@"
`

// crunWrapper lets crun stand in for runc. The crun of Debian 12 rejects an unknown ociVersion, although it supports
// the configuration. It also needs an explicit rule for /dev/net/tun, which runc allows in every container.
const crunWrapper = `#!/bin/sh
case " $* " in *" create "*)
	before=
	for word; do
		[ "$before" != --bundle ] || sed -i -e 's/"ociVersion": *"[^"]*"/"ociVersion":"1.0.2"/' \
			-e 's/{"allow":false,"access":"rwm"}/&,{"allow":true,"type":"c","major":10,"minor":200,"access":"rwm"}/' "$word/config.json"
		before=$word
	done ;;
esac
exec "${0%/*}/runc.real" "$@"
`

// fingerprint hashes the paths, sizes and modification times of files that are too large to hash by content.
func fingerprint(paths map[string]string, names ...string) (string, error) {
	sum := sha256.New()
	for _, name := range names {
		info, err := os.Stat(paths[name])
		if err != nil {
			return "", fmt.Errorf("stat program %s: %w", name, err)
		}
		fmt.Fprintln(sum, name, paths[name], info.Size(), info.ModTime().UnixNano())
	}
	return hex.EncodeToString(sum.Sum(nil)[:8]), nil
}

// helperImportPrefix is the import path prefix of this package's helper programs.
const helperImportPrefix = "github.com/spillway-dev/spillway/e2e/lab/realnode/"

// BuildHelpers builds this package's helper programs ahead of time.
func (t Tools) BuildHelpers(ctx context.Context) error {
	_, err := t.buildHelpers(ctx)
	return err
}

// buildHelpers builds this package's helper programs, relying on the go command to skip those that are up to date. Each
// checkout has its own output directory.
func (t Tools) buildHelpers(ctx context.Context) (string, error) {
	source, err := gobuild.CheckoutRoot()
	if err != nil {
		return "", err
	}

	dir := t.helperDir(source)
	packages := []string{"nodeinit", "noseccomp", "images/app", "images/pause"}
	if t.Storage {
		packages = append(packages, CSIDriver)
	}

	// BuildHelpers may have used a different cache
	if _, err := os.Stat(filepath.Join(dir, filepath.Base(packages[len(packages)-1]))); t.HelpersBuilt && err == nil {
		return dir, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("create directory for programs: %w", err)
	}

	unlock, err := lockFile(dir + ".lock")
	if err != nil {
		return "", err
	}
	defer unlock()

	cmd := exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", dir+"/")
	for _, pkg := range packages {
		cmd.Args = append(cmd.Args, helperImportPrefix+pkg)
	}

	cmd.Dir = source
	cmd.Env = gobuild.Env(false)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the programs of real nodes in %s (they are built from a checkout of Spillway): %w\n%s", source, err, out)
	}
	return dir, nil
}

func (t Tools) helperDir(source string) string {
	return filepath.Join(t.Cache, fmt.Sprintf("own-%08x", hash(source)))
}

// lockFile blocks until it holds an exclusive lock on the file, which it creates if missing.
func lockFile(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	return lockOpen(f)
}

// lockOpen takes an exclusive lock on f. f is closed by unlock, or on error.
func lockOpen(f *os.File) (unlock func(), err error) {
	for {
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
		if !errors.Is(err, syscall.EINTR) {
			break
		}
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
	}

	return func() { f.Close() }, nil
}

// digest is the hash of a file's content.
func digest(file string) (string, error) {
	f, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return "", err
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}
