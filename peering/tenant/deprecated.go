package tenant

import (
	"time"

	"go.uber.org/zap"
	"k8s.io/client-go/kubernetes"
)

type (
	// Deprecated: Use HomeEndpoints.
	FarEndpoints = HomeEndpoints
)

// Deprecated: Use NeedsQuotaRecount.
func (c *Caches) Miscounted(now time.Time) bool { return c.NeedsQuotaRecount(now) }

// Deprecated: Use RetainedSuffix.
func KeptWords(kept []string) string { return RetainedSuffix(kept) }

// Deprecated: Use NewHomeEndpoints.
func NewFarEndpoints(client kubernetes.Interface, log *zap.Logger) *HomeEndpoints {
	return NewHomeEndpoints(client, log)
}

// Deprecated: Use OverLimitSuffix.
func OverWords(over []string, limit *int32) string { return OverLimitSuffix(over, limit) }

// Deprecated: Use RequeueAfter.
func (s *State) Again() time.Duration { return s.RequeueAfter() }

// Deprecated: Use PublishedNodeLabels.
func ToldLabels() []string { return PublishedNodeLabels() }
