package kernelvm

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// modules lists the kernel modules that the guest needs. Their dependencies are added automatically.
var modules = []string{
	"wireguard", "veth", "vxlan", "nf_tables", "nft_ct", "nft_chain_nat", "nft_nat", "nft_masq", "nft_objref", "nft_hash", "nft_numgen",
	"nf_conntrack_netlink",
}

// kernel is an unpacked Debian kernel package.
type kernel struct {
	image   string
	modules string // the kernel's module directory
}

// fetchKernel returns the kernel from the lab's cache, and downloads it with apt if it is missing.
func fetchKernel(t *testing.T) kernel {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatalf("no cache directory: %v", err)
	}

	dir := filepath.Join(cache, "spillway-lab", "kernelvm")
	if k, ok := findKernel(dir); ok {
		return k
	}

	for _, program := range []string{"apt-get", "apt-cache", "dpkg-deb"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("no kernel in %s, and no %s to fetch one", dir, program)
		}
	}

	depends, err := exec.CommandContext(t.Context(), "apt-cache", "show", "--no-all-versions", "linux-image-cloud-amd64").Output()
	if err != nil {
		t.Skipf("apt knows no linux-image-cloud-amd64: %v", err)
	}

	name := regexp.MustCompile(`linux-image-\d[^ ,]*`).FindString(string(depends))
	if name == "" {
		t.Fatalf("linux-image-cloud-amd64 depends on no kernel:\n%s", depends)
	}

	download := t.TempDir()
	if err := os.Chmod(download, 0o777); err != nil { // apt downloads as an unprivileged user
		t.Fatal(err)
	}
	if out, err := runIn(t, download, "apt-get", "download", "-q", name); err != nil {
		t.Skipf("download %s: %v\n%s", name, err, out)
	}

	debs, _ := filepath.Glob(filepath.Join(download, "*.deb"))
	unpacked := dir + ".new"
	if err := firstError(os.RemoveAll(unpacked), os.MkdirAll(unpacked, 0o755)); err != nil {
		t.Fatal(err)
	}
	if out, err := runIn(t, download, "dpkg-deb", "-x", debs[0], unpacked); err != nil {
		t.Fatalf("unpack %s: %v\n%s", name, err, out)
	}
	if err := firstError(os.RemoveAll(dir), os.Rename(unpacked, dir)); err != nil {
		t.Fatal(err)
	}

	k, ok := findKernel(dir)
	if !ok {
		t.Fatalf("%s holds no kernel with modules", name)
	}
	return k
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

func runIn(t *testing.T, dir, name string, args ...string) ([]byte, error) {
	t.Helper()
	c := exec.CommandContext(t.Context(), name, args...)
	c.Dir = dir
	return c.CombinedOutput()
}

func findKernel(dir string) (kernel, bool) {
	images, _ := filepath.Glob(filepath.Join(dir, "boot", "vmlinuz-*"))
	for _, image := range images {
		version := strings.TrimPrefix(filepath.Base(image), "vmlinuz-")
		for _, lib := range []string{"lib", "usr/lib"} {
			if m := filepath.Join(dir, lib, "modules", version); exists(filepath.Join(m, "kernel")) {
				return kernel{image, m}, true
			}
		}
	}
	return kernel{}, false
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// moduleFiles returns the module files in dependency order.
func (k kernel) moduleFiles(t *testing.T) []string {
	t.Helper()
	files := map[string]string{} // by module name
	err := filepath.WalkDir(filepath.Join(k.modules, "kernel"), func(path string, _ fs.DirEntry, err error) error {
		if base, _, ok := strings.Cut(filepath.Base(path), ".ko"); ok {
			files[strings.ReplaceAll(base, "-", "_")] = path
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	var out []string
	var add func(name string)
	add = func(name string) {
		path, ok := files[strings.ReplaceAll(name, "-", "_")]
		if !ok || slices.Contains(out, path) {
			return // already added, built in, or not in this kernel version
		}
		for _, dep := range dependencies(t, path) {
			add(dep)
		}
		out = append(out, path)
	}

	for _, name := range modules {
		add(name)
	}
	return out
}

// dependencies reads a module's dependencies from its modinfo strings. The package has no modules.dep, which is
// generated at installation.
func dependencies(t *testing.T, path string) []string {
	t.Helper()
	data := moduleData(t, path)
	var out []string
	for _, key := range []string{"depends=", "softdep=pre: "} {
		for rest := data; ; {
			i := bytes.Index(rest, append([]byte{0}, key...))
			if i < 0 {
				break
			}
			rest = rest[i+1+len(key):]
			value, _, _ := bytes.Cut(rest, []byte{0})
			out = append(out, strings.FieldsFunc(string(value), func(r rune) bool { return r == ',' || r == ' ' })...)
		}
	}

	return out
}

// moduleData returns the decompressed contents of a module.
func moduleData(t *testing.T, path string) []byte {
	t.Helper()
	if !strings.HasSuffix(path, ".xz") {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}

	data, err := exec.CommandContext(t.Context(), "xz", "-dc", path).Output()
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip("no xz (Debian: xz-utils) to unpack kernel modules")
	}
	if err != nil {
		t.Fatalf("unpack kernel module %s: %v", path, err)
	}
	return data
}

// file is an entry of a cpio archive.
type file struct {
	name string
	mode int
	data []byte
}

// archive packs files as an initramfs: cpio in the "newc" format (Linux,
// Documentation/driver-api/early-userspace/buffer-format.rst).
func archive(files []file) []byte {
	var out bytes.Buffer
	pad := func() {
		for out.Len()%4 != 0 {
			out.WriteByte(0)
		}
	}

	for i, f := range append(slices.Clip(files), file{name: "TRAILER!!!"}) {
		fmt.Fprintf(&out, "070701%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x",
			i+1, f.mode, 0, 0, 1, 0, len(f.data), 0, 0, 0, 0, len(f.name)+1, 0)
		out.WriteString(f.name + "\x00")
		pad()
		out.Write(f.data)
		pad()
	}

	return out.Bytes()
}

const (
	modeDir  = 0o040755
	modeFile = 0o100755
)

// buildInitramfs returns an initramfs with the guest as init and the modules numbered in load order.
func buildInitramfs(t *testing.T, guest []byte, k kernel) []byte {
	t.Helper()
	files := []file{{"init", modeFile, guest}}
	for _, dir := range []string{"dev", "proc", "sys", "run", "modules"} {
		files = append(files, file{dir, modeDir, nil})
	}
	for i, path := range k.moduleFiles(t) {
		files = append(files, file{fmt.Sprintf("modules/%03d-%s", i, strings.TrimSuffix(filepath.Base(path), ".xz")),
			modeFile, moduleData(t, path)})
	}
	return archive(files)
}
