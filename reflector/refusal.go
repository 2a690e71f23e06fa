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

// creationFailed turns a refusal by the provider into something the user sees; anything else is retried.
func (p *Pair) creationFailed(ctx context.Context, s *space, local, twin *corev1.Pod, err error) (time.Duration, error) {
	reason, refused := refusalReason(err)
	k := p.podKey(local.Namespace, local.Name)
	tries := p.home.queue.NumRequeues(k)
	if !refused || mayPass(err) && tries < quickRetries {
		if tries >= quickRetries {
			p.tellFailure(ctx, s, local, err)
		}
		return 0, err
	}
	wait := retryRefused
	if lacksRoom(err) {
		wait = p.room.full(k)
	}
	again := p.wrote.refusedBefore(k, twin)
	p.wrote.refused(k, twin, time.Now().Add(wait))
	if again {
		p.refusedForGood(local, err) // the first refusal may pass, as while the provider changes its terms
	}
	message := fmt.Sprintf("%s: %s", p.cfg.Node, s.words(err))
	todo := refuse(local, reason, message, serverclock.Home.Now())
	if err := p.do(ctx, nil, local, nil, todo); err != nil {
		return 0, err
	}
	return wait, nil
}

// placeFree has a pod tried that waits for a place at the peer, when another one has ended there.
func (p *Pair) placeFree() {
	if k, some := p.room.made(); some {
		p.wrote.refused(k, nil, time.Time{})
		p.home.queue.AddAfter(k, retryFull)
	}
}

// refusalReason tells a refusal, which only a change by somebody can heal, from a passing fault.
func refusalReason(err error) (reason string, refused bool) {
	if volume, ok := errors.AsType[*volumeError](err); ok {
		return volume.reason, true
	}
	switch {
	case errors.Is(err, errForeign):
		return reasonNameTaken, true
	case apierrors.IsForbidden(err), apierrors.IsInvalid(err), apierrors.IsBadRequest(err),
		apierrors.IsRequestEntityTooLargeError(err):
		return reasonRefused, true
	}
	return "", false
}

// mayPass tells a lack of rights, which may just have been granted, from what a quota or an admission says: both are Forbidden.
func mayPass(err error) bool {
	return apierrors.IsForbidden(err) && strings.Contains(rootMessage(err), " cannot ")
}

// rootMessage is the API server's own sentence where there is one.
func rootMessage(err error) string {
	var status apierrors.APIStatus
	if errors.As(err, &status) {
		return status.Status().Message
	}
	return err.Error()
}
