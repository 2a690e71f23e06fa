package admission

import (
	"context"
	"maps"
	"time"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/peering/policy"
)

// Users often apply a policy together with its workload. To avoid a race, a new policy is "announced": it is admitted
// only after the webhook configuration covers its namespace, and pods that arrive before the policy is in the cache
// wait for it.
const (
	// configPropagationDelay is how long an API server is given to load a changed webhook configuration.
	configPropagationDelay = 250 * time.Millisecond
	// minAnnounceInterval rate-limits the configuration writes that the announcements of one namespace cause.
	minAnnounceInterval = time.Second
	// announcementTTL is how long a namespace stays registered for an announced policy that never appears. Any
	// client of the webhook can announce one, and so send all pods of an existing namespace to the webhook for this long.
	announcementTTL = 30 * time.Second
	// policyCacheTimeout is how long a pod waits for an announced policy.
	policyCacheTimeout = time.Second
	cachePollInterval  = 5 * time.Millisecond
	// maxAwaited limits the namespaces that are tracked only because a pod review named them. Beyond it, pods do not
	// wait.
	maxAwaited = 1024
)

// announcement records that policies are being created in a namespace.
type announcement struct {
	expires  time.Time
	policies int // the number of policies expected in the cache
	// inferred means that only a pod review suggests the policy. Any client can send such a review, so the namespace is
	// not registered.
	inferred bool
}

// announce registers the webhook for all pods of a namespace in which a policy is being created, and waits for the API
// server to load the change. Errors are only logged: the policy is admitted anyway and takes effect shortly after.
// Requests are not authenticated, so nothing is written for a namespace that does not exist, and writes for one that
// does are rate-limited.
func (s *Server) announce(ctx context.Context, namespace string) {
	if set := s.cfg.Policies.Set(namespace); set.Len() > 0 && len(set.Partitions(true)) == len(set.Partitions(false)) {
		return // the webhook already matches all pods of the namespace
	}
	if len(validation.IsDNS1123Label(namespace)) > 0 {
		return
	}
	if _, err := s.cfg.Client.CoreV1().Namespaces().Get(ctx, namespace, metav1.GetOptions{}); err != nil {
		s.cfg.Log.Info("policy not announced", zap.String("namespace", namespace), zap.Error(err))
		return
	}

	if s.expectPolicy(namespace, time.Now()) {
		if _, err := s.applyConfig(ctx, appliedConfig{}); err != nil {
			s.cfg.Log.Warn("policy not announced", zap.String("namespace", namespace), zap.Error(err))
			return
		}
	}

	select {
	case <-time.After(configPropagationDelay):
	case <-ctx.Done():
	}
}

// expectPolicy records that a namespace is getting another policy, and reports whether the webhook configuration should
// be written.
func (s *Server) expectPolicy(namespace string, now time.Time) bool {
	known := s.cfg.Policies.Set(namespace).Len()
	s.mu.Lock()
	defer s.mu.Unlock()
	previous, expected := s.announced[namespace]
	if previous.inferred {
		previous = announcement{}
		expected = false
	}
	s.announced[namespace] = announcement{expires: now.Add(announcementTTL), policies: max(previous.policies, known) + 1}
	return !expected || now.Sub(previous.expires.Add(-announcementTTL)) >= minAnnounceInterval
}

// awaitAnnounced waits until the announced policies of a namespace are in the cache. A policy that never appears, for
// example because it was rejected, is waited for only once.
func (s *Server) awaitAnnounced(ctx context.Context, namespace string) {
	awaited, announced := s.announcementFor(namespace, time.Now())
	if !announced {
		return
	}

	waitCtx, cancel := context.WithTimeout(ctx, policyCacheTimeout)
	defer cancel()

	ticker := time.NewTicker(cachePollInterval)
	defer ticker.Stop()

	isCached := func(set policy.Set) bool { return set.Len() >= awaited.policies || (awaited.inferred && !set.Empty()) }
	for !isCached(s.cfg.Policies.Set(namespace)) && waitCtx.Err() == nil {
		select {
		case <-waitCtx.Done():
		case <-ticker.C:
		}
	}

	if ctx.Err() != nil {
		return // the client disconnected; keep the announcement for the next request
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.announced[namespace] == awaited {
		delete(s.announced, namespace)
		s.wake()
	}
}

// announcementFor returns the announcement that a new pod in the namespace must wait for, if any.
func (s *Server) announcementFor(namespace string, now time.Time) (announcement, bool) {
	noPolicies := s.cfg.Policies.Set(namespace).Empty()
	s.mu.Lock()
	defer s.mu.Unlock()

	awaited, announced := s.announced[namespace]
	if !announced {
		if !noPolicies || now.Sub(s.lastAwaited[namespace]) < announcementTTL || len(validation.IsDNS1123Label(namespace)) > 0 {
			return announcement{}, false
		}

		s.expireLocked(now)
		if len(s.lastAwaited) >= maxAwaited {
			return announcement{}, false
		}

		// The webhook is only called for namespaces with a policy or a Migration. Either another replica has already
		// seen it, or it was just deleted.
		awaited = announcement{expires: now.Add(announcementTTL), policies: 1, inferred: true}
		s.announced[namespace] = awaited
	}

	s.lastAwaited[namespace] = now
	return awaited, true
}

func (s *Server) expireLocked(now time.Time) {
	maps.DeleteFunc(s.lastAwaited, func(_ string, at time.Time) bool { return now.Sub(at) >= announcementTTL })
	maps.DeleteFunc(s.announced, func(_ string, a announcement) bool { return now.After(a.expires) })
}

// announcedNamespaces returns the namespaces with an unexpired announcement, except inferred ones.
func (s *Server) announcedNamespaces(now time.Time) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []string
	s.expireLocked(now)
	for namespace, awaited := range s.announced {
		if !awaited.inferred {
			out = append(out, namespace)
		}
	}
	return out
}
