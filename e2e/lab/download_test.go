//go:build linux

package lab

import (
	"bytes"
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sync/errgroup"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/lab/release"
)

// useMirror makes the test's labs download from a directory of release files into a separate cache. It counts the
// requests by path.
func useMirror(t *testing.T, packed string) (cache string, requests *sync.Map) {
	t.Helper()
	requests = &sync.Map{}
	files := http.FileServer(http.Dir(packed))
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _ := requests.LoadOrStore(r.URL.Path, new(atomic.Int64))
		n.(*atomic.Int64).Add(1)
		files.ServeHTTP(w, r)
	}))
	t.Cleanup(mirror.Close)

	cache = t.TempDir()
	t.Setenv(cacheEnv, cache)
	t.Setenv(downloadEnv, "1")
	t.Setenv(mirrorEnv, mirror.URL+"/")
	return cache, requests
}

// packFakeReleases creates release files whose binaries are placeholder text.
func packFakeReleases(t *testing.T) string {
	t.Helper()
	files, err := release.Files(goMod, runtime.GOARCH)
	if err != nil {
		t.Fatal(err)
	}

	word := filepath.Join(t.TempDir(), "word")
	if err := os.WriteFile(word, []byte("a program"), 0o600); err != nil {
		t.Fatal(err)
	}

	programs := map[string]string{}
	for _, f := range files {
		for name := range f.Programs {
			programs[name] = word
		}
	}

	packed := t.TempDir()
	if err := release.Pack(files, programs, packed); err != nil {
		t.Fatal(err)
	}
	return packed
}

// TestDownload checks that concurrent callers download each file once, that leftovers of a killed process are removed,
// and that no server is needed afterwards.
func TestDownload(t *testing.T) {
	cache, requests := useMirror(t, packFakeReleases(t))
	names := BinaryNames(true)
	first, err := Binary(t.Context(), Etcd, nil)
	if err != nil {
		t.Fatal(err)
	}

	left := filepath.Join(filepath.Dir(first), release.TempDirPrefix+"1")
	if err := os.Mkdir(left, 0o700); err != nil {
		t.Fatal(err)
	}

	var g errgroup.Group
	for range 3 {
		g.Go(func() error {
			paths, err := Binaries(t.Context(), nil, names...)
			for _, name := range names {
				if content, err := os.ReadFile(paths[name]); err != nil || string(content) != "a program" {
					t.Errorf("%s at %q: %q, %v", name, paths[name], content, err)
				}
			}
			return err
		})
	}

	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}

	requests.Range(func(path, n any) bool {
		if n := n.(*atomic.Int64).Load(); n != 1 {
			t.Errorf("%s was requested %d times", path, n)
		}
		return true
	})

	if entries, err := os.ReadDir(cache); err != nil || len(entries) != 1 {
		t.Errorf("the cache has %v, %v: was something built?", entries, err)
	}
	if _, err := os.Stat(left); !os.IsNotExist(err) {
		t.Errorf("%s still exists: %v", left, err)
	}
}

// TestDownload_Refused checks that the error explains how to proceed without the release hosts.
func TestDownload_Refused(t *testing.T) {
	useMirror(t, t.TempDir())
	_, err := Binary(t.Context(), Kwok+"ctl", nil)
	if err == nil || !strings.Contains(err.Error(), "unknown binary") {
		t.Errorf("unknown binary: %v", err)
	}
	_, err = Binary(t.Context(), "kubectl", nil)
	if err == nil || !strings.Contains(err.Error(), "404") || !strings.Contains(err.Error(), "without DOWNLOAD=1") {
		t.Errorf("an empty mirror: %v", err)
	}
}

// TestDownload_Versions checks that downloaded versions match the built ones, and that only binaries without a release
// must be built.
func TestDownload_Versions(t *testing.T) {
	files, err := release.Files(goMod, "amd64")
	if err != nil {
		t.Fatal(err)
	}

	published := map[string]bool{}
	for _, f := range files {
		for name := range f.Programs {
			published[name] = true
			if _, err := findProgram(name); err != nil {
				t.Error(err)
			}
			if strings.HasPrefix(name, "kube") && !strings.Contains(f.Path, "/"+kubernetesVersion+"/") {
				t.Errorf("%s is not of %s", f.Path, kubernetesVersion)
			}
		}
	}

	others := slices.DeleteFunc(AllBinaryNames(), func(name string) bool { return published[name] })
	if diff := cmp.Diff([]string{Kwok, MetricsServer, Karpenter, VictoriaLogs, "flannel", realnode.Policies,
		CSIProvisioner, CSIResizer}, others); diff != "" {
		t.Errorf("built anyway (-want +got):\n%s", diff)
	}
}

func TestNeededBinaries(t *testing.T) {
	for name, row := range map[string]struct {
		cluster ClusterOptions
		want    []string // of these
	}{
		"simulated nodes":        {ClusterOptions{Simulated: []NodeGroup{{Count: 1}}}, []string{Kwok}},
		"real nodes":             {ClusterOptions{Real: 1}, []string{realnode.Kubelet}},
		"real nodes, and a zero": {ClusterOptions{Real: 1, Simulated: []NodeGroup{{}}}, []string{realnode.Kubelet}},
		"both":                   {ClusterOptions{Real: 1, Simulated: []NodeGroup{{Count: 1}}}, []string{Kwok, realnode.Kubelet}},
		"with Flannel":           {ClusterOptions{Real: 1, Network: realnode.Flannel}, []string{realnode.Kubelet, "flannel"}},
		"with storage":           {ClusterOptions{Real: 1, Storage: true}, []string{realnode.Kubelet, CSIProvisioner}},
		"with policies":          {ClusterOptions{Real: 1, Policies: true}, []string{realnode.Kubelet, realnode.Policies}},
	} {
		t.Run(name, func(t *testing.T) {
			got := neededBinaries(Options{Clusters: []ClusterOptions{row.cluster}})
			for _, program := range []string{Kwok, realnode.Kubelet, "flannel", realnode.Policies, CSIProvisioner} {
				if slices.Contains(got, program) != slices.Contains(row.want, program) {
					t.Errorf("got %v, want %v", got, row.want)
				}
			}
		})
	}
}

// TestDownload_RealNodes checks that real binaries, packed as upstream releases, run a cluster with a real node without
// being compiled.
func TestDownload_RealNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a real node")
	}
	if missing := realnode.Preflight(); len(missing) > 0 {
		t.Skip(strings.Join(missing, "; "))
	}

	packed := t.TempDir()
	if err := PackReleases(t.Context(), logWriter{t}, packed); err != nil {
		t.Fatal(err)
	}

	cache, _ := useMirror(t, packed)
	var said bytes.Buffer
	begun := time.Now()
	l, err := Up(t.Context(), Options{Progress: &said, Clusters: []ClusterOptions{{Name: "east", Real: 1}}})
	if err != nil {
		t.Fatalf("%v\n%s", err, said.String())
	}

	t.Logf("downloaded, and a real node Ready with DNS, after %.1f s\n%s", time.Since(begun).Seconds(), said.String())
	t.Cleanup(func() {
		if err := l.Down(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})

	for _, name := range slices.Sorted(maps.Keys(l.binaries)) {
		if folder := filepath.Base(filepath.Dir(l.binaries[name])); !strings.HasPrefix(folder, "release-") ||
			!strings.HasPrefix(l.binaries[name], cache) {
			t.Errorf("%s is not from the mirror but %s", name, l.binaries[name])
		}
	}

	if strings.Contains(said.String(), "building") {
		t.Errorf("something was built:\n%s", said.String())
	}
}
