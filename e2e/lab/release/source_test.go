package release

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// fakeHost is a release host on the loopback interface.
type fakeHost struct {
	*testing.T
	*httptest.Server
	handlers map[string]http.HandlerFunc // by path
	requests atomic.Int64                // counts requests, except those for checksums
	output   bytes.Buffer
}

func newFakeHost(t *testing.T) *fakeHost {
	h := &fakeHost{T: t, handlers: map[string]http.HandlerFunc{}}
	h.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler, ok := h.handlers[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		if !strings.Contains(r.URL.Path, "sha256") {
			h.requests.Add(1)
		}
		handler(w, r)
	}))
	t.Cleanup(h.Close)
	return h
}

func respondWith(content string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, content) }
}

func sumOf(content string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(content))) }

// singleHostTransport fails the test, without sending the request, if a request is for any other host.
type singleHostTransport struct {
	t    *testing.T
	host string
	next http.RoundTripper
}

func (o singleHostTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host != o.host {
		o.t.Errorf("requested %s, which is not the test's own server", r.URL.Host)
		return nil, errors.New("not the test's own server")
	}
	return o.next.RoundTrip(r)
}

// source returns a Source with short timeouts that uses the host as its mirror.
func (h *fakeHost) source(mirrorPath string) *Source {
	s, err := NewSource(h.URL+mirrorPath, &h.output)
	if err != nil {
		h.Fatal(err)
	}
	s.client.Transport = singleHostTransport{h.T, h.Listener.Addr().String(), s.client.Transport}
	s.stallTimeout = 300 * time.Millisecond
	s.initialBackoff = time.Millisecond
	s.progressInterval = 0
	return s
}

// readFiles returns the content of each file in dir, by name.
func readFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}

	all := map[string]string{}
	for _, e := range entries {
		content, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		all[e.Name()] = string(content)
	}
	return all
}

// truncated sends a body that is shorter than its Content-Length.
func truncated(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Length", "1000")
	_, _ = io.WriteString(w, "half")
}

func unavailable(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "later", http.StatusServiceUnavailable)
}

// firstThen handles the first request with once and all later ones with then.
func firstThen(once, then http.HandlerFunc) http.HandlerFunc {
	var called atomic.Bool
	return func(w http.ResponseWriter, r *http.Request) {
		if called.CompareAndSwap(false, true) {
			once(w, r)
			return
		}
		then(w, r)
	}
}

func TestFetch_Program(t *testing.T) {
	const content = "a kubelet"
	installed := map[string]string{"kubelet": content}
	sum := respondWith(sumOf(content))
	for name, row := range map[string]struct {
		mirrorPath   string // path of the mirror's URL
		sum, file    http.HandlerFunc
		want         map[string]string
		wantErr      string // substring of the expected error
		wantAttempts int64
	}{
		"the right file":        {"", sum, respondWith(content), installed, "", 1},
		"a mirror with a slash": {"/", sum, respondWith(content), installed, "", 1},
		"a mirror with a path":  {"/a/b/", sum, respondWith(content), installed, "", 1},
		"another file": {"", sum, respondWith("a virus"), nil,
			"has the SHA-256 " + sumOf("a virus") + ", but its project published " + sumOf(content), 1},
		"no checksum": {"", nil, respondWith(content), nil, "get the checksum of kubelet: http", 0},
		"a checksum of something else": {"", respondWith(sumOf(content) + "  kubectl"), respondWith(content), nil,
			"has no SHA-256 of kubelet", 0},
		"no file":                        {"", sum, nil, nil, "404 Not Found: that release, or that mirror, does not have it", 0},
		"truncated, then complete":       {"", sum, firstThen(truncated, respondWith(content)), installed, "", 2},
		"always truncated":               {"", sum, truncated, nil, "unexpected EOF (tried 4 times)", 4},
		"unavailable, then available":    {"", sum, firstThen(unavailable, respondWith(content)), installed, "", 2},
		"unavailable each time":          {"", sum, unavailable, nil, "503 Service Unavailable (tried 4 times)", 4},
		"the checksum comes a bit later": {"", firstThen(unavailable, sum), respondWith(content), installed, "", 1},
		"too large": {"", sum, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", fmt.Sprint(maxFileBytes+1))
		}, nil, "has more than 512.0 MiB", 1},
		"silence": {"", sum, func(w http.ResponseWriter, r *http.Request) {
			truncated(w, r)
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}, nil, "no data received for 300ms (tried 4 times)", 4},
	} {
		t.Run(name, func(t *testing.T) {
			h := newFakeHost(t)
			dir := t.TempDir()
			f := File{Host: "https://nobody.invalid", Path: "/v1/kubelet", Sums: "/v1/kubelet.sha256",
				Programs: map[string]string{"kubelet": ""}}
			for path, handler := range map[string]http.HandlerFunc{f.Path: row.file, f.Sums: row.sum} {
				if handler != nil {
					h.handlers[strings.TrimRight(row.mirrorPath, "/")+path] = handler
				}
			}

			err := h.source(row.mirrorPath).Fetch(t.Context(), f, dir)
			if (err == nil) != (row.wantErr == "") || (err != nil && !strings.Contains(err.Error(), row.wantErr)) {
				t.Errorf("got %v, want %q", err, row.wantErr)
			}
			if diff := cmp.Diff(row.want, readFiles(t, dir), cmpopts.EquateEmpty()); diff != "" {
				t.Errorf("directory contents (-want +got):\n%s", diff)
			}
			if got := h.requests.Load(); got != row.wantAttempts {
				t.Errorf("%d requests for the file, want %d", got, row.wantAttempts)
			}
		})
	}
}

// tarGz returns an archive of the given name and content pairs. The content "-> x" creates a symlink to x.
func gz(t *testing.T, members ...[2]string) string {
	t.Helper()
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	w := tar.NewWriter(z)
	for _, m := range members {
		h := &tar.Header{Name: m[0], Mode: 0o600, Size: int64(len(m[1])), Typeflag: tar.TypeReg}
		if target, ok := strings.CutPrefix(m[1], "-> "); ok {
			h.Typeflag = tar.TypeSymlink
			h.Linkname = target
			h.Size = 0
			m[1] = ""
		}

		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, m[1]); err != nil {
			t.Fatal(err)
		}
	}

	if err := errors.Join(w.Close(), z.Close()); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestFetch_Archive(t *testing.T) {
	for name, row := range map[string]struct {
		archive string
		want    map[string]string
		wantErr string
	}{
		"only expected files are extracted": {
			gz(t, [2]string{"./README.md", "x"}, [2]string{"../../ctr", "outside"}, [2]string{"/bin/ctr", "absolute"},
				[2]string{"ctr", "elsewhere"},
				[2]string{"./bin/ctr", "the ctr"}, [2]string{"bin/more", "x"},
				[2]string{"bin/containerd", "the containerd"}, [2]string{"bin/last", "-> ctr"}),
			map[string]string{"ctr": "the ctr", "containerd": "the containerd"}, ""},
		"a program is missing": {gz(t, [2]string{"bin/ctr", "the ctr"}), nil, "the archive does not contain bin/containerd"},
		"a program is a link": {gz(t, [2]string{"bin/ctr", "-> /etc/passwd"}, [2]string{"bin/containerd", "x"}), nil,
			"bin/ctr in the archive is not a regular file"},
		"no archive": {"text", nil, "unpack c.tar.gz: "},
	} {
		t.Run(name, func(t *testing.T) {
			h := newFakeHost(t)
			dir := t.TempDir()
			f := File{Path: "/c.tar.gz", Sums: "/sha256sums", Programs: inDir("bin", "ctr", "containerd")}
			h.handlers[f.Path] = respondWith(row.archive)
			h.handlers[f.Sums] = respondWith(sumOf("x") + "  others.tar.gz\n" + sumOf(row.archive) + "  c.tar.gz\n")

			err := h.source("").Fetch(t.Context(), f, dir)
			if (err == nil) != (row.wantErr == "") || (err != nil && !strings.Contains(err.Error(), row.wantErr)) {
				t.Errorf("got %v, want %q", err, row.wantErr)
			}

			got := readFiles(t, dir)
			if diff := cmp.Diff(row.want, got, cmpopts.EquateEmpty()); diff != "" {
				t.Errorf("directory contents (-want +got):\n%s", diff)
			}

			for program := range got {
				if info, err := os.Stat(filepath.Join(dir, program)); err != nil || info.Mode() != 0o755 {
					t.Errorf("%s cannot be run: %v, %v", program, info.Mode(), err)
				}
			}
		})
	}
}

// TestFetch_SlowIsNotStalled checks that a slow transfer does not time out and reports its progress.
func TestFetch_SlowIsNotStalled(t *testing.T) {
	const (
		chunk  = "0123456789"
		chunks = 10
	)
	content := strings.Repeat(chunk, chunks)
	h := newFakeHost(t)
	dir := t.TempDir()
	f := File{Path: "/kubelet", Sums: "/kubelet.sha256", Programs: map[string]string{"kubelet": ""}}
	h.handlers[f.Sums] = respondWith(sumOf(content))

	h.handlers[f.Path] = func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", fmt.Sprint(len(content)))
		slow := time.NewTicker(50 * time.Millisecond)
		defer slow.Stop()
		for range chunks {
			<-slow.C
			_, _ = io.WriteString(w, chunk)
			_ = http.NewResponseController(w).Flush()
		}
	}

	if err := h.source("").Fetch(t.Context(), f, dir); err != nil {
		t.Fatal(err)
	}
	if h.requests.Load() != 1 || readFiles(t, dir)["kubelet"] != content {
		t.Errorf("%d requests, got %v", h.requests.Load(), readFiles(t, dir))
	}

	for _, want := range []string{"downloading " + h.URL + "/kubelet\n", "downloading kubelet: 50 % of 0.0 MiB\n",
		"downloaded kubelet: 0.0 MiB in "} {
		if !strings.Contains(h.output.String(), want) {
			t.Errorf("no %q in\n%s", want, h.output.String())
		}
	}
}

// TestFetch_Interrupted checks that cancellation aborts a transfer immediately and leaves no files.
func TestFetch_Interrupted(t *testing.T) {
	h := newFakeHost(t)
	dir := t.TempDir()
	f := File{Path: "/kubelet", Sums: "/kubelet.sha256", Programs: map[string]string{"kubelet": ""}}
	ctx, cancel := context.WithCancelCause(t.Context())
	interrupted := errors.New("interrupted")
	h.handlers[f.Sums] = respondWith(sumOf("x"))

	h.handlers[f.Path] = func(w http.ResponseWriter, r *http.Request) {
		truncated(w, r)
		_ = http.NewResponseController(w).Flush()
		cancel(interrupted)
		<-r.Context().Done()
	}

	s := h.source("")
	s.stallTimeout = time.Hour
	if err := s.Fetch(ctx, f, dir); !errors.Is(err, interrupted) {
		t.Errorf("got %v", err)
	}
	if got := readFiles(t, dir); len(got) > 0 || h.requests.Load() != 1 {
		t.Errorf("%d requests, left %v", h.requests.Load(), got)
	}
}

// TestNewSource checks mirror validation, and that tests cannot create a Source for the official hosts.
func TestNewSource(t *testing.T) {
	for name, row := range map[string]struct{ mirror, want string }{
		"none":          {"", "from their own mirror"},
		"not a URL":     {"mirror.example", "is not a URL"},
		"a directory":   {"/srv/mirror", "is not a URL"},
		"other scheme":  {"ftp://mirror.example", "is not a URL"},
		"broken":        {"http://a b", "is not a URL"},
		"fine":          {"https://mirror.example/x/", ""},
		"with password": {"https://me:secret@mirror.example", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := NewSource(row.mirror, nil)
			if (err == nil) != (row.want == "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
				t.Fatalf("got %v, want %q", err, row.want)
			}
			if err != nil {
				return
			}

			files, err := Files([]byte(goMod), "amd64")
			if err != nil {
				t.Fatal(err)
			}

			for _, f := range files {
				if address := s.URL(f); !strings.Contains(address, "mirror.example") || strings.Contains(address, "secret") {
					t.Errorf("%s comes from %s", f.name(), address)
				}
			}
		})
	}
}

// TestPack checks that Fetch can read what Pack writes, for every project's archive and checksum format.
func TestPack(t *testing.T) {
	files, err := Files([]byte(goMod), "amd64")
	if err != nil {
		t.Fatal(err)
	}

	programs := map[string]string{}
	want := map[string]string{}
	built := t.TempDir()
	for _, f := range files {
		for name := range f.Programs {
			want[name] = "the program " + name
			programs[name] = filepath.Join(built, name)
			if err := os.WriteFile(programs[name], []byte(want[name]), 0o700); err != nil {
				t.Fatal(err)
			}
		}
	}

	packed := t.TempDir()
	if err := Pack(files, programs, packed); err != nil {
		t.Fatal(err)
	}

	h := newFakeHost(t)
	dir := t.TempDir()
	h.Config.Handler = http.FileServer(http.Dir(packed))
	for _, f := range files {
		if err := h.source("").Fetch(t.Context(), f, dir); err != nil {
			t.Error(err)
		}
	}

	if diff := cmp.Diff(want, readFiles(t, dir)); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
