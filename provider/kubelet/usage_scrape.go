package kubelet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/singleflight"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/transport"
)

const (
	// usagePath is the peer's usage service, proxied by its API server.
	usagePath = "api/v1/namespaces/spillway-system/services/https:spillway-usage:usage/proxy/v1"
	// headerToken repeats the bearer token, because the API server's proxy strips Authorization.
	headerToken = "Spillway-Authorization"
	// headerScraped is the time of the oldest sample in a response, in Unix milliseconds on the peer's clock.
	headerScraped = "Spillway-Scraped"
	// headerFailed is the number of nodes with this tenant's pods that are missing from a response.
	headerFailed = "Spillway-Nodes-Failed"

	// scrapeHeaderTimeout bounds the wait for response headers, and scrapeTimeout the whole response, so that callers
	// get a result within 5 s.
	scrapeHeaderTimeout = 3 * time.Second
	scrapeTimeout       = 4500 * time.Millisecond
	// minScrapeInterval applies however stale the peer's samples are.
	minScrapeInterval = 2 * time.Second
	// scrapeRetryInterval is how long a transient error is cached.
	scrapeRetryInterval = 2 * time.Second
	// The limit on a decompressed response grows with the number of pods in the peer, up to maxResponseSize. A pod has
	// about 40 KB of cAdvisor metrics, which take about 65 KB of memory in the provider, and at home during a scrape.
	baseResponseSize   = 16 << 20
	responseSizePerPod = 256 << 10
	maxResponseSize    = 512 << 20
)

// usageKind is an endpoint of the usage service: the last segment of its path.
type usageKind string

const (
	kindResource usageKind = "resource"
	kindCadvisor usageKind = "cadvisor"
	kindSummary  usageKind = "summary"
)

var (
	// errNoUsage means that the peer has no usage service.
	errNoUsage          = errors.New("does not report usage: its Spillway is too old or runs without --usage-address")
	errScrapeTimeout    = errors.New("request timed out")
	errResponseTooLarge = errors.New("response is too large for the number of offloaded pods")
)

// scrapeResult is the immutable result of scraping a peer: samples or an error.
type scrapeResult struct {
	kind          usageKind
	seq           uint64 // sequence number
	startedAt     time.Time
	sampledMillis int64         // Unix time of the oldest sample; startedAt if unknown
	age           time.Duration // age of the oldest sample when the peer responded, on the peer's clock
	partial       bool          // some nodes with this tenant's pods are missing
	metrics       *metricIndex  // for kindResource and kindCadvisor
	stats         *podStats     // for kindSummary
	err           error
}

// isFresh reports whether the result may still be served. The peer also caches samples for an interval, so their age is
// subtracted; otherwise callers could get samples that are two intervals old.
func (res *scrapeResult) isFresh(now time.Time, interval time.Duration) bool {
	switch {
	case res.err == nil:
		interval = max(interval-res.age, min(interval, minScrapeInterval))
	case !errors.Is(res.err, errNoUsage):
		interval = min(interval, scrapeRetryInterval)
	}
	return now.Sub(res.startedAt) < interval
}

// peerScraper scrapes the usage service of one peer, and caches the results.
type peerScraper struct {
	cfg     UsageConfig
	nextSeq func() uint64
	peer    string
	remote  *rest.Config // only compared, to detect a new configuration
	client  *http.Client
	base    *url.URL
	group   singleflight.Group // by kind

	mu        sync.Mutex
	results   map[usageKind]*scrapeResult // guarded by mu
	podCounts map[string]int              // guarded by mu; by virtual node
}

// newPeerScraper builds a dedicated client, because no other client may reveal the token to a service behind the API
// server.
func newPeerScraper(peer string, remote *rest.Config) (*peerScraper, error) {
	config := rest.CopyConfig(remote)
	config.DisableCompression = false

	// The innermost wrapper sees the request last, after any other wrapper has added the token.
	config.WrapTransport = transport.Wrappers(repeatToken, config.WrapTransport)
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, fmt.Errorf("create client for peer %s: %w", peer, err)
	}

	base, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, fmt.Errorf("create client for peer %s: %w", peer, err)
	}

	// Following a redirect would leak the token.
	client = &http.Client{Transport: client.Transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return &peerScraper{
		peer: peer, remote: remote, client: client, base: base.JoinPath(usagePath), results: map[usageKind]*scrapeResult{},
		podCounts: map[string]int{},
	}, nil
}

func (p *peerScraper) setPodCount(node string, pods int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.podCounts[node] = pods
}

// podCount returns the number of pods on all nodes of the peer, because one response covers them all.
func (p *peerScraper) podCount() (total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, pods := range p.podCounts {
		total += int64(pods)
	}
	return total
}

// close closes idle connections. Requests in flight continue.
func (p *peerScraper) close() { utilnet.CloseIdleConnectionsFor(p.client.Transport) }

// tokenRepeater copies a request's bearer token into a header that the peer's API server forwards.
type tokenRepeater struct{ next http.RoundTripper }

func repeatToken(next http.RoundTripper) http.RoundTripper { return &tokenRepeater{next} }

func (t *tokenRepeater) RoundTrip(r *http.Request) (*http.Response, error) {
	if token := r.Header.Get("Authorization"); strings.HasPrefix(token, "Bearer ") {
		r = utilnet.CloneRequest(r)
		r.Header.Set(headerToken, token)
	}
	return t.next.RoundTrip(r)
}

// WrappedRoundTripper implements utilnet.RoundTripperWrapper, which CloseIdleConnectionsFor needs.
func (t *tokenRepeater) WrappedRoundTripper() http.RoundTripper { return t.next }

// get returns a fresh result. Concurrent callers share one scrape, which continues even if ctx is done.
func (p *peerScraper) get(ctx context.Context, kind usageKind) (*scrapeResult, error) {
	if res := p.cached(kind); res != nil {
		return res, res.err
	}

	shared := context.WithoutCancel(ctx)
	result := p.group.DoChan(string(kind), func() (any, error) {
		if res := p.cached(kind); res != nil { // another scrape has just finished
			return res, nil
		}
		res := p.fetch(shared, kind)
		p.store(res)
		return res, nil
	})

	timeout := time.NewTimer(scrapeTimeout) // a token source may block regardless of the context
	defer timeout.Stop()

	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-timeout.C:
		return nil, fmt.Errorf("scrape peer %s (%s): %w", p.peer, kind, errScrapeTimeout)
	case got := <-result:
		res := got.Val.(*scrapeResult)
		return res, res.err
	}
}

// cached returns the cached result if it is fresh, or nil.
func (p *peerScraper) cached(kind usageKind) *scrapeResult {
	p.mu.Lock()
	defer p.mu.Unlock()
	if res := p.results[kind]; res != nil && res.isFresh(p.cfg.Now(), p.cfg.Interval) {
		return res
	}
	return nil
}

// store caches a result, and evicts it after two intervals because results can be large.
func (p *peerScraper) store(res *scrapeResult) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.results[res.kind] = res
	time.AfterFunc(2*p.cfg.Interval, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.results[res.kind] == res {
			delete(p.results, res.kind)
		}
	})
}

// fetch scrapes the peer once.
func (p *peerScraper) fetch(ctx context.Context, kind usageKind) *scrapeResult {
	res := &scrapeResult{kind: kind, seq: p.nextSeq(), startedAt: p.cfg.Now()}
	res.sampledMillis = res.startedAt.UnixMilli()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	timeout := time.AfterFunc(scrapeTimeout, func() { cancel(errScrapeTimeout) })
	defer timeout.Stop()

	if err := p.read(ctx, cancel, res); err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
			p.close() // do not let the next scrape reuse a dead connection
		}
		res.err = err
		if !errors.Is(err, errNoUsage) {
			res.err = fmt.Errorf("scrape peer %s (%s): %w", p.peer, kind, err)
		}
	}

	return res
}

// read sends the request, and parses the response into res as it arrives.
func (p *peerScraper) read(ctx context.Context, cancel context.CancelCauseFunc, res *scrapeResult) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.base.JoinPath(string(res.kind)).String(), nil)
	if err != nil {
		return err
	}

	headerTimer := time.AfterFunc(scrapeHeaderTimeout, func() { cancel(errScrapeTimeout) })
	defer headerTimer.Stop()

	response, err := p.client.Do(request)
	if err != nil {
		p.close() // pooled connections may be dead after an outage
		return err
	}

	headerTimer.Stop()
	defer func() { _ = response.Body.Close() }()

	if response.StatusCode != http.StatusOK {
		return p.responseError(response)
	}

	res.readHeader(response.Header)
	body := &limitedReader{reader: response.Body, remaining: responseSizeLimit(p.podCount())}
	if res.kind == kindSummary {
		res.stats, err = parseSummary(body)
		return err
	}
	if res.metrics, err = parseMetrics(body); err == nil && res.metrics.malformed > 0 {
		p.cfg.Log.Warn("ignoring malformed lines in a peer's usage metrics", zap.String("peer", p.peer),
			zap.String("kind", string(res.kind)), zap.Int("lines", res.metrics.malformed))
	}

	return err
}

// responseSizeLimit returns the maximum response size in bytes for a number of pods.
func responseSizeLimit(pods int64) int64 {
	return min(baseResponseSize+pods*responseSizePerPod, maxResponseSize)
}

// readHeader reads the sample time and completeness from the response headers.
func (res *scrapeResult) readHeader(h http.Header) {
	if millis, err := strconv.ParseInt(h.Get(headerScraped), 10, 64); err == nil && millis > 0 {
		res.sampledMillis = millis
		if sent, err := http.ParseTime(h.Get("Date")); err == nil { // Date has a resolution of one second
			res.age = max(0, sent.Sub(time.UnixMilli(millis)))
		}
	}
	failed := h.Get(headerFailed)
	res.partial = failed != "" && failed != "0"
}

// responseError converts an unsuccessful response to an error. A JSON Status comes from the API server; the usage
// service writes plain text.
func (p *peerScraper) responseError(response *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(response.Body, 4<<10)) // best effort
	var status metav1.Status
	if json.Unmarshal(text, &status) != nil || status.Kind != "Status" {
		return fmt.Errorf("its usage service returned %s: %s", response.Status, strings.TrimSpace(string(text)))
	}
	switch response.StatusCode {
	case http.StatusNotFound, http.StatusForbidden, http.StatusServiceUnavailable:
		return fmt.Errorf("peer %s %w (%s)", p.peer, errNoUsage, status.Message)
	}
	return fmt.Errorf("its API server returned %s: %s", response.Status, status.Message)
}

// limitedReader is like io.LimitedReader, but fails at the limit, so that a truncated response is not mistaken for a
// complete one.
type limitedReader struct {
	reader    io.Reader
	remaining int64
}

func (b *limitedReader) Read(p []byte) (int, error) {
	if b.remaining <= 0 {
		return 0, errResponseTooLarge
	}
	if int64(len(p)) > b.remaining {
		p = p[:b.remaining]
	}
	n, err := b.reader.Read(p)
	b.remaining -= int64(n)
	return n, err
}
