package pods

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// A peer may reject a pod permanently, for example through Pod Security admission or a policy engine. If the pod can
// run elsewhere, it is evicted, and other pods of its template are kept off the virtual node.

const (
	// RejectionTTL is how long the pods of a rejected template are kept off a node. The provider may have changed its
	// rules by then.
	RejectionTTL = 10 * time.Minute
	// reasonPermanentlyRejected is the Event reason for a pod that is evicted because the peer rejects it.
	reasonPermanentlyRejected = "RefusedForGood"
	// labelType and virtualKubelet form the label that the virtual nodes of all projects have.
	labelType      = "type"
	virtualKubelet = "virtual-kubelet"
)

// isPermanentRejection reports whether a rejection is caused by neither quota nor RBAC.
func isPermanentRejection(err error) bool {
	return apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || apierrors.IsRequestEntityTooLargeError(err) ||
		(apierrors.IsForbidden(err) && !core.IsRBACDenied(err) && !strings.Contains(core.StatusMessage(err), "exceeded quota"))
}

// onRepeatedRejection keeps the pods of a permanently rejected template off the node, if they can run elsewhere.
func (c *Controller) onRepeatedRejection(local *corev1.Pod, err error) {
	template, ok := templateOf(local)
	if !ok || !isPermanentRejection(err) || !isMovable(local) || !c.fitsElsewhere(local) {
		return
	}
	if now := time.Now(); !c.rejected.has(template, now) {
		c.rejected.set(template, now.Add(RejectionTTL))
		c.home.NotifyOpenChanged()
	}
}

// onTemplateAccepted allows a pod's template on the node again, after the peer has accepted the pod.
func (c *Controller) onTemplateAccepted(local *corev1.Pod) {
	if template, ok := templateOf(local); ok && c.rejected.remove(template) {
		c.home.NotifyOpenChanged()
	}
}

// isMovable reports whether a rejected pod may be replaced. Bursting handles the pods that it has placed by itself.
func isMovable(local *corev1.Pod) bool {
	return isReplaceable(local) && !isBurst(local)
}

// isPermanentlyRejected reports whether a pod without a twin is to be evicted because the peer rejects its template.
func (c *Controller) isPermanentlyRejected(local *corev1.Pod) bool {
	offloaded := podstatus.Condition(local, v1alpha1.PodConditionOffloaded)
	if offloaded == nil || offloaded.Reason != v1alpha1.ReasonTwinRefused || !isMovable(local) || isJobPod(local) {
		return false
	}
	template, ok := templateOf(local)
	return ok && c.rejected.has(template, time.Now())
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
		for _, node := range append(slices.Collect(maps.Keys(o.State().Pools)), o.Config.Node) {
			fits, err := affinity.Match(assumedNode(o, node, local))
			found = found || (err == nil && fits && !o.Pool(node).Removed)
		}
	})
	return found
}

// assumedNode returns a virtual node with the labels that are known without reading it. It is assumed to be large
// enough for the pod.
func assumedNode(p *core.Pair, node string, local *corev1.Pod) *corev1.Node {
	labels := map[string]string{
		v1alpha1.LabelPeer: p.Config.Peer, v1alpha1.LabelPeerPrefix + p.Config.Peer: "", labelType: virtualKubelet,
		corev1.LabelHostname: node, corev1.LabelOSStable: string(corev1.Linux),
	}
	if pool := p.Pool(node).Name; pool != "" {
		labels[v1alpha1.LabelPool] = pool
	}

	for _, term := range requiredNodeTerms(&local.Spec) {
		for _, r := range term.MatchExpressions {
			if nodepool.IsSizeLabel(r.Key) {
				labels[r.Key] = strconv.FormatInt(math.MaxInt64, 10)
			}
		}
	}
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node, Labels: labels}}
}

// requiredNodeTerms returns the terms of a pod's required node affinity, which are ORed.
func requiredNodeTerms(spec *corev1.PodSpec) []corev1.NodeSelectorTerm {
	if spec.Affinity == nil || spec.Affinity.NodeAffinity == nil ||
		spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return nil
	}
	return spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms
}

// requiresVirtualNode reports whether a pod can run only on virtual nodes.
func (c *Controller) requiresVirtualNode(spec *corev1.PodSpec) bool {
	selector := spec.NodeSelector
	if selector[v1alpha1.LabelPeer] != "" || selector[v1alpha1.LabelPool] != "" || selector[labelType] == virtualKubelet ||
		c.pair.Pods.HasNode(selector[corev1.LabelHostname]) {
		return true
	}
	terms := requiredNodeTerms(spec)
	return len(terms) > 0 && !slices.ContainsFunc(terms, func(t corev1.NodeSelectorTerm) bool {
		return !slices.ContainsFunc(t.MatchExpressions, c.matchesOnlyVirtualNodes)
	})
}

func (c *Controller) matchesOnlyVirtualNodes(r corev1.NodeSelectorRequirement) bool {
	in := r.Operator == corev1.NodeSelectorOpIn
	switch r.Key {
	case v1alpha1.LabelPeer, v1alpha1.LabelPool:
		return in || r.Operator == corev1.NodeSelectorOpExists
	case labelType:
		return in && slices.Equal(r.Values, []string{virtualKubelet})
	case corev1.LabelHostname:
		return in && !slices.ContainsFunc(r.Values, func(node string) bool { return !c.pair.Pods.HasNode(node) })
	}
	return false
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

	repeated := c.history.wasRejected(k, twin)
	c.history.recordRejection(k, twin, time.Now().Add(wait))
	if repeated {
		// the first rejection may be transient, for example while the provider changes its terms
		c.onRepeatedRejection(local, err)
	}

	message := fmt.Sprintf("%s: %s", local.Spec.NodeName, ns.PeerMessage(err))
	next := planNotOffloaded(local, reason, message, serverclock.Home.Now())
	if err := c.apply(ctx, nil, local, nil, next); err != nil {
		return 0, err
	}
	return wait, nil
}

// RejectedTemplates returns the sorted templates whose pods are kept off a node, and when the first of them expires.
func (c *Controller) RejectedTemplates(node string) ([]Template, time.Time) {
	return listTemplates(node, time.Now(), &c.rejected, &c.takenBack)
}
