// Package release downloads a lab's binaries from their projects' releases and verifies them against the published
// checksums.
//
// It knows which release file contains which binary, parses checksum files, and retries downloads. The caller decides
// which binaries a lab needs and where to store them.
//
//	files, err := release.Files(goMod, runtime.GOARCH)
//	source, err := release.NewSource("", os.Stderr)
//	for _, f := range files { err = source.Fetch(ctx, f, dir) }   // dir/kubelet, dir/etcd, …
//
// [Pack] does the reverse: it creates release files from binaries, for a mirror.
package release

import (
	"fmt"
	"path"
	"regexp"
	"strings"
)

// File is one file that a project publishes with a release.
type File struct {
	Host string // official base URL, without a trailing slash
	Path string // relative to Host or to a mirror
	Sums string // path of the checksum file
	// Programs maps the name of each binary to its path in the archive. The path is empty if the file is the binary
	// itself.
	Programs map[string]string
}

func (f File) name() string { return path.Base(f.Path) }

func (f File) isArchive() bool {
	for _, member := range f.Programs {
		return member != ""
	}
	return false
}

const (
	kubernetesHost = "https://dl.k8s.io"
	githubHost     = "https://github.com"
)

// project describes the release files that are published for each version of a Go module.
type project struct {
	module string
	files  func(tag, arch string) []File // tag is the version, such as v1.2.3
}

// projects returns the projects that publish binaries with checksums. kwok publishes no checksums, and metrics-server
// only images. The file names follow the projects' release scripts.
func projects() []project {
	return []project{
		{"k8s.io/kubernetes", Kubernetes},
		{"go.etcd.io/etcd/server/v3", func(tag, arch string) []File {
			dir := "etcd-" + tag + "-linux-" + arch
			return []File{githubFile("etcd-io/etcd", tag, dir+".tar.gz", "SHA256SUMS", map[string]string{"etcd": dir + "/etcd"})}
		}},
		{"github.com/containerd/containerd/v2", func(tag, arch string) []File {
			// the dynamic build needs a glibc as new as that of its build host
			archive := "containerd-static-" + tag[1:] + "-linux-" + arch + ".tar.gz"
			return []File{githubFile("containerd/containerd", tag, archive, archive+".sha256sum",
				inDir("bin", "containerd", "containerd-shim-runc-v2", "ctr"))}
		}},
		{"github.com/opencontainers/runc", func(tag, arch string) []File {
			return []File{githubFile("opencontainers/runc", tag, "runc."+arch, "runc.sha256sum", map[string]string{"runc": ""})}
		}},
		{"github.com/containernetworking/plugins", func(tag, arch string) []File {
			archive := "cni-plugins-linux-" + arch + "-" + tag + ".tgz"
			return []File{githubFile("containernetworking/plugins", tag, archive, archive+".sha256",
				inDir("", "bridge", "host-local", "loopback", "portmap", "ptp"))}
		}},
		{"github.com/coredns/coredns", func(tag, arch string) []File {
			archive := "coredns_" + tag[1:] + "_linux_" + arch + ".tgz"
			return []File{githubFile("coredns/coredns", tag, archive, archive+".sha256", inDir("", "coredns"))}
		}},
	}
}

// Kubernetes lists the files of a Kubernetes release, such as v1.34.4.
func Kubernetes(tag, arch string) []File {
	var files []File
	for _, program := range []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl", "kubelet", "kube-proxy"} {
		urlPath := "/" + tag + "/bin/linux/" + arch + "/" + program
		files = append(files, File{Host: kubernetesHost, Path: urlPath, Sums: urlPath + ".sha256",
			Programs: map[string]string{program: ""}})
	}
	return files
}

func githubFile(repository, tag, name, sums string, programs map[string]string) File {
	dir := "/" + repository + "/releases/download/" + tag + "/"
	return File{Host: githubHost, Path: dir + name, Sums: dir + sums, Programs: programs}
}

// inDir returns the File.Programs of an archive that has all its binaries in dir.
func inDir(dir string, programs ...string) map[string]string {
	members := map[string]string{}
	for _, p := range programs {
		members[p] = path.Join(dir, p)
	}
	return members
}

// Files lists the release files for Linux on arch (a GOARCH value), at the versions that goMod requires.
func Files(goMod []byte, arch string) ([]File, error) {
	var files []File
	for _, p := range projects() {
		required := regexp.MustCompile(`(?m)^\s*(?:require\s+)?` + regexp.QuoteMeta(p.module) + `\s+(v[0-9]\S*)`).FindSubmatch(goMod)
		if required == nil {
			return nil, fmt.Errorf("go.mod does not require %s, so its release is unknown", p.module)
		}
		tag, _, _ := strings.Cut(string(required[1]), "+") // +incompatible is not part of the tag
		files = append(files, p.files(tag, arch)...)
	}
	return files, nil
}
