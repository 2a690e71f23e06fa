package core

import (
	"errors"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// RequestTimeout bounds API requests at home, except watches.
	RequestTimeout = 15 * time.Second
	// RejectedRetryInterval is how long an object waits after the provider has rejected it.
	RejectedRetryInterval = 30 * time.Second
	// MaxQuickRetries is how often an RBAC denial is retried before it is reported. New permissions take some
	// milliseconds to reach every part of an API server.
	MaxQuickRetries = 6
	// FieldManager is the field manager of all writes.
	FieldManager = v1alpha1.FieldManager
	// ReconcileTimeout bounds a reconcile that may write to the peer. It exceeds the 30 s that an admission webhook may
	// take: a canceled create starts over, and leaks the pod's quota usage until the quota is recalculated.
	ReconcileTimeout = 35 * time.Second
	// SlowRequestThreshold is how long a pod waits for the peer before its condition reports the delay.
	SlowRequestThreshold = 10 * time.Second
)

// Reasons of the Offloaded condition of a local pod that has no twin, besides v1alpha1.ReasonTwinRefused.
const (
	ReasonNotAllowed  = removal.ReasonNotAllowed  // the pod may not be offloaded
	ReasonPoolRemoved = removal.ReasonPoolRemoved // the pool of the pod's node is no longer offered or borrowed
	ReasonNameTaken   = "NameTakenAtProvider"     // a foreign object has the same name
	// ReasonDelayed means that the provider has neither accepted nor rejected the twin.
	ReasonDelayed = "DelayedByProvider"
)

// ErrForeignObject means that the peer has an object of the same name that is not ours.
var ErrForeignObject = errors.New("an object of that name exists there and was not created by Spillway")

// RejectionReason reports whether err is a rejection, which persists until the object or the peer changes, and returns
// its condition reason.
func RejectionReason(err error) (reason string, rejected bool) {
	if rejection, ok := errors.AsType[*rejectionError](err); ok {
		return rejection.reason, true
	}
	switch {
	case errors.Is(err, ErrForeignObject):
		return ReasonNameTaken, true
	case apierrors.IsForbidden(err), apierrors.IsInvalid(err), apierrors.IsBadRequest(err),
		apierrors.IsRequestEntityTooLargeError(err):
		return v1alpha1.ReasonTwinRefused, true
	}

	return "", false
}

// IsRBACDenied distinguishes missing permissions, which may just have been granted, from a rejection by quota or
// admission. All are Forbidden errors.
func IsRBACDenied(err error) bool {
	return apierrors.IsForbidden(err) && strings.Contains(StatusMessage(err), " cannot ")
}

// StatusMessage returns the API server's message if err has one, and the error text otherwise.
func StatusMessage(err error) string {
	var status apierrors.APIStatus
	if errors.As(err, &status) {
		return status.Status().Message
	}
	return err.Error()
}

// rejectionError is an error that retrying cannot fix, with a reason and a message for the user.
type rejectionError struct{ reason, message string }

func (e *rejectionError) Error() string { return e.message }

// RejectionErrorf returns an error that RejectionReason reports as a rejection with that reason.
func RejectionErrorf(reason, format string, args ...any) error {
	return &rejectionError{reason, fmt.Sprintf(format, args...)}
}
