package pods

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// reportIfSlow sets the pod's condition if creating its twin takes longer than SlowRequestThreshold. Call stop when the
// request returns.
func (c *Controller) reportIfSlow(ctx context.Context, local *corev1.Pod) (stop func() bool) {
	return time.AfterFunc(core.SlowRequestThreshold, func() {
		c.reportDelay(ctx, local, fmt.Sprintf("the request to create this pod has had no response for %s: an admission webhook there may be slow",
			core.SlowRequestThreshold))
	}).Stop
}

// reportCreateFailure sets the pod's condition to the reason why its twin cannot be created at the moment.
func (c *Controller) reportCreateFailure(ctx context.Context, ns *core.RemoteNamespace, local *corev1.Pod, err error) {
	message := ns.FailureMessage(err)
	// the context of the create may have expired
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), core.RequestTimeout)
	defer cancel()
	c.reportDelay(ctx, local, message+": retrying")
}

func (c *Controller) reportDelay(ctx context.Context, local *corev1.Pod, message string) {
	if c.pair.IsLost() {
		return // the virtual node already reports the outage
	}
	next := planNotOffloaded(local, core.ReasonDelayed, local.Spec.NodeName+": "+message, serverclock.Home.Now())
	if err := c.apply(ctx, nil, local, nil, next); err != nil {
		c.home.Config.Log.Debug("cannot report the delay in the pod's status", zap.String("namespace", local.Namespace),
			zap.String("name", local.Name), zap.Error(err))
	}
}

// namespaceWaitLeft returns how much longer a pod waits for its tenant namespace before the delay is reported. The wait
// restarts with the process, which does not know the tenant namespaces at first.
func (c *Controller) namespaceWaitLeft(local *corev1.Pod, now time.Time) time.Duration {
	since := boundAt(local, now)
	if startedAt := c.pair.StartedAt(); since.Before(startedAt) {
		since = startedAt
	}
	return since.Add(core.SlowRequestThreshold).Sub(now)
}
