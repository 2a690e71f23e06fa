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
	// createTimeout bounds a step, which may write to the peer. An admission webhook may take 30 s, and starts anew when nobody waits for it; what the
	// quota counts for the pod is then lost until somebody counts again.
	createTimeout = 35 * time.Second
	// slowAfter is how long a creation may take before the pod says what it waits for.
	slowAfter = 10 * time.Second
	// reasonDelayed is that of the condition on a pod for which the provider has neither taken nor refused a twin.
	reasonDelayed = "DelayedByProvider"
)

// tellSlow has the pod say that the provider does not answer, should the creation of its twin take long. Call stop when it has ended.
func (p *Pair) tellSlow(ctx context.Context, local *corev1.Pod) (stop func() bool) {
	return time.AfterFunc(slowAfter, func() {
		p.tellDelay(ctx, local, fmt.Sprintf("it does not say whether it takes this pod, which it was asked %s ago: an admission webhook there may be slow", slowAfter))
	}).Stop
}

// tellFailure has the pod say why its twin cannot be made at the moment, in the words of the provider's API server where it has any.
func (p *Pair) tellFailure(ctx context.Context, s *space, local *corev1.Pod, err error) {
	words := s.failure(err)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout) // that of the creation may have ended
	defer cancel()
	p.tellDelay(ctx, local, words+": it is tried again")
}

func (p *Pair) tellDelay(ctx context.Context, local *corev1.Pod, words string) {
	if p.lost() {
		return // its node says so
	}
	todo := refuse(local, reasonDelayed, p.cfg.Node+": "+words, serverclock.Home.Now())
	if err := p.do(ctx, nil, local, nil, todo); err != nil {
		p.home.cfg.Log.Debug("a pod does not say what it waits for", zap.String("namespace", local.Namespace), zap.String("name", local.Name), zap.Error(err))
	}
}

// patience is how much longer a pod may wait for its namespace at the peer without a word. A process that has just begun does not know yet which
// there are.
func (p *Pair) patience(local *corev1.Pod, now time.Time) time.Duration {
	since := boundAt(local, now)
	p.mu.RLock()
	defer p.mu.RUnlock()
	if since.Before(p.began) {
		since = p.began
	}
	return since.Add(slowAfter).Sub(now)
}
