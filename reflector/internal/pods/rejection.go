package pods

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/spillway-dev/spillway/internal/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// A peer may reject a pod permanently, for example through Pod Security admission or a policy engine. If the pod can
// run elsewhere, it is evicted, and other pods of its template are kept off the virtual node.

const (
	// RejectionTTL is how long the pods of a rejected template are kept off a peer. The provider may have changed its
	// rules by then.
	RejectionTTL = 10 * time.Minute
	// maxRejectedTemplates limits the tracked templates. The oldest is dropped first.
	maxRejectedTemplates = 50
	// reasonPermanentlyRejected is the Event reason for a pod that is evicted because the peer rejects it.
	reasonPermanentlyRejected = "RefusedForGood"
	// labelType and virtualKubelet form the label that the virtual nodes of all projects have.
	labelType, virtualKubelet = "type", "virtual-kubelet"
)

// Template identifies the pods of one pod template by the label that their controller sets.
type Template struct{ Namespace, Label, Value string }

func templateOf(pod *corev1.Pod) (Template, bool) {
	for _, label := range [...]string{appsv1.DefaultDeploymentUniqueLabelKey, appsv1.ControllerRevisionHashLabelKey,
		batchv1.ControllerUidLabel} {
		if value := pod.Labels[label]; value != "" {
			return Template{pod.Namespace, label, value}, true
		}
	}
	return Template{}, false
}

// rejectedTemplates has the templates that a peer rejects, with their expiry times. The zero value is ready to use. It
// is safe for concurrent use.
type rejectedTemplates struct {
	mu    sync.Mutex
	until map[Template]time.Time // guarded by mu
}

// add records a template, and reports whether it is new.
func (r *rejectedTemplates) add(t Template, now time.Time) (added bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.until == nil {
		r.until = map[Template]time.Time{}
	}
	if now.Before(r.until[t]) {
		return false
	}
	r.until[t] = now.Add(RejectionTTL)
	if len(r.until) > maxRejectedTemplates {
		oldest := t
		for other, until := range r.until {
			if until.Before(r.until[oldest]) {
				oldest = other
			}
		}
		delete(r.until, oldest)
	}
	return true
}

// list returns the sorted templates and the earliest expiry time, which is zero if there are none.
func (r *rejectedTemplates) list(now time.Time) (all []Template, next time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for t, until := range r.until {
		if !now.Before(until) {
			delete(r.until, t)
			continue
		}
		all = append(all, t)
		if next.IsZero() || until.Before(next) {
			next = until
		}
	}
	slices.SortFunc(all, func(a, b Template) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Label, b.Label), strings.Compare(a.Value, b.Value))
	})
	return all, next
}

// isPermanentRejection reports whether a rejection is caused by neither quota nor RBAC.
func isPermanentRejection(err error) bool {
	return apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || apierrors.IsRequestEntityTooLargeError(err) ||
		apierrors.IsForbidden(err) && !core.IsRBACDenied(err) && !strings.Contains(core.StatusMessage(err), "exceeded quota")
}

// onRepeatedRejection keeps the pods of a permanently rejected template off the node, if they can run elsewhere.
func (c *Controller) onRepeatedRejection(local *corev1.Pod, err error) {
	template, ok := templateOf(local)
	if !ok || !isPermanentRejection(err) || !isMovable(local) || !c.fitsElsewhere(local) {
		return
	}
	if c.rejected.add(template, time.Now()) {
		c.home.NotifyOpenChanged()
	}
}

// onTemplateAccepted allows a pod's template on the node again, after the peer has accepted the pod.
func (c *Controller) onTemplateAccepted(local *corev1.Pod) {
	if template, ok := templateOf(local); ok && c.rejected.remove(template) {
		c.home.NotifyOpenChanged()
	}
}

// remove deletes a template, and reports whether it was present.
func (r *rejectedTemplates) remove(t Template) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, found := r.until[t]
	delete(r.until, t)
	return found
}

// isMovable reports whether a rejected pod may be replaced. Bursting handles the pods that it has placed by itself.
func isMovable(local *corev1.Pod) bool {
	_, burst := local.Annotations[v1alpha1.AnnotationBurst]
	return isReplaceable(local) && !burst
}

// isPermanentlyRejected reports whether a pod without a twin is to be evicted because the peer rejects its template.
func (c *Controller) isPermanentlyRejected(local *corev1.Pod) bool {
	offloaded := translate.Condition(local.Status.Conditions, v1alpha1.PodConditionOffloaded)
	if offloaded == nil || offloaded.Reason != core.ReasonRefused || !isMovable(local) || isJobPod(local) {
		return false
	}
	template, ok := templateOf(local)
	return ok && c.rejected.has(template, time.Now())
}

func (r *rejectedTemplates) has(t Template, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return now.Before(r.until[t])
}

// isJobPod reports whether a Job controls a pod. A Job would count an evicted pod as failed.
func isJobPod(local *corev1.Pod) bool {
	controller := metav1.GetControllerOfNoCopy(local)
	return controller != nil && controller.Kind == "Job"
}

// fitsElsewhere reports whether a pod's node selector and affinity allow a real node or another peer.
func (c *Controller) fitsElsewhere(local *corev1.Pod) bool {
	if !c.requiresVirtualNode(&local.Spec) {
		return true
	}
	found := false
	affinity := nodeaffinity.GetRequiredNodeAffinity(local)
	c.home.ForEachPair(func(o *core.Pair) {
		if o == c.pair || o.Config.Peer == c.pair.Config.Peer || o.IsLost() {
			return
		}
		fits, err := affinity.Match(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: o.Config.Node, Labels: map[string]string{
			v1alpha1.LabelPeer: o.Config.Peer, labelType: virtualKubelet, corev1.LabelHostname: o.Config.Node,
			corev1.LabelOSStable:                     string(corev1.Linux),
			v1alpha1.LabelPeerPrefix + o.Config.Peer: "",
		}}})
		found = found || err == nil && fits
	})
	return found
}

// requiresVirtualNode reports whether a pod can run only on virtual nodes.
func (c *Controller) requiresVirtualNode(spec *corev1.PodSpec) bool {
	selector := spec.NodeSelector
	if selector[v1alpha1.LabelPeer] != "" || selector[labelType] == virtualKubelet || selector[corev1.LabelHostname] == c.pair.Config.Node {
		return true
	}
	if spec.Affinity == nil || spec.Affinity.NodeAffinity == nil ||
		spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return false
	}
	terms := spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms // terms are ORed
	return !slices.ContainsFunc(terms, func(t corev1.NodeSelectorTerm) bool {
		return !slices.ContainsFunc(t.MatchExpressions, c.matchesOnlyVirtualNodes)
	})
}

func (c *Controller) matchesOnlyVirtualNodes(r corev1.NodeSelectorRequirement) bool {
	in := r.Operator == corev1.NodeSelectorOpIn
	switch r.Key {
	case v1alpha1.LabelPeer:
		return in || r.Operator == corev1.NodeSelectorOpExists
	case labelType:
		return in && slices.Equal(r.Values, []string{virtualKubelet})
	case corev1.LabelHostname:
		return in && slices.Equal(r.Values, []string{c.pair.Config.Node})
	}
	return false
}

// handleCreateError reports a rejection by the provider to the user. Other errors are retried with backoff.
func (c *Controller) handleCreateError(ctx context.Context, ns *core.RemoteNamespace, local, twin *corev1.Pod,
	err error) (time.Duration, error) {
	reason, rejected := core.RejectionReason(err)
	k := c.pair.PodKey(local.Namespace, local.Name)
	retries := c.home.Queue.NumRequeues(k)
	if !rejected || core.IsRBACDenied(err) && retries < core.MaxQuickRetries {
		if retries >= core.MaxQuickRetries {
			c.reportCreateFailure(ctx, ns, local, err)
		}
		return 0, err
	}
	wait := core.RejectedRetryInterval
	if isShareQuotaExceeded(err) {
		wait = c.quota.add(k)
	}
	repeated := c.history.wasRejected(k, twin)
	c.history.recordRejection(k, twin, time.Now().Add(wait))
	if repeated {
		// the first rejection may be transient, for example while the provider changes its terms
		c.onRepeatedRejection(local, err)
	}
	message := fmt.Sprintf("%s: %s", c.pair.Config.Node, ns.PeerMessage(err))
	next := planNotOffloaded(local, reason, message, serverclock.Home.Now())
	if err := c.apply(ctx, nil, local, nil, next); err != nil {
		return 0, err
	}
	return wait, nil
}

// RejectedTemplates returns the templates that the peer rejects, and when the first of them expires.
func (c *Controller) RejectedTemplates() ([]Template, time.Time) {
	return c.rejected.list(time.Now())
}
