package logs

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Outcome is the result of a request to a store.
type Outcome int

// The outcomes of a request.
const (
	// Failed means that the store is unreachable or overloaded, or that the URL or credentials are wrong. The request
	// may be retried.
	Failed Outcome = iota
	// Taken means that the store accepted the lines.
	Taken
	// Refused means that the store permanently rejected the lines.
	Refused
	// TooLarge means that the store might accept a smaller request.
	TooLarge
)

func (o Outcome) String() string {
	return [...]string{"failed", "taken", "refused", "too large"}[o]
}

// errMaybePermanent marks status 500 from an OTLP store. The OpenTelemetry Collector returns it for data that it will
// never accept, but stores and proxies also return it during an outage.
var errMaybePermanent = errors.New("the error may be permanent")

// The supported request formats.
const (
	// OTLP is OpenTelemetry's protocol over HTTP, in protobuf.
	OTLP = "otlp"
	// Loki is Loki's own push API, in JSON.
	Loki = "loki"
)

// StoreConfig configures a Store.
type StoreConfig struct {
	// URL is the ingestion endpoint. If it has no path, the format's default path is used.
	URL string
	// Format is OTLP or Loki.
	Format string
	// HeadersDir is an optional directory, such as a mounted Secret, with one file per request header, named after the
	// header. It is read for each request.
	HeadersDir string
	// CAFile is an optional PEM file with CAs to trust in addition to the system's.
	CAFile string
}

// Store sends lines to a log store.
type Store struct {
	cfg    StoreConfig
	url    string
	format format
	client *http.Client
}

// format describes the wire format of a store.
type format struct {
	path, contentType string
	encode            func([]*chunk) ([]byte, error)
	// partialError returns an error if a successful response reports dropped lines.
	partialError func(body []byte) error
}

const (
	// requestTimeout bounds a request to the store.
	requestTimeout = 30 * time.Second
	// maxResponseSize limits how much of a response is read, and maxErrorTextSize how much of it goes into an error:
	// some proxies return a whole HTML page.
	maxResponseSize  = 4 << 10
	maxErrorTextSize = 300
)

// NewStore validates the configuration. It does not contact the store.
func NewStore(cfg StoreConfig) (*Store, error) {
	formats := map[string]format{
		OTLP: {"/v1/logs", "application/x-protobuf", encodeOTLP, otlpPartialSuccess},
		Loki: {"/loki/api/v1/push", "application/json", encodeLoki, func([]byte) error { return nil }},
	}

	f, ok := formats[cfg.Format]
	if !ok {
		return nil, fmt.Errorf("invalid format %q: must be %s or %s", cfg.Format, OTLP, Loki)
	}

	u, err := url.Parse(cfg.URL)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return nil, fmt.Errorf("invalid address %q: must be a URL such as http://loki.monitoring:3100/otlp/v1/logs", cfg.URL)
	}
	if strings.Trim(u.Path, "/") == "" {
		u.Path = f.path
	}

	roots, err := loadRootCAs(cfg.CAFile)
	if err != nil {
		return nil, err
	}

	return &Store{cfg: cfg, url: u.String(), format: f, client: &http.Client{
		Timeout: requestTimeout,
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true,
			MaxIdleConnsPerHost: 1, IdleConnTimeout: time.Minute,
		},
		// A redirected POST would arrive as a GET.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

// loadRootCAs returns the system's CAs plus those in file. Without a file it returns nil, which selects the system's.
func loadRootCAs(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}

	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the CA file of the log store: %w", err)
	}

	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s contains no PEM certificate", file)
	}
	return roots, nil
}

// Send makes one request. The error explains why the store did not accept every line.
func (s *Store) Send(ctx context.Context, batch []*chunk) (Outcome, error) {
	encoded, err := s.format.encode(batch)
	if err != nil {
		return Refused, fmt.Errorf("encode %d chunks: %w", len(batch), err)
	}

	var body bytes.Buffer
	zip, err := gzip.NewWriterLevel(&body, gzip.BestSpeed)
	if err != nil {
		return Refused, err
	}
	if _, err := zip.Write(encoded); err != nil {
		return Refused, err
	}
	if err := zip.Close(); err != nil {
		return Refused, err
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url, &body)
	if err != nil {
		return Failed, err
	}
	if err := s.setHeaders(request.Header); err != nil {
		return Failed, err
	}

	response, err := s.client.Do(request)
	if err != nil {
		return Failed, err
	}
	defer response.Body.Close()

	responseBody, err := io.ReadAll(io.LimitReader(response.Body, maxResponseSize))
	if err != nil {
		return Failed, fmt.Errorf("read response from %s: %w", s.url, err)
	}
	return s.classify(response.StatusCode, responseBody)
}

// classify maps a response to an Outcome. Only 400, 413 and 422 are about the lines; other errors concern the URL, the
// credentials or the store.
func (s *Store) classify(code int, body []byte) (Outcome, error) {
	statusErr := fmt.Errorf("%s returned %d: %s", s.url, code,
		strings.TrimSpace(strings.ToValidUTF8(string(body[:min(len(body), maxErrorTextSize)]), "")))
	switch {
	case code/100 == 2:
		return Taken, s.format.partialError(body)
	case code == http.StatusRequestEntityTooLarge:
		return TooLarge, statusErr
	case code == http.StatusBadRequest, code == http.StatusUnprocessableEntity:
		return Refused, statusErr
	case code == http.StatusInternalServerError && s.cfg.Format == OTLP:
		return Failed, fmt.Errorf("%w (%w)", statusErr, errMaybePermanent)
	}

	return Failed, statusErr
}

// setHeaders rereads the configured headers for each request, so that rotated tokens take effect.
func (s *Store) setHeaders(h http.Header) error {
	if s.cfg.HeadersDir != "" {
		files, err := os.ReadDir(s.cfg.HeadersDir)
		if err != nil {
			return fmt.Errorf("read the headers for the log store: %w", err)
		}

		for _, f := range files {
			if strings.HasPrefix(f.Name(), ".") {
				continue // the kubelet's bookkeeping in a mounted Secret
			}

			value, err := os.ReadFile(filepath.Join(s.cfg.HeadersDir, f.Name()))
			if err != nil {
				return fmt.Errorf("read the headers for the log store: %w", err)
			}

			text := strings.TrimSpace(string(value))
			if strings.ContainsAny(text, "\r\n") {
				return errors.New("header " + f.Name() + " for the log store has more than one line")
			}
			h.Set(f.Name(), text)
		}
	}

	h.Set("Content-Type", s.format.contentType)
	h.Set("Content-Encoding", "gzip")
	h.Set("User-Agent", "spillwayd")
	return nil
}
