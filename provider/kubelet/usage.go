package kubelet

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"
	statsv1alpha1 "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
)

// UsageConfig configures how usage is fetched from peers.
type UsageConfig struct {
	// Interval is how long a peer's response is cached for all callers and all of the peer's nodes. The default is 10
	// s.
	Interval time.Duration
	// Now is the clock. The default is time.Now.
	Now func() time.Time
	Log *zap.Logger
}

// NewUsage returns a Usage that is backed by the peers' usage services. Each endpoint of a peer is scraped on demand,
// once per interval for all callers and nodes. Calls return within 5 s, and errors name the peer. One Usage serves the
// whole process. It retains responses for at most two intervals, and the cumulative CPU usage of each node.
// A pod that is recreated under its name can show the old pod's metrics until the next scrape.
func NewUsage(cfg UsageConfig) Usage {
	if cfg.Interval <= 0 {
		cfg.Interval = 10 * time.Second
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	return &usageCache{cfg: cfg, peers: map[string]*peerScraper{}, accumulators: map[accumulatorKey]*usageAccumulator{}}
}

// usageCache implements Usage.
type usageCache struct {
	cfg UsageConfig

	mu           sync.Mutex
	peers        map[string]*peerScraper              // guarded by mu; by Peering name
	lastSeq      uint64                               // guarded by mu; the sequence number of the latest scrape
	accumulators map[accumulatorKey]*usageAccumulator // guarded by mu, including the values
}

// accumulatorKey includes the kind, because the endpoints are scraped at different times and must be summed separately.
type accumulatorKey struct {
	node string
	kind usageKind
}

// Resource implements Usage. Pod samples are exactly those of the peer's kubelets; node samples are their sums.
func (u *usageCache) Resource(ctx context.Context, node Node) ([]byte, error) {
	result, err := u.scrape(ctx, node, kindResource)
	if err != nil {
		return nil, err
	}
	pods := localPods(node)
	usages := make([]podUsage, len(pods))
	for i, pod := range pods {
		usages[i] = result.metrics.podUsage(pod)
	}
	return result.metrics.render(pods, nodeFamilies(u.accumulate(node, result, usages), result.partial)), nil
}

// Cadvisor implements Usage.
func (u *usageCache) Cadvisor(ctx context.Context, node Node) ([]byte, error) {
	result, err := u.scrape(ctx, node, kindCadvisor)
	if err != nil {
		return nil, err
	}
	return result.metrics.render(localPods(node), nil), nil
}

// Summary implements Usage. The pod stats point to shared data and must not be modified.
func (u *usageCache) Summary(ctx context.Context, node Node) (*statsv1alpha1.Summary, error) {
	result, err := u.scrape(ctx, node, kindSummary)
	if err != nil {
		return nil, err
	}
	pods := localPods(node)
	stats, usages := result.stats.forPods(pods)
	return &statsv1alpha1.Summary{Node: nodeStats(node.Name(), u.accumulate(node, result, usages)), Pods: stats}, nil
}

// scrape returns the latest scrape of the node's peer.
func (u *usageCache) scrape(ctx context.Context, node Node, kind usageKind) (*scrapeResult, error) {
	if err := node.Lost(); err != nil {
		return nil, fmt.Errorf("peer %s does not answer: %w", node.Peer(), err)
	}
	scraper, err := u.scraperFor(node)
	if err != nil {
		return nil, err
	}
	scraper.setPodCount(node.Name(), len(node.Pods()))
	return scraper.get(ctx, kind)
}

// scraperFor returns the scraper for the node's peer, and replaces it if the peer's configuration has changed.
func (u *usageCache) scraperFor(node Node) (*peerScraper, error) {
	remote := node.Remote()
	if remote == nil {
		return nil, fmt.Errorf("peer %s is not connected yet", node.Peer())
	}

	u.mu.Lock()
	defer u.mu.Unlock()

	existing := u.peers[node.Peer()]
	if existing != nil && existing.remote == remote {
		return existing, nil
	}

	scraper, err := newPeerScraper(node.Peer(), remote)
	if err != nil {
		return nil, err
	}

	scraper.cfg = u.cfg
	scraper.nextSeq = u.nextSeq
	if existing != nil {
		existing.close()
	}

	u.peers[node.Peer()] = scraper
	return scraper, nil
}

func (u *usageCache) nextSeq() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.lastSeq++
	return u.lastSeq
}

// accumulate adds a scrape to the totals of a node.
func (u *usageCache) accumulate(node Node, result *scrapeResult, usages []podUsage) nodeUsage {
	u.mu.Lock()
	defer u.mu.Unlock()
	key := accumulatorKey{node.Name(), result.kind}
	acc := u.accumulators[key]
	if acc == nil {
		acc = newUsageAccumulator(result.startedAt)
		u.accumulators[key] = acc
	}
	return acc.add(result.seq, result.startedAt, result.sampledMillis, usages)
}
