package release

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"
)

// transientError marks an error that is worth retrying.
type transientError struct{ error }

func (p transientError) Unwrap() error { return p.error }

// retry calls f until it succeeds, returns a permanent error, or has failed maxAttempts times.
func (s *Source) retry(ctx context.Context, f func() error) error {
	backoff := s.initialBackoff
	for attempt := 1; ; attempt++ {
		err := f()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !errors.As(err, new(transientError)) {
			return err
		}
		if attempt == maxAttempts {
			return fmt.Errorf("%w (tried %d times)", err, maxAttempts)
		}

		s.logf("%v: trying again in %s", err, backoff)
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(backoff):
		}
		backoff *= 2
	}
}

// transfer is one attempt to download a URL.
type transfer struct {
	name  string // shown in progress lines; empty disables them
	from  *url.URL
	to    io.Writer
	limit int64 // in bytes
}

func (s *Source) get(ctx context.Context, t transfer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	stallTimer := time.AfterFunc(s.stallTimeout, func() { cancel(fmt.Errorf("no data received for %s", s.stallTimeout)) })
	defer stallTimer.Stop()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, t.from.String(), nil)
	if err != nil {
		return err
	}

	resp, err := s.client.Do(request)
	if err != nil {
		return classifyError(ctx, t.from, err)
	}
	defer resp.Body.Close()

	if err := checkResponse(resp, t); err != nil {
		return err
	}

	m := &countingReader{Reader: resp.Body, onRead: func() { stallTimer.Reset(s.stallTimeout) }}
	if t.name != "" {
		lastReport := time.Now()
		m.onRead = func() {
			stallTimer.Reset(s.stallTimeout)
			if time.Since(lastReport) >= s.progressInterval {
				lastReport = time.Now()
				s.logf("downloading %s: %s", t.name, formatProgress(m.count, resp.ContentLength))
			}
		}
	}

	n, err := io.Copy(t.to, io.LimitReader(m, t.limit+1))
	switch {
	case m.err != nil:
		return classifyError(ctx, t.from, m.err)
	case err != nil:
		return err // write error
	case n > t.limit:
		return tooLargeError(t)
	}

	return nil
}

// checkResponse returns an error unless the response is 200 OK and within the size limit.
func checkResponse(resp *http.Response, t transfer) error {
	err := fmt.Errorf("%s returned %s", t.from.Redacted(), resp.Status)
	switch code := resp.StatusCode; {
	case code == http.StatusOK && resp.ContentLength > t.limit:
		return tooLargeError(t)
	case code == http.StatusOK:
		return nil
	case code >= 500, code == http.StatusTooManyRequests, code == http.StatusRequestTimeout:
		return transientError{err}
	case code == http.StatusNotFound:
		return fmt.Errorf("%w: that release, or that mirror, does not have it", err)
	default:
		return err
	}
}

func tooLargeError(t transfer) error {
	return fmt.Errorf("%w: %s has more than %s, the limit for a release file", ErrUnverified, t.from.Redacted(), formatMiB(t.limit))
}

// classifyError wraps a network error. All errors are transient except an unknown host name and an invalid certificate.
func classifyError(ctx context.Context, from *url.URL, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}

	var wrapped *url.Error
	if errors.As(err, &wrapped) {
		err = wrapped.Err // url.Error would repeat the URL
	}

	err = fmt.Errorf("get %s: %w", from.Redacted(), err)
	var dns *net.DNSError
	if (errors.As(err, &dns) && dns.IsNotFound) || errors.As(err, new(*tls.CertificateVerificationError)) {
		return err
	}
	return transientError{err}
}

// countingReader counts the bytes read and records read errors, to distinguish them from write errors.
type countingReader struct {
	io.Reader
	onRead func() // called after each read that returns data
	count  int64
	err    error // never io.EOF
}

func (m *countingReader) Read(p []byte) (int, error) {
	n, err := m.Reader.Read(p)
	m.count += int64(n)
	if n > 0 {
		m.onRead()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		m.err = err
	}
	return n, err
}

func formatProgress(n, total int64) string {
	if total <= 0 {
		return formatMiB(n)
	}
	return fmt.Sprintf("%d %% of %s", n*100/total, formatMiB(total))
}
