package reflector

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/serverclock"
)

const (
	// reconcileTimeout bounds a reconcile that may write to the peer. It exceeds the 30 s that an admission webhook may
	// take: a canceled create starts over, and leaks the pod's quota usage until the quota is recalculated.
	reconcileTimeout = 35 * time.Second
	// slowRequestThreshold is how long a pod waits for the peer before its condition reports the delay.
	slowRequestThreshold = 10 * time.Second
	// reasonDelayed is the condition reason for a pod whose twin the provider has neither accepted nor rejected.
	reasonDelayed = "DelayedByProvider"
)

// reportIfSlow sets the pod's condition if creating its twin takes longer than slowRequestThreshold. Call stop when the
// request returns.
func (p *Pair) reportIfSlow(ctx context.Context, local *corev1.Pod) (stop func() bool) {
	return time.AfterFunc(slowRequestThreshold, func() {
		p.reportDelay(ctx, local, fmt.Sprintf("the request to create this pod has had no response for %s: an admission webhook there may be slow", slowRequestThreshold))
	}).Stop
}

// reportCreateFailure sets the pod's condition to the reason why its twin cannot be created at the moment.
func (p *Pair) reportCreateFailure(ctx context.Context, s *remoteNamespace, local *corev1.Pod, err error) {
	message := s.failureMessage(err)
	// the context of the create may have expired
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	p.reportDelay(ctx, local, message+": retrying")
}

func (p *Pair) reportDelay(ctx context.Context, local *corev1.Pod, message string) {
	if p.isLost() {
		return // the virtual node already reports the outage
	}
	next := planNotOffloaded(local, reasonDelayed, p.cfg.Node+": "+message, serverclock.Home.Now())
	if err := p.apply(ctx, nil, local, nil, next); err != nil {
		p.home.cfg.Log.Debug("cannot report the delay in the pod's status", zap.String("namespace", local.Namespace), zap.String("name", local.Name), zap.Error(err))
	}
}

// namespaceWaitLeft returns how much longer a pod waits for its tenant namespace before the delay is reported. The wait
// restarts with the process, which does not know the tenant namespaces at first.
func (p *Pair) namespaceWaitLeft(local *corev1.Pod, now time.Time) time.Duration {
	since := boundAt(local, now)
	p.mu.RLock()
	defer p.mu.RUnlock()
	if since.Before(p.startedAt) {
		since = p.startedAt
	}
	return since.Add(slowRequestThreshold).Sub(now)
}
