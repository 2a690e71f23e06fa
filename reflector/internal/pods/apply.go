package pods

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// needsPeer reports whether the step sends a request to the peer.
func (s step) needsPeer() bool {
	switch s.kind {
	case core.StepCreate, core.StepPatch, core.StepDeleteTwin:
		return true
	}
	return s.confirmTwinGone
}

// apply performs a step and records it, unless the same step was just performed.
func (c *Controller) apply(ctx context.Context, ns *core.RemoteNamespace, local, twin *corev1.Pod, next step) error {
	now := time.Now()
	start := c.changeReadTime(next, twin, now)
	if local == nil || next.kind == core.StepNone {
		err := c.execute(ctx, ns, local, twin, next)
		c.pair.RecordPodStep(c.keyOf(ns, local, twin), next.kind, start, err)
		return err
	}

	k := c.pair.PodKey(local.Namespace, local.Name)
	current := newAppliedStep(next, local, twin, now)
	if c.history.isDuplicate(k, current) {
		c.home.Queue.AddAfter(k, core.ExpectationsTimeout)
		return nil
	}

	// The deletion of a pod drops its history, possibly after this reconcile has read the pod.
	if _, exists := c.pair.Pods.Get(k.Namespace, k.Name); !exists && next.kind == core.StepEvict {
		return nil
	}

	err := c.execute(c.traceStepStart(ctx, next, local), ns, local, twin, next)
	c.pair.RecordPodStep(k, next.kind, start, err)
	if err == nil {
		c.traceStepDone(next, local, twin)
		c.history.recordStep(k, current)
		c.forgetIfDeleted(k)
	}
	return err
}

// keyOf returns the key of a local pod, or of the local pod of a twin.
func (c *Controller) keyOf(ns *core.RemoteNamespace, local, twin *corev1.Pod) core.Key {
	switch {
	case local != nil:
		return c.pair.PodKey(local.Namespace, local.Name)
	case twin != nil:
		return c.pair.PodKey(ns.Local, twin.Name)
	}
	return core.Key{}
}

// execute sends the step's write, after the live read that the step requires.
func (c *Controller) execute(ctx context.Context, ns *core.RemoteNamespace, local, twin *corev1.Pod, next step) error {
	if next.confirmTwinGone {
		if exists, err := c.twinExists(ctx, ns, local); err != nil || exists {
			return err // if the twin exists, the watch will report it
		}
	}
	if next.confirmLocalGone != "" {
		if exists, err := c.localExists(ctx, ns.Local, twin.Name, next.confirmLocalGone); err != nil || exists {
			return err
		}
	}

	switch next.kind {
	case core.StepCreate:
		defer c.reportIfSlow(ctx, local)()
		return c.createTwin(ctx, ns, local, next)
	case core.StepPatch:
		return c.patchTwin(ctx, local, twin, next)
	case core.StepDeleteTwin:
		return c.deleteTwin(ctx, twin, next)
	case core.StepSetStatus:
		if next.reason != "" {
			c.home.Config.Events.Event(local, corev1.EventTypeWarning, next.reason, next.message)
		}
		return c.patchLocal(ctx, local, types.StrategicMergePatchType, next.patch, "status")
	case core.StepHold, core.StepPatchLocal:
		return c.patchLocal(ctx, local, types.MergePatchType, next.patch)
	case core.StepEvict:
		return c.evict(ctx, local, next)
	case core.StepDeleteLocal:
		if next.reason != "" {
			c.home.Config.Events.Event(local, corev1.EventTypeWarning, next.reason, next.message)
		}
		return c.deleteLocal(ctx, local)
	}

	return nil
}

func (c *Controller) createTwin(ctx context.Context, ns *core.RemoteNamespace, local *corev1.Pod, next step) error {
	var sent, stored *corev1.Pod
	twin := next.twin
	err := c.writeWithSCCFallback(local.Namespace, twin, func(pod *corev1.Pod) (err error) {
		if err := c.checkEssentialFields(ctx, pod); err != nil {
			return err
		}

		if next.markUsed != nil { // a twin that the peer refuses uses no volume
			_, err := c.pair.Config.Remote.CoreV1().Pods(pod.Namespace).Create(ctx, pod,
				metav1.CreateOptions{FieldManager: core.FieldManager, DryRun: []string{metav1.DryRunAll}})
			if err == nil || apierrors.IsAlreadyExists(err) {
				err = next.markUsed(ctx)
			}
			if err != nil {
				return err
			}
		}

		sent = pod
		stored, err = c.pair.Config.Remote.CoreV1().Pods(pod.Namespace).Create(ctx, pod,
			metav1.CreateOptions{FieldManager: core.FieldManager})
		return err
	})
	if apierrors.IsAlreadyExists(err) {
		stored, err = c.adopt(ctx, local, twin)
	} else if err == nil {
		c.recordAdmissionChanges(ctx, local, stored, "", translate.SubresourceResize)
	}
	if err != nil {
		return fmt.Errorf("create pod %s/%s on %s: %w", twin.Namespace, twin.Name, c.pair.Config.Node, err)
	}

	c.reportDroppedFields(ns, local, sent, stored)
	c.checkEventsAnnotation(local)
	if message := c.twinDeletion(local.UID).message; message != "" {
		c.home.Config.Events.Eventf(local, corev1.EventTypeNormal, reasonTwinRecreated,
			"%s terminated this pod and has recreated it: %s", local.Spec.NodeName, message)
	}

	c.forgetTwinDeleted(local.UID)
	return nil
}

// adopt handles AlreadyExists. It returns the existing pod if that is our twin and not cached yet. The terminating twin
// of an earlier pod causes a retry, and a foreign pod is left alone.
func (c *Controller) adopt(ctx context.Context, local, twin *corev1.Pod) (*corev1.Pod, error) {
	have, err := c.pair.Config.Remote.CoreV1().Pods(twin.Namespace).Get(ctx, twin.Name, metav1.GetOptions{})
	switch {
	case err != nil:
		return nil, err
	case have.Labels[v1alpha1.LabelOrigin] != c.home.Config.Origin:
		return nil, core.ErrForeignObject
	case core.OriginUID(have) != local.UID:
		return nil, fmt.Errorf("the twin of an earlier pod, uid %s, still exists", core.OriginUID(have))
	}
	return have, nil
}

func (c *Controller) patchTwin(ctx context.Context, local, twin *corev1.Pod, next step) error {
	var stored *corev1.Pod
	var err error
	if next.subresource == translate.SubresourceEphemeralContainers {
		err = c.addEphemeralContainer(ctx, local, twin, next.patch)
	} else {
		stored, err = c.sendPatch(ctx, twin, next.patch, next.subresource)
		err = checkResizeSupported(next.subresource, err)
	}
	switch {
	case apierrors.IsNotFound(err):
		return nil
	case err != nil:
		return fmt.Errorf("patch pod %s/%s on %s: %w", twin.Namespace, twin.Name, c.pair.Config.Node, err)
	}

	if next.subresource != translate.SubresourceEphemeralContainers {
		c.recordAdmissionChanges(ctx, local, stored, next.subresource)
	}
	return nil
}

func (c *Controller) sendPatch(ctx context.Context, twin *corev1.Pod, patch []byte, subresource string) (*corev1.Pod, error) {
	var subresources []string
	if subresource != "" {
		subresources = []string{subresource}
	}
	return c.pair.Config.Remote.CoreV1().Pods(twin.Namespace).Patch(ctx, twin.Name, types.StrategicMergePatchType, patch,
		metav1.PatchOptions{FieldManager: core.FieldManager}, subresources...)
}

// recordAdmissionChanges annotates a twin with the fields that the provider's admission has just changed. If that
// fails, the desired values are sent once more and recorded then.
func (c *Controller) recordAdmissionChanges(ctx context.Context, local, stored *corev1.Pod, subresources ...string) {
	patch, err := translate.Declined(local, stored, subresources...)
	if err == nil && patch != nil {
		_, err = c.sendPatch(ctx, stored, patch, "")
	}
	if err != nil {
		c.home.Config.Log.Debug("cannot record the provider's admission changes on the twin",
			zap.String("namespace", local.Namespace), zap.String("name", local.Name), zap.Error(err))
	}
}

func (c *Controller) deleteTwin(ctx context.Context, twin *corev1.Pod, next step) error {
	seconds := int64(next.gracePeriod.Seconds())
	preconditions := metav1.NewUIDPreconditions(string(twin.UID))
	if next.ifUnchanged {
		preconditions.ResourceVersion = &twin.ResourceVersion
	}

	err := c.pair.Config.Remote.CoreV1().Pods(twin.Namespace).Delete(ctx, twin.Name, metav1.DeleteOptions{
		GracePeriodSeconds: &seconds, Preconditions: preconditions,
	})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("delete pod %s/%s on %s: %w", twin.Namespace, twin.Name, c.pair.Config.Node, err)
	}
	return nil
}

func (c *Controller) patchLocal(ctx context.Context, local *corev1.Pod, kind types.PatchType, patch []byte, subresources ...string) error {
	_, err := c.home.Config.Client.CoreV1().Pods(local.Namespace).Patch(ctx, local.Name, kind, patch,
		metav1.PatchOptions{FieldManager: core.FieldManager}, subresources...)
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("patch pod %s/%s: %w", local.Namespace, local.Name, err)
	}
	return nil
}

func (c *Controller) deleteLocal(ctx context.Context, local *corev1.Pod) error {
	err := eviction.Remove(ctx, c.home.Config.Client, removal.Step{Pod: local, Method: removal.ForceDelete})
	if err != nil && !eviction.IsObsolete(err) {
		return fmt.Errorf("delete pod %s/%s: %w", local.Namespace, local.Name, err)
	}
	return nil
}

// twinExists checks with a live read whether the local pod has a twin.
func (c *Controller) twinExists(ctx context.Context, ns *core.RemoteNamespace, local *corev1.Pod) (bool, error) {
	twin, err := c.pair.Config.Remote.CoreV1().Pods(ns.Remote).Get(ctx, local.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("get pod %s/%s on %s: %w", ns.Remote, local.Name, c.pair.Config.Node, err)
	}
	return twin.Labels[v1alpha1.LabelOrigin] == c.home.Config.Origin && core.OriginUID(twin) == local.UID, nil
}

// localExists checks with a live read whether the local pod with this UID exists.
func (c *Controller) localExists(ctx context.Context, namespace, name string, uid types.UID) (bool, error) {
	local, err := c.home.Config.Client.CoreV1().Pods(namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("get pod %s/%s: %w", namespace, name, err)
	}
	return local.UID == uid, nil
}

// changeReadTime returns the fallback start time for the latency of a step, used if no handler has recorded the change
// yet. It is zero for local writes that no remote change has caused, because there is no twin or the peer is lost.
func (c *Controller) changeReadTime(next step, twin *corev1.Pod, now time.Time) time.Time {
	if (!next.needsPeer() && c.pair.IsLost()) || (next.kind == core.StepSetStatus && twin == nil) {
		return time.Time{}
	}
	return now
}

// checkEventsAnnotation warns about an unsupported value of the annotation v1alpha1.KeyEvents.
func (c *Controller) checkEventsAnnotation(local *corev1.Pod) {
	if value, set := local.Annotations[v1alpha1.KeyEvents]; set && !translate.WantsAllEvents(local) {
		c.home.Config.Events.Eventf(local, corev1.EventTypeWarning, "UnsupportedValue",
			"the annotation %s has no effect: its only value is %s, not %.64q",
			v1alpha1.KeyEvents, v1alpha1.EventsAll, value)
	}
}
