package reflector

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/internal/serverclock"
)

// handleCreateError reports a rejection by the provider to the user. Other errors are retried with backoff.
func (p *Pair) handleCreateError(ctx context.Context, s *remoteNamespace, local, twin *corev1.Pod, err error) (time.Duration, error) {
	reason, rejected := rejectionReason(err)
	k := p.podKey(local.Namespace, local.Name)
	retries := p.home.queue.NumRequeues(k)
	if !rejected || isRBACDenied(err) && retries < maxQuickRetries {
		if retries >= maxQuickRetries {
			p.reportCreateFailure(ctx, s, local, err)
		}
		return 0, err
	}
	wait := rejectedRetryInterval
	if isShareQuotaExceeded(err) {
		wait = p.quota.add(k)
	}
	repeated := p.expectations.wasRejected(k, twin)
	p.expectations.recordRejection(k, twin, time.Now().Add(wait))
	if repeated {
		// the first rejection may be transient, for example while the provider changes its terms
		p.onRepeatedRejection(local, err)
	}
	message := fmt.Sprintf("%s: %s", p.cfg.Node, s.peerMessage(err))
	next := planNotOffloaded(local, reason, message, serverclock.Home.Now())
	if err := p.apply(ctx, nil, local, nil, next); err != nil {
		return 0, err
	}
	return wait, nil
}

// onQuotaReleased retries one pod that waits for quota, after a twin has terminated.
func (p *Pair) onQuotaReleased() {
	if k, ok := p.quota.release(); ok {
		p.expectations.recordRejection(k, nil, time.Time{})
		p.home.queue.AddAfter(k, quotaRetryInterval)
	}
}

// rejectionReason reports whether err is a rejection, which persists until the object or the peer changes, and returns
// its condition reason.
func rejectionReason(err error) (reason string, rejected bool) {
	if volume, ok := errors.AsType[*volumeError](err); ok {
		return volume.reason, true
	}
	switch {
	case errors.Is(err, errForeignObject):
		return reasonNameTaken, true
	case apierrors.IsForbidden(err), apierrors.IsInvalid(err), apierrors.IsBadRequest(err),
		apierrors.IsRequestEntityTooLargeError(err):
		return reasonRefused, true
	}
	return "", false
}

// isRBACDenied distinguishes missing permissions, which may just have been granted, from a rejection by quota or
// admission. All are Forbidden errors.
func isRBACDenied(err error) bool {
	return apierrors.IsForbidden(err) && strings.Contains(statusMessage(err), " cannot ")
}

// statusMessage returns the API server's message if err has one, and the error text otherwise.
func statusMessage(err error) string {
	var status apierrors.APIStatus
	if errors.As(err, &status) {
		return status.Status().Message
	}
	return err.Error()
}
