package pods

import (
	"context"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// A peer may reject a pod permanently, for example through Pod Security admission or a policy engine. If the placer
// then takes the pod back, other pods of its template are kept off the virtual node for longer than usual.

const (
	// RejectionTTL is how long the pods of a rejected template are kept off a node. The provider may have changed its
	// rules by then.
	RejectionTTL = 10 * time.Minute
	// reasonPermanentlyRejected is the Event reason for a pod that is taken back because the peer rejects it.
	reasonPermanentlyRejected = "RefusedForGood"
)

// isPermanentRejection reports whether a rejection is caused by neither quota nor RBAC.
func isPermanentRejection(err error) bool {
	return apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || apierrors.IsRequestEntityTooLargeError(err) ||
		(apierrors.IsForbidden(err) && !core.IsRBACDenied(err) && !strings.Contains(core.StatusMessage(err), "exceeded quota"))
}

// onTemplateRejected records whether the peer's last rejection of a pod's template was permanent.
func (c *Controller) onTemplateRejected(local *corev1.Pod, err error) {
	template, ok := templateOf(local)
	if ok && isPermanentRejection(err) {
		c.rejected.set(template, time.Now().Add(RejectionTTL))
	} else {
		c.rejected.remove(template)
	}
}

// onTemplateAccepted allows a rejected template on the node again, after the peer has accepted one of its pods.
func (c *Controller) onTemplateAccepted(local *corev1.Pod) {
	template, ok := templateOf(local)
	if !ok || !c.rejected.remove(template) {
		return
	}
	if c.takenBack.remove(template) {
		c.home.NotifyOpenChanged()
	}
}

// isPermanentlyRejected reports whether a pod has no twin because the peer rejects its template.
func (c *Controller) isPermanentlyRejected(local *corev1.Pod) bool {
	offloaded := podstatus.Condition(local, v1alpha1.PodConditionOffloaded)
	if offloaded == nil || offloaded.Reason != v1alpha1.ReasonTwinRefused {
		return false
	}
	template, ok := templateOf(local)
	return ok && c.rejected.has(template, time.Now())
}

// handleCreateError reports a rejection by the provider to the user. Other errors are retried with backoff.
func (c *Controller) handleCreateError(ctx context.Context, ns *core.RemoteNamespace, local, twin *corev1.Pod,
	err error) (time.Duration, error) {
	reason, rejected := core.RejectionReason(err)
	k := c.pair.PodKey(local.Namespace, local.Name)
	retries := c.home.Queue.NumRequeues(k)
	if !rejected || (core.IsRBACDenied(err) && retries < core.MaxQuickRetries) {
		if retries >= core.MaxQuickRetries {
			c.reportCreateFailure(ctx, ns, local, err)
		}
		return 0, err
	}

	wait := core.RejectedRetryInterval
	if isShareQuotaExceeded(err) {
		wait = c.quota.add(k)
	}

	c.history.recordRejection(k, twin, time.Now().Add(wait))
	c.onTemplateRejected(local, err)

	message := fmt.Sprintf("%s: %s", local.Spec.NodeName, ns.PeerMessage(err))
	next := planNotOffloaded(local, reason, message, serverclock.Home.Now())
	if err := c.apply(ctx, nil, local, nil, next); err != nil {
		return 0, err
	}
	return wait, nil
}

// RejectedTemplates returns the sorted templates whose pods are kept off a node, and when the first of them expires.
func (c *Controller) RejectedTemplates(node string) ([]Template, time.Time) {
	return c.takenBack.list(node, time.Now())
}
