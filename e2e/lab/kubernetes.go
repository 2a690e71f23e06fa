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

// kubernetesEnv is a folder that has programs of Kubernetes already, in a folder
// for each version: 1.34/kube-apiserver. What is not there is built.
const kubernetesEnv = "SPILLWAY_LAB_KUBERNETES"

// versionsEnv gives the versions of clusters for which nobody asked for one: one
// for all of a lab, or one after the other, such as 1.34,1.37.
const versionsEnv = "SPILLWAY_LAB_VERSIONS"

// versionFor is the version of cluster number i of a lab.
func versionFor(asked string, i int) (string, error) {
	if all := os.Getenv(versionsEnv); asked == "" && all != "" {
		versions := strings.Split(all, ",")
		asked = versions[i%len(versions)]
	}
	return releaseOf(asked)
}

// patches are the releases that stand for a minor version, so that a lab is the
// same tomorrow. The version of binaries/go.mod is the default, and not here.
var patches = map[string]string{
	"1.31": "v1.31.0", "1.32": "v1.32.2", "1.33": "v1.33.13", "1.34": "v1.34.4", "1.35": "v1.35.12", "1.36": "v1.36.8",
}

var validRelease = regexp.MustCompile(`^v?(1\.[0-9]{1,3})(\.[0-9]{1,3})?$`)

// releaseOf is what somebody means by 1.34, v1.34 or 1.34.4; empty for the default.
func releaseOf(version string) (string, error) {
	parts := validRelease.FindStringSubmatch(version)
	switch {
	case version == "":
		return "", nil
	case parts == nil:
		return "", invalid("Kubernetes %q: give a version such as 1.34 or 1.34.4", version)
	case strings.HasPrefix(kubernetesVersion+".", "v"+parts[1]+parts[2]+"."):
		return "", nil
	case parts[2] != "":
		return "v" + parts[1] + parts[2], nil
	case patches[parts[1]] != "":
		return patches[parts[1]], nil
	}
	minors := slices.Sorted(maps.Keys(patches))
	return "", invalid("Kubernetes %q: give a whole version such as %s.0, or one of %s", version, parts[1], strings.Join(minors, ", "))
}

// versioned are the programs that make the version of a cluster. All others are the same for every cluster.
func versioned() []string {
	return append([]string{APIServer, ControllerManager, Scheduler}, nodePrograms()...)
}

func nodePrograms() []string { return []string{realnode.Kubelet, realnode.KubeProxy} }

// program is the name of a program for this cluster, with the version if that is not the default: kubelet@v1.34.4.
func (c ClusterOptions) program(name string) string {
	if c.Kubernetes == "" || !slices.Contains(versioned(), name) {
		return name
	}
	return name + "@" + c.Kubernetes
}

// version is what the cluster's programs say of themselves.
func (c ClusterOptions) version() string { return cmp.Or(c.Kubernetes, kubernetesVersion) }

// otherVersions lists those of the programs that clusters need in another version than the default.
func (o Options) otherVersions(programs []string) []string {
	var names []string
	for _, c := range o.Clusters {
		for _, name := range programs {
			at := c.program(name)
			if at == name || slices.Contains(names, at) || c.Real == 0 && slices.Contains(nodePrograms(), name) {
				continue
			}
			names = append(names, at)
		}
	}
	return names
}

// older finds, downloads or builds programs of other versions than the default. Their names are as ClusterOptions.program says.
func older(ctx context.Context, progress io.Writer, names []string) (map[string]string, error) {
	paths := map[string]string{}
	byVersion := map[string][]string{}
	for _, name := range names {
		program, version, _ := strings.Cut(name, "@")
		if ready := readyProgram(program, version); ready != "" {
			paths[name] = ready
			continue
		}
		byVersion[version] = append(byVersion[version], program)
	}
	for _, version := range slices.Sorted(maps.Keys(byVersion)) {
		found, err := ofVersion(ctx, progress, version, byVersion[version])
		if err != nil {
			return nil, fmt.Errorf("programs of Kubernetes %s: %w", version, err)
		}
		for program, path := range found {
			paths[program+"@"+version] = path
		}
	}
	return paths, nil
}

// readyProgram is in the folder that somebody has named; empty when it is not.
func readyProgram(program, version string) string {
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

func ofVersion(ctx context.Context, progress io.Writer, version string, programs []string) (map[string]string, error) {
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

// kubernetesModule is one that requires what that release of Kubernetes was built with. The release's own go.mod looks for Kubernetes' libraries
// beside it, where only its repository has them.
func kubernetesModule(ctx context.Context, version string) (module, error) {
	work, err := os.MkdirTemp("", "spillway-lab-module-")
	if err != nil {
		return module{}, err
	}
	defer os.RemoveAll(work)
	out, err := goCommand(ctx, work, "mod", "download", "-json", "k8s.io/kubernetes@"+version)
	var source struct{ Dir, Error string }
	if json.Unmarshal(out, &source); source.Error != "" {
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
	var asked struct {
		Replace []struct{ Old, New struct{ Path string } }
	}
	if err := json.Unmarshal(out, &asked); err != nil {
		return module{}, fmt.Errorf("read its go.mod: %w", err)
	}
	edit := []string{"mod", "edit", "-module=github.com/spillway-dev/spillway/e2e/lab/kubernetes", "-require=k8s.io/kubernetes@" + version}
	for _, r := range asked.Replace {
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
	return module{folder: "kubernetes " + version, files: files, groups: []buildGroup{controlPlane(version), kubernetesNode(version)}, open: true}, nil
}

func goCommand(ctx context.Context, dir string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOWORK=off", "GOFLAGS=-mod=mod")
	out, err := cmd.Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) && len(exit.Stderr) > 0 {
		err = fmt.Errorf("%w: %s", err, strings.TrimSpace(string(exit.Stderr)))
	}
	return out, err
}
