package release

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	// maxFileBytes is more than twice the size of the largest Kubernetes binary.
	maxFileBytes         = 512 << 20
	maxChecksumFileBytes = 1 << 20
	// maxAttempts limits the attempts per file. The backoff doubles after each one.
	maxAttempts = 4
)

// ErrUnverified is returned for a file that cannot be verified as the one that its project published.
var ErrUnverified = errors.New("the file cannot be verified")

// Source downloads release files. It is safe for concurrent use.
type Source struct {
	mirror *url.URL // nil for the official hosts
	client *http.Client

	stallTimeout     time.Duration // aborts a transfer that receives no data for this long; slow transfers continue
	initialBackoff   time.Duration // delay before the second attempt
	progressInterval time.Duration // between two progress lines for one file

	mu       sync.Mutex // guards progress
	progress io.Writer
}

// NewSource returns a Source that downloads from the official hosts or, if mirror is a URL, from the same paths under
// it. It honors the proxy environment variables (HTTPS_PROXY). Human-readable progress is written to progress, which
// may be nil.
//
// Tests must specify a mirror, so that they never contact the official hosts.
func NewSource(mirror string, progress io.Writer) (*Source, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.DisableCompression = true // transparent decompression would change an archive's checksum
	s := &Source{
		client:       &http.Client{Transport: transport},
		stallTimeout: 30 * time.Second, initialBackoff: time.Second, progressInterval: 5 * time.Second,
		progress: cmp.Or[io.Writer](progress, io.Discard),
	}

	if mirror == "" {
		if testing.Testing() {
			return nil, errors.New("tests must download release files from their own mirror")
		}
		return s, nil
	}

	u, err := url.Parse(strings.TrimRight(mirror, "/"))
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, fmt.Errorf("the mirror %q is not a URL such as https://mirror.example/kubernetes", mirror)
	}

	s.mirror = u
	return s, nil
}

// resolveURL returns the URL of path on the mirror, or on f's host if there is no mirror.
func (s *Source) resolveURL(f File, path string) (*url.URL, error) {
	if s.mirror != nil {
		return s.mirror.JoinPath(path), nil
	}
	return url.Parse(f.Host + path)
}

// URL returns the URL that f is downloaded from, with any password redacted.
func (s *Source) URL(f File) string {
	u, err := s.resolveURL(f, f.Path)
	if err != nil {
		return f.Host + f.Path
	}
	return u.Redacted()
}

func (s *Source) logf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.progress, format+"\n", args...)
}

// Fetch downloads a file, verifies its checksum, and installs each of its binaries atomically into dir. Temporary files
// go into a subdirectory with the prefix [TempDirPrefix], which is left behind only if the process is killed.
func (s *Source) Fetch(ctx context.Context, f File, dir string) error {
	want, err := s.fetchChecksum(ctx, f)
	if err != nil {
		return fmt.Errorf("get the checksum of %s: %w", f.name(), err)
	}

	tmpDir, err := os.MkdirTemp(dir, TempDirPrefix)
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmpDir)

	file := filepath.Join(tmpDir, "file")
	got, err := s.download(ctx, f, file)
	if err != nil {
		return fmt.Errorf("download %s: %w", f.name(), err)
	}
	if got != want {
		return fmt.Errorf("%w: %s has the SHA-256 %s, but its project published %s: it was corrupted or modified in transit; try again or use another source",
			ErrUnverified, s.URL(f), got, want)
	}
	return install(f, file, dir)
}

// TempDirPrefix is the name prefix of temporary download directories.
const TempDirPrefix = ".download-"

// fetchChecksum returns the SHA-256 that the project publishes for f.
func (s *Source) fetchChecksum(ctx context.Context, f File) (string, error) {
	u, err := s.resolveURL(f, f.Sums)
	if err != nil {
		return "", err
	}

	var text strings.Builder
	err = s.retry(ctx, func() error {
		text.Reset()
		return s.get(ctx, transfer{from: u, to: &text, limit: maxChecksumFileBytes})
	})
	if err != nil {
		return "", err
	}

	sum, ok := findSum(text.String(), f.name())
	if !ok {
		return "", fmt.Errorf("%w: %s has no SHA-256 of %s, which is required", ErrUnverified, u.Redacted(), f.name())
	}
	return sum, nil
}

// findSum returns the checksum of name from sha256sum output, which may be clearsigned, or from a bare checksum.
func findSum(text, name string) (string, bool) {
	if fields := strings.Fields(text); len(fields) == 1 && isSHA256(fields[0]) {
		return strings.ToLower(fields[0]), true
	}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) == 2 && isSHA256(fields[0]) && strings.TrimPrefix(fields[1], "*") == name {
			return strings.ToLower(fields[0]), true
		}
	}
	return "", false
}

func isSHA256(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == sha256.Size
}

// download saves f to the path dst and returns its SHA-256.
func (s *Source) download(ctx context.Context, f File, dst string) (string, error) {
	u, err := s.resolveURL(f, f.Path)
	if err != nil {
		return "", err
	}

	out, err := os.Create(dst)
	if err != nil {
		return "", err
	}
	defer out.Close()

	s.logf("downloading %s", u.Redacted())
	start := time.Now()
	sum := sha256.New()
	err = s.retry(ctx, func() error {
		sum.Reset()
		if _, err := out.Seek(0, io.SeekStart); err != nil {
			return err
		}
		if err := out.Truncate(0); err != nil {
			return err
		}
		return s.get(ctx, transfer{name: f.name(), from: u, to: io.MultiWriter(out, sum), limit: maxFileBytes})
	})
	if err != nil {
		return "", err
	}

	size, err := out.Seek(0, io.SeekCurrent)
	s.logf("downloaded %s: %s in %.1f s", f.name(), formatMiB(size), time.Since(start).Seconds())
	return hex.EncodeToString(sum.Sum(nil)), errors.Join(err, out.Sync(), out.Close())
}

func formatMiB(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }
