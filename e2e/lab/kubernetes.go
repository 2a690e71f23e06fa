//go:build linux

package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/lab/release"
)

// kubernetesEnv names a directory of prebuilt Kubernetes binaries with one subdirectory per version, such as
// 1.34/kube-apiserver. Missing binaries are built.
const kubernetesEnv = "SPILLWAY_LAB_KUBERNETES"

// versionsEnv sets the version of clusters that do not specify one: a single version for all, or a list such as
// 1.34,1.37 that is assigned round-robin.
const versionsEnv = "SPILLWAY_LAB_VERSIONS"

// versionFor returns the version of the lab's cluster with index i.
func versionFor(requested string, i int) (string, error) {
	if all := os.Getenv(versionsEnv); requested == "" && all != "" {
		versions := strings.Split(all, ",")
		requested = versions[i%len(versions)]
	}
	return resolveVersion(requested)
}

// patchReleases pins each minor version to a release, so that labs are reproducible. It omits the default version,
// which is in binaries/go.mod.
var patchReleases = map[string]string{
	"1.31": "v1.31.0", "1.32": "v1.32.2", "1.33": "v1.33.13", "1.34": "v1.34.4", "1.35": "v1.35.12", "1.36": "v1.36.8",
}

var validRelease = regexp.MustCompile(`^v?(1\.[0-9]{1,3})(\.[0-9]{1,3})?$`)

// resolveVersion resolves 1.34, v1.34 or 1.34.4 to a release. It returns "" for the default version.
func resolveVersion(version string) (string, error) {
	parts := validRelease.FindStringSubmatch(version)
	switch {
	case version == "":
		return "", nil
	case parts == nil:
		return "", invalid("Kubernetes %q: specify a version such as 1.34 or 1.34.4", version)
	case strings.HasPrefix(kubernetesVersion+".", "v"+parts[1]+parts[2]+"."):
		return "", nil
	case parts[2] != "":
		return "v" + parts[1] + parts[2], nil
	case patchReleases[parts[1]] != "":
		return patchReleases[parts[1]], nil
	}

	minors := slices.Sorted(maps.Keys(patchReleases))
	return "", invalid("Kubernetes %q: specify a full version such as %s.0, or one of %s", version, parts[1], strings.Join(minors, ", "))
}

// versionedPrograms returns the binaries that depend on a cluster's version. All others are shared by every cluster.
func versionedPrograms() []string {
	return append([]string{APIServer, ControllerManager, Scheduler}, nodePrograms()...)
}

func nodePrograms() []string { return []string{realnode.Kubelet, realnode.KubeProxy} }

// program returns the name of a binary for this cluster, with a suffix for a non-default version: kubelet@v1.34.4.
func (c ClusterOptions) program(name string) string {
	if c.Kubernetes == "" || !slices.Contains(versionedPrograms(), name) {
		return name
	}
	return name + "@" + c.Kubernetes
}

// version returns the version that the cluster's components report.
func (c ClusterOptions) version() string { return cmp.Or(c.Kubernetes, kubernetesVersion) }

// otherVersions returns the versioned names of the programs that clusters need in a non-default version.
func (o Options) otherVersions(programs []string) []string {
	var names []string
	for _, c := range o.Clusters {
		for _, name := range programs {
			at := c.program(name)
			if at == name || slices.Contains(names, at) || (c.Real == 0 && slices.Contains(nodePrograms(), name)) {
				continue
			}
			names = append(names, at)
		}
	}

	return names
}

// versionedBinaries finds, downloads or builds binaries of non-default versions. Names have the format of
// ClusterOptions.program.
func versionedBinaries(ctx context.Context, progress io.Writer, names []string) (map[string]string, error) {
	paths := map[string]string{}
	byVersion := map[string][]string{}
	for _, name := range names {
		program, version, _ := strings.Cut(name, "@")
		if ready := prebuiltBinary(program, version); ready != "" {
			paths[name] = ready
			continue
		}
		byVersion[version] = append(byVersion[version], program)
	}

	for _, version := range slices.Sorted(maps.Keys(byVersion)) {
		found, err := binariesForVersion(ctx, progress, version, byVersion[version])
		if err != nil {
			return nil, fmt.Errorf("programs of Kubernetes %s: %w", version, err)
		}
		for program, path := range found {
			paths[program+"@"+version] = path
		}
	}

	return paths, nil
}

// prebuiltBinary returns the path of a binary under kubernetesEnv, or "" if it is not there.
func prebuiltBinary(program, version string) string {
	base := os.Getenv(kubernetesEnv)
	if base == "" {
		return ""
	}

	minor := version[1:strings.LastIndex(version, ".")]
	for _, folder := range []string{version[1:], minor} {
		path := filepath.Join(base, folder, program)
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			return path
		}
	}
	return ""
}

func binariesForVersion(ctx context.Context, progress io.Writer, version string, programs []string) (map[string]string, error) {
	if wantsDownload() {
		return downloadFiles(ctx, progress, release.Kubernetes(version, runtime.GOARCH), programs)
	}

	m, err := kubernetesModule(ctx, version)
	if err != nil {
		return nil, err
	}

	c, err := openCache(ctx, m, progress)
	if err != nil {
		return nil, err
	}
	return c.get(ctx, programs)
}

// kubernetesModule returns a module with the dependencies of that Kubernetes release. The release's own go.mod points
// at staging directories, which exist only in its repository.
func kubernetesModule(ctx context.Context, version string) (module, error) {
	work, err := os.MkdirTemp("", "spillway-lab-module-")
	if err != nil {
		return module{}, err
	}
	defer os.RemoveAll(work)

	out, err := goCommand(ctx, work, "mod", "download", "-json", "k8s.io/kubernetes@"+version)
	var source struct{ Dir, Error string }
	json.Unmarshal(out, &source)
	if source.Error != "" {
		err = errors.New(source.Error)
	}
	if err != nil {
		return module{}, fmt.Errorf("get its source: %w", err)
	}

	files := map[string][]byte{}
	for _, name := range []string{"go.mod", "go.sum"} {
		if files[name], err = os.ReadFile(filepath.Join(source.Dir, name)); err != nil {
			return module{}, err
		}
		if err := os.WriteFile(filepath.Join(work, name), files[name], 0o600); err != nil {
			return module{}, err
		}
	}

	if out, err = goCommand(ctx, work, "mod", "edit", "-json"); err != nil {
		return module{}, err
	}

	var modFile struct {
		Replace []struct{ Old, New struct{ Path string } }
	}
	if err := json.Unmarshal(out, &modFile); err != nil {
		return module{}, fmt.Errorf("read its go.mod: %w", err)
	}

	edit := []string{"mod", "edit", "-module=github.com/spillway-dev/spillway/e2e/lab/kubernetes", "-require=k8s.io/kubernetes@" + version}
	for _, r := range modFile.Replace {
		if strings.HasPrefix(r.New.Path, "./staging/") {
			edit = append(edit, "-replace="+r.Old.Path+"="+r.Old.Path+"@v0"+strings.TrimPrefix(version, "v1"))
		}
	}

	if _, err := goCommand(ctx, work, edit...); err != nil {
		return module{}, err
	}
	if files["go.mod"], err = os.ReadFile(filepath.Join(work, "go.mod")); err != nil {
		return module{}, err
	}

	return module{folder: "kubernetes " + version, files: files,
		groups: []buildGroup{controlPlane(version), kubernetesNode(version)}, incompleteSum: true}, nil
}

func goCommand(ctx context.Context, dir string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOWORK=off", "GOFLAGS=-mod=mod")
	out, err := cmd.Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) && len(exit.Stderr) > 0 {
		err = fmt.Errorf("%w: %s", err, strings.TrimSpace(string(exit.Stderr)))
	}
	return out, err
}
