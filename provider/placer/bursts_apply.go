package placer

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// Default Event reasons, for a Decision without one.
const (
	reasonOverflowed    = "Overflowed"
	reasonNoPeerHasRoom = "NoPeerHasRoom"
)

const (
	// remoteDeletionCost makes controllers delete pods in peers first when they scale down. It is not set on pods that
	// have a deletion cost.
	remoteDeletionCost = "-100"
)

// apply applies decisions in order. A later pass decides again for pods whose write fails.
func (b *burstController) apply(ctx context.Context, g *burstInput, decisions []placement.Decision, w *requeue) {
	var home []placement.Decision
	for _, d := range decisions {
		if b.shouldSkip(d.Pod, w) {
			continue
		}
		d.Message = capitalize(d.Message)
		switch d.Action {
		case placement.Overflow:
			b.overflow(ctx, d, w.now)
		case placement.Admit:
			b.admit(ctx, d)
		case placement.Bind:
			b.bind(ctx, d, w)
		case placement.Wait:
			b.reportWait(d)
		case placement.ComeHome:
			home = append(home, d)
		}
	}
	b.comeHome(ctx, g, home, w)
}

// capitalize converts the first letter to upper case, because the message is also appended to other sentences.
func capitalize(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// shouldSkip reports whether a pod has a pending write, or is backing off after a failed one.
func (b *burstController) shouldSkip(pod *corev1.Pod, w *requeue) bool {
	_, pending := b.expectations[pod.UID]
	at, backingOff := b.retryAt[pod.UID]
	w.at(at)
	return pending || backingOff
}

// admit removes a pod's scheduling gate. That is the usual case, so it records an Event only if the pod is kept at
// home.
func (b *burstController) admit(ctx context.Context, d placement.Decision) {
	if !b.patch(ctx, d.Pod, admitPatch(d)) {
		return
	}
	decisionsTotal.WithLabelValues("admit", d.Peer).Inc()
	if d.Reason == placement.ReasonKeptAtHome {
		b.cfg.Events.Event(d.Pod, corev1.EventTypeWarning, d.Reason, d.Message)
	}
}

func (b *burstController) overflow(ctx context.Context, d placement.Decision, now time.Time) {
	if b.patch(ctx, d.Pod, overflowPatch(d, now)) {
		decisionsTotal.WithLabelValues("overflow", d.Peer).Inc()
		b.cfg.Events.Event(d.Pod, corev1.EventTypeNormal, cmp.Or(d.Reason, reasonOverflowed), d.Message)
	}
}

// reportWait records an Event that explains why a pod waits, unless the message is unchanged.
func (b *burstController) reportWait(d placement.Decision) {
	if b.waitMessages[d.Pod.UID] != d.Message {
		b.waitMessages[d.Pod.UID] = d.Message
		decisionsTotal.WithLabelValues("wait", "").Inc()
		b.cfg.Events.Event(d.Pod, corev1.EventTypeWarning, cmp.Or(d.Reason, reasonNoPeerHasRoom), d.Message)
	}
}

// patch patches a pod unless it has changed since the decision, and reports whether it did.
func (b *burstController) patch(ctx context.Context, pod *corev1.Pod, change podPatch) bool {
	change.Metadata.UID, change.Metadata.ResourceVersion = pod.UID, pod.ResourceVersion
	body, err := json.Marshal(change)
	if err == nil {
		_, err = b.cfg.Client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.MergePatchType, body,
			metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	}
	return b.recordWrite(ctx, pod, "pod not placed", err)
}

// recordWrite records the result of a write to a pod, and reports whether the write succeeded.
func (b *burstController) recordWrite(ctx context.Context, pod *corev1.Pod, failure string, err error) bool {
	now := b.cfg.Clock.Now()
	switch {
	case err == nil:
		b.expectations[pod.UID] = pendingWrite{pod.ResourceVersion, now}
		return true
	case apierrors.IsNotFound(err):
	case apierrors.IsConflict(err):
		b.expectations[pod.UID] = pendingWrite{pod.ResourceVersion, now} // wait for the caches to show the conflicting change
	case ctx.Err() == nil:
		b.retryAt[pod.UID] = now.Add(failedRetryDelay)
		b.cfg.Log.Warn(failure, zap.String("namespace", pod.Namespace), zap.String("name", pod.Name), zap.Error(err))
	}
	return false
}

// podPatch is a JSON merge patch of a pod.
type podPatch struct {
	Metadata struct {
		UID             types.UID         `json:"uid"`
		ResourceVersion string            `json:"resourceVersion"`
		Annotations     map[string]string `json:"annotations,omitempty"`
	} `json:"metadata"`
	Spec map[string]any `json:"spec,omitempty"`
}

// admitPatch removes the scheduling gate, and restricts the pod to home or to a peer if it cannot run elsewhere.
func admitPatch(d placement.Decision) podPatch {
	p := podPatch{Spec: map[string]any{"schedulingGates": otherGates(d.Pod)}}
	if d.Peer != "" {
		p.Spec["nodeSelector"] = map[string]string{v1alpha1.LabelPeer: d.Peer}
	}
	if d.Reason == placement.ReasonKeptAtHome {
		keepAtHome(p.Spec, d.Pod)
	}
	p.Metadata.Annotations = map[string]string{v1alpha1.AnnotationPlacement: d.Message}
	return p
}

// overflowPatch allows a pod on the virtual nodes of a peer. It is a single write, so a crash leaves no partial state.
// A pod that is over a threshold or requires the peer is also restricted to it, which is possible only for gated pods.
func overflowPatch(d placement.Decision, now time.Time) podPatch {
	p := podPatch{Spec: map[string]any{"tolerations": policy.ToleratePeer(d.Pod.Spec.Tolerations, d.Peer)}}
	if placement.Gated(d.Pod) {
		p.Spec["schedulingGates"] = otherGates(d.Pod)
	}
	if d.Reason == placement.ReasonOverThreshold || d.Reason == placement.ReasonRequiresPeer {
		p.Spec["nodeSelector"] = map[string]string{v1alpha1.LabelPeer: d.Peer}
	}
	sent := placement.AppendBurst(d.Pod.Annotations[v1alpha1.AnnotationBurst], d.Peer, now)
	p.Metadata.Annotations = map[string]string{v1alpha1.AnnotationBurst: sent, v1alpha1.AnnotationPlacement: d.Message}
	if _, hasCost := d.Pod.Annotations[corev1.PodDeletionCost]; !hasCost {
		p.Metadata.Annotations[corev1.PodDeletionCost] = remoteDeletionCost
	}
	return p
}
