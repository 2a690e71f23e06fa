package pods

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/twinresult"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// A twin can finish and be deleted before its status is copied. Its result then comes from the watch, if that has
// delivered it, or else from the provider's record: see package twinresult.

const (
	// recordTimeout is how long the provider may take to write the record of a twin that has vanished.
	recordTimeout = 3 * time.Second
	// creationSlack covers the error of comparing a creation timestamp with this process's clock.
	creationSlack = 2 * time.Second
)

// resultState is what this process knows about the result of one local pod.
type resultState struct {
	uid          types.UID
	status       *corev1.PodStatus // the final status of its twin; nil if unknown
	hadTwin      bool              // a twin was seen, or may have been created
	twinVersion  string            // the twin's last known resourceVersion; empty once its deletion was seen
	noRecord     bool              // the provider has had no record since
	missingSince time.Time         // when the record was first found missing
}

// awaitsResult reports whether a local pod, which may be nil, runs to completion and has not completed yet.
func awaitsResult(local *corev1.Pod) bool {
	if local == nil || podstatus.IsTerminal(local) {
		return false
	}
	return local.Spec.RestartPolicy == corev1.RestartPolicyNever || local.Spec.RestartPolicy == corev1.RestartPolicyOnFailure
}

// updateResult changes the resultState of a pod, and returns the state before.
func (c *Controller) updateResult(local *corev1.Pod, change func(*resultState)) (before resultState) {
	k := c.pair.PodKey(local.Namespace, local.Name)
	c.history.update(k, func(w *podWrites) {
		if w.result.uid != local.UID {
			w.result = resultState{uid: local.UID}
		}
		before = w.result
		change(&w.result)
	})
	c.forgetIfDeleted(k)
	return before
}

// expectResult records that a pod may have a twin, so that the provider's record is read if the twin is missing.
func (c *Controller) expectResult(local *corev1.Pod) {
	if awaitsResult(local) {
		c.updateResult(local, func(s *resultState) {
			*s = resultState{uid: s.uid, status: s.status, hadTwin: true, twinVersion: s.twinVersion}
		})
	}
}

// observeResult is called with each state of a twin that the watch delivers, and remembers a final status.
func (c *Controller) observeResult(namespace string, twin *corev1.Pod) {
	local, _ := c.pair.Pods.Get(namespace, twin.Name)
	if !awaitsResult(local) || local.UID != core.OriginUID(twin) {
		return
	}

	c.expectResult(local)
	c.updateResult(local, func(s *resultState) {
		s.twinVersion = twin.ResourceVersion
		if twin.DeletionTimestamp != nil {
			s.twinVersion = ""
		}
		if twinresult.HasFinished(twin) {
			s.status = twinresult.FinalStatus(twin)
		}
	})
}

// forgetResult frees the remembered status of a pod that has just reported it. Either pod may be nil.
func (c *Controller) forgetResult(before, after *corev1.Pod) {
	if awaitsResult(before) && after != nil && podstatus.IsTerminal(after) {
		c.updateResult(after, func(s *resultState) { s.status = nil })
	}
}

// deletedTwinResult returns the status with which a pod's twin had finished before it was deleted, or nil. If wait is not
// 0, the answer is not known yet.
func (c *Controller) deletedTwinResult(ctx context.Context, ns *core.RemoteNamespace, local, twin *corev1.Pod,
	env planEnv) (status *corev1.PodStatus, wait time.Duration, err error) {
	twinDeleted := twin == nil || (twin.DeletionTimestamp != nil && podstatus.IsTerminal(twin))
	if !awaitsResult(local) || !twinDeleted {
		return nil, 0, nil
	}

	// noRecord is set before the read, so that a twin's event during the read clears it.
	state := c.updateResult(local, func(s *resultState) { s.noRecord = !env.peerLost })
	if current, _ := c.pair.Pods.Get(local.Namespace, local.Name); !awaitsResult(current) {
		return nil, statusDebounce, nil // local is stale, and forgetResult may have dropped the status that it lacks
	}

	predatesProcess := local.CreationTimestamp.Time.Before(c.started.Add(env.clockSkew + creationSlack))
	mayHaveRecord := !state.noRecord && (state.hadTwin || predatesProcess)
	if state.status != nil || !mayHaveRecord || env.peerLost {
		return state.status, 0, nil
	}

	status, err = c.readRecord(ctx, ns, local.UID)
	missedDeletion := twin == nil && state.twinVersion != ""
	if status == nil && err == nil && missedDeletion && state.missingSince.IsZero() {
		status, err = replayResult(ctx, c.pair.Config.Remote.CoreV1().Pods(ns.Remote), local, state.twinVersion)
	}

	vanished := twin == nil && env.deletionCause == nil && core.HasStarted(local) && local.DeletionTimestamp == nil
	c.updateResult(local, func(s *resultState) {
		switch {
		case err != nil:
			s.noRecord = false
		case status != nil:
			s.status = status
		case vanished:
			wait = s.awaitRecord(env.now)
		}
	})
	return status, wait, err
}

// awaitRecord returns how much longer a missing record may take to appear.
func (s *resultState) awaitRecord(now time.Time) time.Duration {
	if s.missingSince.IsZero() {
		s.missingSince = now
	}

	wait := max(s.missingSince.Add(recordTimeout).Sub(now), 0)
	s.noRecord = wait == 0
	return wait
}

// readRecord returns the status that the provider has recorded for a local pod, or nil.
func (c *Controller) readRecord(ctx context.Context, ns *core.RemoteNamespace, uid types.UID) (*corev1.PodStatus, error) {
	name := twinresult.ConfigMapName(uid)
	cm, err := c.pair.Config.Remote.CoreV1().ConfigMaps(ns.Remote).Get(ctx, name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err), apierrors.IsForbidden(err): // a terminating namespace loses its RoleBinding
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("get ConfigMap %s/%s on %s: %w", ns.Remote, name, c.pair.Config.Node, err)
	case cm.Labels[v1alpha1.LabelOrigin] != "": // the copy of a user's ConfigMap must not set a pod's status
		return nil, nil
	}
	return twinresult.Status(cm.Data[string(uid)]), nil
}

// planResult reports the status with which a deleted twin had finished.
func planResult(local *corev1.Pod, env planEnv) step {
	twin := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: env.RemoteNamespace}, Status: *env.result}
	twin.Status.ObservedGeneration = 0 // it refers to a spec that is gone
	return planStatus(local, translate.PodStatus(local, twin, env.Env))
}

// planFinished copies the status of a terminal twin to its terminal local pod. It then tells the provider that the result
// has arrived, because the provider cannot see who deletes a twin, and would otherwise record every result.
func planFinished(local, twin *corev1.Pod, env planEnv) step {
	s := planStatus(local, translate.PodStatus(local, twin, env.Env))
	kept := metav1.HasAnnotation(twin.ObjectMeta, v1alpha1.AnnotationKeepResult) && twinresult.HasFinished(twin)
	if s.kind != core.StepNone || s.err != nil || !kept || slices.Contains(env.Skip, "") {
		return s
	}

	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q,"annotations":{%q:null}}}`, twin.UID, v1alpha1.AnnotationKeepResult)
	return step{kind: core.StepPatch, patch: patch}
}
