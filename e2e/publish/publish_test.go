//go:build linux

package publish

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/spillway-dev/spillway/build/image"
	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/e2e/framework"
)

const root = "../.."

// TestPublish pushes a chart and a multi-arch image, and pulls both by the references that the workflow would sign.
func TestPublish(t *testing.T) {
	for _, program := range []string{"docker-registry", "skopeo", "helm"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%v: .ci/install-tools installs it", err)
		}
	}
	chart, err := charts.Load()
	check(t, err)
	version := chart.AppVersion()
	dir := t.TempDir()
	registry := startRegistry(t) + "/spillway-dev"
	digest := writeImage(t, filepath.Join(dir, "spillwayd-"+version+".oci.tar"), version)
	self, err := os.Executable()
	check(t, err)
	run(t, "go", "run", "./build/release", "--version", version, "--out", dir, "--platforms", "linux/amd64", "--program", self)

	refs := strings.Fields(run(t, ".ci/publish", version, registry, dir))
	if len(refs) != 2 || refs[0] != registry+"/spillwayd@"+digest {
		t.Fatalf("got the references %v, want the image %s and the chart", refs, digest)
	}
	for _, arch := range []string{"amd64", "arm64"} {
		if got := run(t, "skopeo", "--override-arch", arch, "inspect", "--format", "{{.Architecture}}", "docker://"+refs[0]); got != arch {
			t.Errorf("a pull for %s gets %s", arch, got)
		}
	}
	var manifest v1.Manifest
	check(t, json.Unmarshal([]byte(run(t, "skopeo", "inspect", "--raw", "docker://"+refs[1])), &manifest))
	archive := filepath.Join(dir, "spillway-"+version+".tgz")
	content, err := os.ReadFile(archive)
	check(t, err)
	if want := fmt.Sprintf("%x", sha256.Sum256(content)); len(manifest.Layers) != 1 || manifest.Layers[0].Digest.Hex != want {
		t.Errorf("the chart has the layers %v, want the archive %s", manifest.Layers, want)
	}
	rendered := run(t, "helm", "template", charts.ReleaseName, "oci://"+registry+"/charts/spillway", "--version", version,
		"--namespace", charts.ReleaseNamespace, "--kube-version", "1.31.0")
	if want := fmt.Sprintf("image: %q", workflowRegistry(t)+"/spillwayd:"+version); !strings.Contains(rendered, want) {
		t.Errorf("the chart does not run the image that the workflow pushes: no %s", want)
	}
	if again := strings.Fields(run(t, ".ci/publish", version, registry, dir)); again[0] != refs[0] {
		t.Errorf("a repeated run pushed %v, and the first %v", again, refs)
	}

	check(t, os.WriteFile(archive, slices.Concat(content, []byte{0}), 0o644))
	if out, err := command(t, ".ci/publish", version, registry, dir).CombinedOutput(); err == nil || !bytes.Contains(out, []byte("FAILED")) {
		t.Errorf("a file that differs from its checksum: %v\n%s", err, out)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func command(t *testing.T, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = root
	return cmd
}

// run runs a program in the checkout, and returns its stdout.
func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := command(t, program, args...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", cmd, err)
	}
	return strings.TrimSpace(string(out))
}

func workflowRegistry(t *testing.T) string {
	t.Helper()
	workflow, err := os.ReadFile(filepath.Join(root, ".github/workflows/release.yml"))
	check(t, err)
	match := regexp.MustCompile(`(?m)^ *REGISTRY: (\S+)`).FindSubmatch(workflow)
	if match == nil {
		t.Fatal("the release workflow does not set REGISTRY")
	}
	return string(match[1])
}

// writeImage writes an image for two architectures as build/images does, but around a small file. It returns the digest.
func writeImage(t *testing.T, path, version string) string {
	t.Helper()
	var images []v1.Image
	for _, arch := range []string{"amd64", "arm64"} {
		img, err := image.Spillwayd("doc.go", arch).Build()
		check(t, err)
		images = append(images, img)
	}

	index, err := image.Index(images, map[string]string{"org.opencontainers.image.version": version})
	check(t, err)
	digest, err := index.Digest()
	check(t, err)
	var b bytes.Buffer
	check(t, image.WriteLayout(&b, image.Repository+":"+version, index))
	check(t, os.WriteFile(path, b.Bytes(), 0o644))
	return digest.String()
}

// startRegistry starts a registry behind a TLS proxy that child processes trust, and returns its address.
func startRegistry(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "registry-") // a path below TMPDIR can be too long for a Unix socket
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })

	socket := filepath.Join(dir, "socket")
	config := filepath.Join(dir, "config.yml")
	ca := filepath.Join(dir, "ca.crt")
	check(t, os.WriteFile(config, fmt.Appendf(nil, "version: 0.1\nlog: {level: error, accesslog: {disabled: true}}\n"+
		"storage: {inmemory: {}}\nhttp: {net: unix, addr: %s, relativeurls: true}\n", socket), 0o600))
	registry := command(t, "docker-registry", "serve", config)
	registry.Stderr = os.Stderr
	check(t, registry.Start())
	t.Cleanup(func() { _ = registry.Wait() }) // killed when the test's context ends
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", socket)
	}
	framework.Eventually(t, time.Minute, "the registry listens", func(ctx context.Context) error {
		conn, err := dial(ctx, "", "")
		if err != nil {
			return err
		}
		return conn.Close()
	})
	proxy := httptest.NewTLSServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = r.In.Host
		},
		Transport: &http.Transport{DialContext: dial},
	})
	t.Cleanup(proxy.Close)
	check(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw}), 0o600))
	t.Setenv("SSL_CERT_FILE", ca)
	return proxy.Listener.Addr().String()
}
