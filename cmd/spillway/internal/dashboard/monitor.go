package dashboard

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/connrotation"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
)

// intervals holds the timing of the dashboard.
type intervals struct {
	publish      time.Duration // minimum between two states
	probe        time.Duration
	probeTimeout time.Duration
	retry        time.Duration // after a failed request
	notServed    time.Duration // between lists of a resource whose CRD is missing
	// permissions is the timeout of a watch, and the delay after a forbidden one. The API server authorizes a watch only
	// when it starts.
	permissions time.Duration
	scope       time.Duration // between searches for the user's namespaces
}

func defaultIntervals() intervals {
	return intervals{publish: 250 * time.Millisecond, probe: 2 * time.Second, probeTimeout: cluster.RequestTimeout,
		retry: time.Second, notServed: 3 * time.Second, permissions: time.Minute, scope: 5 * time.Minute}
}

// monitor keeps the cache in sync with the cluster, and records when it is not.
//
// It does not use informers, because they neither report whether their store is current, nor drop it when the user
// loses a permission.
type monitor struct {
	cluster          *cluster.Cluster
	multicluster     mcsclient.MulticlusterV1beta1Interface
	dialer           *connrotation.Dialer
	cache            *cache
	intervals        intervals
	namespaces       []string // from --namespace
	contextNamespace string
}

// newMonitor replaces the clients of c with ones whose connections the monitor can close.
func newMonitor(c *cluster.Cluster, opts options, contextNamespace string) (*monitor, error) {
	dialer := connrotation.NewDialer((&net.Dialer{Timeout: cluster.RequestTimeout}).DialContext)
	config := rest.CopyConfig(c.Config)
	config.Dial = dialer.DialContext
	if err := c.Connect(config); err != nil {
		return nil, err
	}

	multicluster, err := mcsclient.NewForConfig(c.Config)
	if err != nil {
		return nil, fmt.Errorf("create the client for ServiceExports: %w", err)
	}

	return &monitor{cluster: c, multicluster: multicluster, dialer: dialer, cache: newCache(c.Context, c.Flags),
		intervals: opts.intervals, namespaces: opts.namespaces, contextNamespace: contextNamespace}, nil
}

// run watches the cluster until ctx is done. After an outage, it lists all objects again.
func (m *monitor) run(ctx context.Context) {
	for {
		err := m.probe(ctx)
		var s scope
		if err == nil {
			s, err = m.findScope(ctx)
		}

		for err == nil {
			s, err = m.watchScope(ctx, s)
		}

		m.recordOutage(err)
		m.dialer.CloseAll() // client-go would reuse a connection that hangs for up to 45 s
		if !wait(ctx, m.intervals.retry) {
			return
		}
	}
}

func (m *monitor) recordOutage(err error) {
	m.cache.update(func() { m.cache.err = cluster.WrapError(m.cluster, "watch pods", err) })
}

// watchScope runs the watches of s until the API server fails a probe, or the user's scope changes.
func (m *monitor) watchScope(ctx context.Context, s scope) (next scope, err error) {
	var group sync.WaitGroup
	defer group.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	sources := m.sources(s)
	for i, col := range m.cache.reset(s, sources) {
		group.Go(func() { m.keepSynced(ctx, sources[i], col) })
	}

	group.Go(func() { m.poll(ctx, s) })
	scopes := make(chan scope, 1)
	group.Go(func() { m.pollScope(ctx, s, scopes) })
	for {
		select {
		case <-ctx.Done():
			return s, ctx.Err()
		case next := <-scopes:
			return next, nil
		case <-time.After(m.intervals.probe):
			if err := m.probe(ctx); err != nil {
				m.recordOutage(err) // the watches may be slow to stop
				return s, err
			}
		}
	}
}

// pollScope sends the user's scope once it differs from current.
func (m *monitor) pollScope(ctx context.Context, current scope, scopes chan<- scope) {
	searched := time.Now()
	wasReadable := true
	for wait(ctx, m.intervals.probe) {
		_, readable := m.cache.readablePods()
		lost := wasReadable && !readable
		due := (current.namespaces != nil || !readable) && time.Since(searched) >= m.intervals.scope
		wasReadable = readable
		if !lost && !due {
			continue
		}

		searched = time.Now()
		if next, err := m.findScope(ctx); err == nil && !slices.Equal(next.namespaces, current.namespaces) {
			scopes <- next
			return
		}
	}
}

// probe checks that the API server answers and accepts the credential, which an idle watch does not show. It lists a
// pod, because discovery also works without etcd.
func (m *monitor) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.intervals.probeTimeout)
	defer cancel()

	namespace, _ := m.cache.readablePods()
	// A credential plugin that waits for a login blocks the request beyond its deadline.
	stop := context.AfterFunc(ctx, func() { m.recordOutage(ctx.Err()) })
	_, err := m.cluster.Kube.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{Limit: 1})
	if !stop() {
		return ctx.Err()
	}
	if err != nil && !apierrors.IsForbidden(err) {
		return err
	}

	m.cache.recordProbe(m.cluster.Clock.Now())
	return nil
}
