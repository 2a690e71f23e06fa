//go:build linux

package lab

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// kubernetesVersion is the version that the components report. A test checks that it matches binaries/go.mod.
const kubernetesVersion = "v1.37.3"

// buildGroup is a set of binaries that one `go build` produces.
type buildGroup struct {
	packages []string // see programName for the binaries' names
	cgo      bool
	tags     string
	ldflags  string
}

// buildGroups describes how the binaries are built. Any change alters the cache key.
func buildGroups() []buildGroup {
	kube := kubernetesFlags(kubernetesVersion)
	const cni = "github.com/containernetworking/plugins/plugins/"
	const containerd = "github.com/containerd/containerd/v2/cmd/"
	return []buildGroup{
		controlPlane(kubernetesVersion),
		{packages: []string{"go.etcd.io/etcd/server/v3"}},
		{packages: []string{"sigs.k8s.io/kwok/cmd/kwok"}},
		{packages: []string{"k8s.io/kubernetes/cmd/kubectl"}, ldflags: kube},
		kubernetesNode(kubernetesVersion),
		{packages: []string{containerd + "containerd", containerd + "containerd-shim-runc-v2", containerd + "ctr"},
			tags: "no_btrfs,no_devmapper,no_zfs,no_aufs"},
		// Without the tag seccomp, which would need libseccomp's headers.
		{packages: []string{"github.com/opencontainers/runc"}, cgo: true},
		{packages: []string{cni + "main/bridge", cni + "main/loopback", cni + "main/ptp", cni + "ipam/host-local", cni + "meta/portmap"}},
		{packages: []string{"./coredns"}},
	}
}

// kubernetesFlags returns the linker flags that set the version of Kubernetes binaries.
func kubernetesFlags(version string) string {
	major, minor, _ := strings.Cut(strings.TrimPrefix(version, "v"), ".")
	minor, _, _ = strings.Cut(minor, ".")
	const set = "-X k8s.io/component-base/version."
	return "-s -w " + set + "gitVersion=" + version + " " + set + "gitMajor=" + major + " " + set + "gitMinor=" + minor
}

func controlPlane(version string) buildGroup {
	return buildGroup{packages: []string{
		"k8s.io/kubernetes/cmd/kube-apiserver", "k8s.io/kubernetes/cmd/kube-controller-manager", "k8s.io/kubernetes/cmd/kube-scheduler",
	}, ldflags: kubernetesFlags(version)}
}

func kubernetesNode(version string) buildGroup {
	return buildGroup{packages: []string{"k8s.io/kubernetes/cmd/kubelet", "k8s.io/kubernetes/cmd/kube-proxy"},
		ldflags: kubernetesFlags(version)}
}

func programName(pkg string) string {
	switch pkg {
	case "go.etcd.io/etcd/server/v3":
		return Etcd
	case karpenterPackage:
		return Karpenter
	}
	return filepath.Base(pkg)
}

// fileName returns the name that the go command gives a binary, which skips a major version suffix.
func fileName(pkg string) string {
	if base := filepath.Base(pkg); !majorVersion.MatchString(base) {
		return base
	}
	return filepath.Base(filepath.Dir(pkg))
}

var majorVersion = regexp.MustCompile(`^v[0-9]+$`)

// mergeGroups merges groups with compatible flags, so that one binary is linked while another is compiled. Version
// flags have no effect on binaries that lack those variables.
func mergeGroups(groups []buildGroup) (joined []buildGroup) {
	for _, g := range groups {
		i := slices.IndexFunc(joined, func(j buildGroup) bool {
			return j.cgo == g.cgo && j.tags == g.tags && (j.ldflags == g.ldflags || j.ldflags == "" || g.ldflags == "")
		})
		if i < 0 {
			joined = append(joined, g)
			continue
		}
		joined[i].packages = slices.Concat(joined[i].packages, g.packages)
		joined[i].ldflags = cmp.Or(joined[i].ldflags, g.ldflags)
	}

	return joined
}

func (g buildGroup) names() []string {
	var names []string
	for _, p := range g.packages {
		names = append(names, programName(p))
	}
	return names
}
