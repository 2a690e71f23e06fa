package informer

import (
	"context"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"
)

const (
	// forbiddenThreshold is the number of consecutive Forbidden errors after which a list counts as empty. New RBAC
	// rules take a moment to apply.
	forbiddenThreshold = 8
	// forbiddenRetryInterval is the time until such a list is tried again.
	forbiddenRetryInterval = time.Minute
	// The limits for resources that are not served are lower: the request is cheap, and a new CRD is served quickly.
	notFoundThreshold     = 4
	notFoundRetryInterval = 5 * time.Second
)

// IfAllowed wraps the ListerWatcher of an optional resource. While RBAC forbids listing it, a Cache is synced and
// empty, so callers must treat an empty cache as unknown. A permission that is granted later takes effect within a
// minute. Losing the permission after a successful list is an ordinary error.
func IfAllowed(lw cache.ListerWatcher) cache.ListerWatcher {
	return &optionalListWatch{ListerWatcher: lw, inner: cache.ToListerWatcherWithContext(lw),
		isUnavailable: apierrors.IsForbidden, threshold: forbiddenThreshold, retryInterval: forbiddenRetryInterval}
}

// IfServed is like IfAllowed for a resource that the API server may not serve, for example because the installed CRDs
// are older. A resource that is added later is picked up within seconds.
func IfServed(lw cache.ListerWatcher) cache.ListerWatcher {
	return &optionalListWatch{ListerWatcher: lw, inner: cache.ToListerWatcherWithContext(lw),
		isUnavailable: apierrors.IsNotFound, threshold: notFoundThreshold, retryInterval: notFoundRetryInterval}
}

// optionalListWatch returns an empty list while its resource is unavailable.
type optionalListWatch struct {
	cache.ListerWatcher
	inner         cache.ListerWatcherWithContext
	isUnavailable func(error) bool
	threshold     int32 // failures after which the list counts as empty
	retryInterval time.Duration
	failures      atomic.Int32 // consecutive
	listed        atomic.Bool  // a list has succeeded
}

var _ cache.ListerWatcherWithContext = (*optionalListWatch)(nil) // the interface that the Reflector uses

// IsWatchListSemanticsUnSupported forwards to the wrapped ListerWatcher. Fake clients do not support streaming lists.
func (l *optionalListWatch) IsWatchListSemanticsUnSupported() bool {
	lw, ok := l.ListerWatcher.(interface{ IsWatchListSemanticsUnSupported() bool })
	return ok && lw.IsWatchListSemanticsUnSupported()
}

// ListWithContext returns an empty list once the failures reach the threshold, unless a list has ever succeeded.
func (l *optionalListWatch) ListWithContext(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
	list, err := l.inner.ListWithContext(ctx, o)
	switch {
	case err == nil:
		l.failures.Store(0)
		l.listed.Store(true)
	case l.isUnavailable(err) && !l.listed.Load() && l.failures.Add(1) >= l.threshold:
		return &metav1.List{}, nil
	}
	return list, err
}

// WatchWithContext waits for the retry interval while the resource is unavailable, and then makes the Reflector relist.
func (l *optionalListWatch) WatchWithContext(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	streamed := o.SendInitialEvents != nil && *o.SendInitialEvents
	if l.failures.Load() >= l.threshold && !streamed {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(l.retryInterval):
			return nil, apierrors.NewResourceExpired("relist to check whether the resource is available")
		}
	}
	return l.inner.WatchWithContext(ctx, o)
}
