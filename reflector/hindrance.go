package reflector

import (
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// syncError explains to the user why an object is not copied to the peer. The zero value means no error.
type syncError struct{ reason, message string }

// setSyncError stores the error of an object, and enqueues the pods that reference it so that they report the error. It
// returns whether the error has changed.
func (p *Pair) setSyncError(k key, syncErr syncError) (changed bool) {
	p.mu.Lock()
	before := p.syncErrors[k]
	if syncErr == (syncError{}) {
		delete(p.syncErrors, k)
	} else {
		p.syncErrors[k] = syncErr
	}
	p.mu.Unlock()
	if before == syncErr {
		return false
	}
	for _, pod := range p.referencingPods(k.kind, k.namespace, k.name) {
		p.home.queue.Add(p.podKey(pod.Namespace, pod.Name))
	}
	return true
}

// referenceError returns the syncError of an object that the pod references, or the zero value. A PVC whose volume is
// in the peer blocks no pod, even if the provider rejects an update of it.
func (s *remoteNamespace) referenceError(local *corev1.Pod) (found syncError) {
	p := s.pair
	check := func(k kind, name string) {
		p.mu.RLock()
		syncErr, ok := p.syncErrors[key{p.cfg.Node, k, local.Namespace, name}]
		p.mu.RUnlock()
		if ok && (k != kindPVC || p.home.volumes.pvcs.IsMissing(s, name)) {
			found = syncErr
		}
	}
	forEachReference(local, check)
	check(kindToken, translate.TokenSecretName(local.UID))
	return found
}

// classifyError turns a failed write to the peer into a syncError. rejected means that a quick retry cannot help.
// report is false while the failure may be transient.
func (s *remoteNamespace) classifyError(k key, err error) (syncErr syncError, rejected, report bool) {
	p, retries := s.pair, s.pair.home.queue.NumRequeues(k)
	reason, rejected := rejectionReason(err)
	if rejected && (!isRBACDenied(err) || retries >= maxQuickRetries) {
		return syncError{reason, s.copyFailedMessage(k, s.peerMessage(err))}, true, true
	}
	return syncError{reasonDelayed, s.copyFailedMessage(k, s.failureMessage(err)+": retrying")}, false, retries >= maxQuickRetries && !p.isLost()
}

func (s *remoteNamespace) copyFailedMessage(k key, cause string) string {
	name := fmt.Sprintf("%s %s", k.kind, k.name)
	if k.kind == kindToken {
		name = "the tokens of this pod"
	}
	return fmt.Sprintf("%s cannot be copied to %s: %s", name, s.pair.cfg.Node, cause)
}

// failureMessage returns the message of the peer's API server, if it responded.
func (s *remoteNamespace) failureMessage(err error) string {
	if status := apierrors.APIStatus(nil); errors.As(err, &status) {
		return s.peerMessage(err)
	}
	return "its API server is unreachable"
}

// handleError reports why an object is not copied, and returns when to retry. An object that is copied only because
// pods reference it gets no Event; those pods report the error.
func handleError[T informer.Object](s *remoteNamespace, k key, o syncInput[T], err error) (time.Duration, error) {
	var none T
	p := s.pair
	syncErr, rejected, report := s.classifyError(k, err)
	if k.kind == kindPVC && o.want != none && o.have != none {
		syncErr.message = fmt.Sprintf("%s does not update the PVC, whose volume stays usable: %s", p.cfg.Node, s.failureMessage(err))
	}
	if report && p.setSyncError(k, syncErr) && (o.copyAll || o.overrides != nil) && o.local != none {
		p.home.cfg.Events.Event(o.local, corev1.EventTypeWarning, syncErr.reason, syncErr.message)
	}
	if rejected {
		return rejectedRetryInterval, nil
	}
	return 0, err
}

// reportIfObjectSlow sets the syncError of an object if the peer takes longer than slowRequestThreshold to respond.
// Call stop when the request returns.
func (p *Pair) reportIfObjectSlow(k key) (stop func() bool) {
	return time.AfterFunc(slowRequestThreshold, func() {
		if s := p.namespace(k.namespace); s != nil && !p.isLost() {
			p.setSyncError(k, syncError{reasonDelayed, s.copyFailedMessage(k, "it has not responded for "+slowRequestThreshold.String()+": an admission webhook there may be slow")})
		}
	}).Stop
}
