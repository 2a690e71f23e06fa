//go:build linux

package lab

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestResolveVersion(t *testing.T) {
	minor, _, _ := strings.Cut(strings.TrimPrefix(kubernetesVersion, "v1."), ".")
	for version, want := range map[string]string{
		"": "", kubernetesVersion: "", "1." + minor: "", // the default one is in binaries
		"1.34": patchReleases["1.34"], "v1.34": patchReleases["1.34"], "1.34.2": "v1.34.2", "v1.34.2": "v1.34.2",
	} {
		t.Run(version, func(t *testing.T) {
			if got, err := resolveVersion(version); got != want || err != nil {
				t.Errorf("%q is %q, %v; want %q", version, got, err, want)
			}
		})
	}

	for version, want := range map[string]string{"34": "such as 1.34", "1.34.2-rc.0": "such as 1.34",
		"latest": "such as 1.34", "1.3": "specify a full version such as 1.3.0"} {
		t.Run(version, func(t *testing.T) {
			if _, err := resolveVersion(version); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: %v; want %q", version, err, want)
			}
		})
	}
}

// TestVersionFor checks that the environment applies to clusters that specify no version.
func TestVersionFor(t *testing.T) {
	t.Setenv(versionsEnv, "1.34,"+kubernetesVersion)
	o, err := Options{Clusters: []ClusterOptions{{}, {}, {Kubernetes: "1.33"}, {}}}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, c := range o.Clusters {
		got = append(got, c.Kubernetes)
	}

	if want := []string{patchReleases["1.34"], "", patchReleases["1.33"], ""}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestOtherVersions checks that a cluster of a non-default version has its own API server, controllers and kubelets,
// and shares all other binaries.
func TestOtherVersions(t *testing.T) {
	o, err := Options{Clusters: []ClusterOptions{{Name: "new", Real: 1}, {Name: "old", Kubernetes: "1.34.2"},
		{Name: "older", Kubernetes: "1.33.13", Real: 1}}}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}

	want := []string{"kube-apiserver@v1.34.2", "kube-apiserver@v1.33.13", "kube-controller-manager@v1.34.2",
		"kube-controller-manager@v1.33.13",
		"kube-scheduler@v1.34.2", "kube-scheduler@v1.33.13", "kubelet@v1.33.13", "kube-proxy@v1.33.13"}
	got := o.otherVersions(versionedPrograms())
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(want, got) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := o.Clusters[1].program(Etcd); got != Etcd {
		t.Errorf("%s has a version of its own: %s", Etcd, got)
	}
}

// TestPrebuiltBinary checks that prebuilt binaries are used instead of being built.
func TestPrebuiltBinary(t *testing.T) {
	base := t.TempDir()
	want := map[string]string{}
	for _, file := range []string{"1.34/kube-apiserver", "1.34.4/kubelet", "1.34/kubelet"} {
		path := filepath.Join(base, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o755)); err != nil {
			t.Fatal(err)
		}
		if program := filepath.Base(path); want[program] == "" {
			want[program] = path // the full version takes precedence
		}
	}

	t.Setenv(kubernetesEnv, base)
	for program, path := range want {
		if got := prebuiltBinary(program, "v1.34.4"); got != path {
			t.Errorf("%s is %q, want %q", program, got, path)
		}
	}

	if got := prebuiltBinary("kube-scheduler", "v1.34.4"); got != "" {
		t.Errorf("found %s, which does not exist", got)
	}
}
