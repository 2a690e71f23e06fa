package core

import (
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// SyncError explains to the user why an object is not copied to the peer. The zero value means no error.
type SyncError struct{ Reason, Message string }

// SetSyncError stores the error of an object, and enqueues the pods that reference it so that they report the error. It
// returns whether the error has changed.
func (p *Pair) SetSyncError(k Key, syncErr SyncError) (changed bool) {
	p.mu.Lock()
	before := p.syncErrors[k]
	if syncErr == (SyncError{}) {
		delete(p.syncErrors, k)
	} else {
		p.syncErrors[k] = syncErr
	}
	p.mu.Unlock()
	if before == syncErr {
		return false
	}

	for _, pod := range p.ReferencingPods(k.Kind, k.Namespace, k.Name) {
		p.Home.Queue.Add(p.PodKey(pod.Namespace, pod.Name))
	}
	return true
}

// ReferenceError returns the SyncError of an object that the pod references, or the zero value. A PVC whose volume is
// in the peer blocks no pod, even if the provider rejects an update of it.
func (ns *RemoteNamespace) ReferenceError(local *corev1.Pod) (found SyncError) {
	p := ns.Pair
	check := func(k Kind, name string) {
		p.mu.RLock()
		syncErr, ok := p.syncErrors[p.KeyFor(k, local.Namespace, name)]
		p.mu.RUnlock()
		if ok && (k != KindPVC || p.Home.Copiers[KindPVC].IsMissing(ns, name)) {
			found = syncErr
		}
	}

	ForEachReference(local, check)
	check(KindToken, translate.TokenSecretName(local.UID))
	return found
}

// ClassifyError turns a failed write to the peer into a SyncError. rejected means that a quick retry cannot help.
// report is false while the failure may be transient.
func (ns *RemoteNamespace) ClassifyError(k Key, err error) (syncErr SyncError, rejected, report bool) {
	p := ns.Pair
	retries := ns.Pair.Home.Queue.NumRequeues(k)
	reason, rejected := RejectionReason(err)
	if rejected && (!IsRBACDenied(err) || retries >= MaxQuickRetries) {
		return SyncError{reason, ns.copyFailedMessage(k, ns.PeerMessage(err))}, true, true
	}
	return SyncError{ReasonDelayed,
		ns.copyFailedMessage(k, ns.FailureMessage(err)+": retrying")}, false, retries >= MaxQuickRetries && !p.IsLost()
}

func (ns *RemoteNamespace) copyFailedMessage(k Key, cause string) string {
	name := fmt.Sprintf("%s %s", k.Kind, k.Name)
	if k.Kind == KindToken {
		name = "the tokens of this pod"
	}
	return fmt.Sprintf("%s cannot be copied to %s: %s", name, ns.Pair.Config.Node, cause)
}

// FailureMessage returns the message of the peer's API server, if it responded.
func (ns *RemoteNamespace) FailureMessage(err error) string {
	if status := apierrors.APIStatus(nil); errors.As(err, &status) {
		return ns.PeerMessage(err)
	}
	return "its API server is unreachable"
}

// ReportIfObjectSlow sets the SyncError of an object if the peer takes longer than SlowRequestThreshold to respond.
// Call stop when the request returns.
func (p *Pair) ReportIfObjectSlow(k Key) (stop func() bool) {
	return time.AfterFunc(SlowRequestThreshold, func() {
		if ns := p.Namespace(k.Namespace); ns != nil && !p.IsLost() {
			p.SetSyncError(k, SyncError{ReasonDelayed,
				ns.copyFailedMessage(k,
					"it has not responded for "+SlowRequestThreshold.String()+": an admission webhook there may be slow")})
		}
	}).Stop
}
