package usage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
)

const (
	maxConcurrentScrapes = 8
	// nodeTimeout bounds the scrape of one kubelet. scrapeTimeout bounds the scrape of all, and so the wait of a
	// client.
	nodeTimeout   = 3 * time.Second
	scrapeTimeout = 4500 * time.Millisecond
	// maxResponseBytes limits what is read of a kubelet's response, and maxPageBytes what is kept of it.
	maxResponseBytes = 256 << 20
	maxPageBytes     = 64 << 20
)

// endpoint identifies a metrics endpoint of the kubelet.
type endpoint int

const (
	resourceEndpoint endpoint = iota
	cadvisorEndpoint
	summaryEndpoint
	numEndpoints
)

func (ep endpoint) path() string {
	return [numEndpoints]string{"/metrics/resource", "/metrics/cadvisor", "/stats/summary"}[ep]
}

// Source provides the tenants and nodes of this cluster. It must be safe for concurrent use.
type Source interface {
	// Synced reports whether the caches have synced.
	Synced() bool
	// Tenant returns the namespaces of the tenant with the given identity namespace. ok is false if there is no such
	// tenant.
	Tenant(identity string) (namespaces map[string]bool, ok bool)
	// Nodes returns all nodes and, by node name, the tenant namespaces with running pods on each. Callers must not
	// modify the results.
	Nodes() (nodes []*corev1.Node, tenants map[string]map[string]bool)
}

// scrapeResult is the result of scraping one kubelet. It is immutable once the scrape has finished.
type scrapeResult struct {
	target
	page  *page      // for the resource and cadvisor endpoints
	pods  []podStats // for the summary endpoint
	start time.Time
	err   error
}

// snapshot is the result of scraping all kubelets. It is immutable.
type snapshot struct {
	start time.Time
	nodes []scrapeResult // sorted by name
}

// scraper scrapes kubelets and caches the results for an interval.
type scraper struct {
	source   Source
	client   *http.Client
	interval time.Duration
	log      *zap.Logger

	flights singleflight.Group
	cached  [numEndpoints]atomic.Pointer[snapshot]
	scrapes atomic.Int64 // counts calls of scrape, for tests
	mu      sync.Mutex
	failing map[string]bool // guarded by mu; nodes whose failure was logged
}

// kubeletClient returns a client for kubelets that uses the credentials and the CA of config.
func kubeletClient(config *rest.Config, insecure bool) (*http.Client, error) {
	c := rest.CopyConfig(config)
	c.ServerName = "" // it names the API server
	c.Proxy = func(*http.Request) (*url.URL, error) { return nil, nil }

	// these count requests to the API server
	c.Dial = nil
	c.WrapTransport = nil
	c.DisableCompression = true // not worth the CPU within a cluster
	if insecure {
		c.Insecure = true
		c.CAFile = ""
		c.CAData = nil
	}

	transport, err := rest.TransportFor(c)
	if err != nil {
		return nil, fmt.Errorf("create kubelet client: %w", err)
	}

	return &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse // never follow a redirect with these credentials
	}}, nil
}

// get returns a snapshot that is younger than the interval, and scrapes if there is none. The scrape runs under
// serverCtx, because other callers may share it; ctx cancels only this caller's wait.
func (s *scraper) get(ctx, serverCtx context.Context, ep endpoint) (*snapshot, error) {
	if snap := s.fresh(ep); snap != nil {
		return snap, nil
	}

	done := s.flights.DoChan(ep.path(), func() (any, error) {
		if snap := s.fresh(ep); snap != nil {
			return snap, nil
		}
		snap := s.scrape(serverCtx, ep)
		s.cached[ep].Store(snap)
		// free the expired snapshot
		time.AfterFunc(s.interval-time.Since(snap.start), func() { s.cached[ep].CompareAndSwap(snap, nil) })
		return snap, nil
	})

	select {
	case result := <-done:
		return result.Val.(*snapshot), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *scraper) fresh(ep endpoint) *snapshot {
	if snap := s.cached[ep].Load(); snap != nil && time.Since(snap.start) < s.interval {
		return snap
	}
	return nil
}

// scrape scrapes all kubelets that run tenant pods.
func (s *scraper) scrape(ctx context.Context, ep endpoint) *snapshot {
	s.scrapes.Add(1)
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()

	snap := &snapshot{start: time.Now()}
	for _, t := range targets(s.source.Nodes()) {
		snap.nodes = append(snap.nodes, scrapeResult{target: t})
	}

	var group errgroup.Group
	group.SetLimit(maxConcurrentScrapes)
	for _, i := range s.scrapeOrder(snap.nodes) {
		group.Go(func() error {
			s.scrapeNode(ctx, ep, &snap.nodes[i])
			return nil
		})
	}

	_ = group.Wait() // errors are recorded per node
	s.recordFailures(snap.nodes)
	return snap
}

// scrapeNode scrapes one kubelet and stores the result in n.
func (s *scraper) scrapeNode(ctx context.Context, ep endpoint, n *scrapeResult) {
	n.start = time.Now()
	if !n.target.addr.IsValid() {
		n.err = errors.New("the kubelet has stopped posting node status, or reports no address and port")
		return
	}

	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+n.target.addr.String()+ep.path(), nil)
	if err != nil {
		n.err = err
		return
	}
	if ep != summaryEndpoint {
		request.Header.Set("Accept", "text/plain;version=0.0.4")
	}

	response, err := s.client.Do(request)
	if err != nil {
		n.err = err
		return
	}
	defer func() { _ = response.Body.Close() }()

	if response.StatusCode != http.StatusOK {
		n.err = fmt.Errorf("kubelet responded with %s", response.Status)
		return
	}

	body := &limitedReader{reader: response.Body, remaining: maxResponseBytes}
	if ep == summaryEndpoint {
		n.pods, n.err = readSummary(body, n.namespaces)
	} else {
		n.page, n.err = readPage(body, n.namespaces)
	}
}

// limitedReader is like io.LimitedReader, but fails when the limit is exceeded.
type limitedReader struct {
	reader    io.Reader
	remaining int
}

func (b *limitedReader) Read(p []byte) (int, error) {
	n, err := b.reader.Read(p)
	b.remaining -= n
	if b.remaining < 0 {
		return 0, fmt.Errorf("response is larger than %d MiB", maxResponseBytes>>20)
	}
	return n, err
}

// scrapeOrder returns the indexes of nodes with the previously failing ones last, so that they do not delay the others.
func (s *scraper) scrapeOrder(nodes []scrapeResult) []int {
	s.mu.Lock()
	defer s.mu.Unlock()

	var first, last []int
	for i, n := range nodes {
		if s.failing[n.node] {
			last = append(last, i)
		} else {
			first = append(first, i)
		}
	}
	return append(first, last...)
}

// recordFailures updates s.failing, and logs nodes that start failing or recover.
func (s *scraper) recordFailures(nodes []scrapeResult) {
	s.mu.Lock()
	defer s.mu.Unlock()

	before := s.failing
	s.failing = map[string]bool{}
	for _, n := range nodes {
		switch {
		case n.err != nil:
			s.failing[n.node] = true
			if !before[n.node] {
				s.log.Warn("kubelet scrape failed", zap.String("node", n.node), zap.Error(n.err))
			}
		case before[n.node]:
			s.log.Info("kubelet scrape recovered", zap.String("node", n.node))
		}
	}
}
