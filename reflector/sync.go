package reflector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const (
	// requestTimeout bounds API requests at home, except watches.
	requestTimeout = 15 * time.Second
	// rejectedRetryInterval is how long an object waits after the provider has rejected it.
	rejectedRetryInterval = 30 * time.Second
	// maxQuickRetries is how often an RBAC denial is retried before it is reported. New permissions take some
	// milliseconds to reach every part of an API server.
	maxQuickRetries = 6
	// fieldManager is the field manager of all writes.
	fieldManager = translate.FieldManager
)

// errForeignObject means that the peer has an object of the same name that is not ours.
var errForeignObject = errors.New("an object of that name exists there and was not created by Spillway")

// reconcile performs the next step for a key, once all caches have synced. It returns when to requeue the key (0:
// never), or an error to retry with backoff.
func (p *Pair) reconcile(ctx context.Context, k key) (time.Duration, error) {
	if !p.home.hasSynced() || !p.pods.HasSynced() {
		return time.Second / 10, nil
	}
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	p.changes.beginReconcile(k)
	switch {
	case k.kind == kindPod:
		return p.reconcilePod(ctx, k)
	case p.isLoadingPods(k.namespace):
		return reloadInterval, nil
	case k.kind == kindToken:
		return p.reconcileToken(ctx, k)
	}
	return p.reconcileObject(ctx, k)
}

func (p *Pair) reconcilePod(ctx context.Context, k key) (time.Duration, error) {
	local, _ := p.pods.Get(k.namespace, k.name)
	switch {
	case local == nil:
		p.home.budget.release(key{kind: kindPod, namespace: k.namespace, name: k.name}) // a worker may have reserved it during the deletion
	case Idle(local):
		return p.reconcileIdle(ctx, local)
	case isStub(local) && p.reservePod(local, stubCost(local)):
		return reloadInterval, p.loadPod(ctx, local)
	}
	s := p.namespace(k.namespace)
	if s == nil || !s.synced.Load() {
		return p.reconcileWithoutNamespace(ctx, local)
	}
	twin, _ := s.twins.Get(s.remote, k.name)
	if local != nil && twin != nil && isStub(local) && originUID(twin) == local.UID {
		return reloadInterval, nil
	}
	env := p.podEnv(s, local, twin)
	next, requeueAfter := p.planPod(s, k, local, twin, env)
	if next.err != nil {
		p.home.cfg.Log.Error("cannot plan the next step for a pod", zap.String("node", p.cfg.Node),
			zap.String("namespace", k.namespace), zap.String("name", k.name), zap.Error(next.err))
		return 0, nil
	}
	if next.requeueAfter > 0 {
		return next.requeueAfter, nil
	}
	if wait := p.throttle(k, next, env.now); wait > 0 {
		p.metrics.steps[next.kind].deferred.Inc()
		return earliest(wait, requeueAfter), nil
	}
	if env.peerLost && next.needsPeer() {
		p.metrics.steps[next.kind].deferred.Inc()
		return requeueAfter, nil // Pair.Set requeues the key when the peer is back
	}
	if next.kind == stepNone && env.waitFor == "" {
		p.changes.discard(k)
	}
	defer p.forgetIfDeleted(k)
	err := p.apply(ctx, s, local, twin, next)
	if err == nil {
		p.expectations.recordPatch(k, next, env.now)
		if next.kind == stepCreate {
			p.onTwinCreated(k, local, env.now)
		}
		return requeueAfter, nil
	}
	if next.kind == stepCreate {
		wait, err := p.handleCreateError(ctx, s, local, next.twin, err)
		return earliest(wait, requeueAfter), err
	}
	if reason, rejected := rejectionReason(err); rejected && next.kind == stepPatch {
		p.expectations.recordPatch(k, next, env.now)
		p.home.cfg.Events.Event(local, corev1.EventTypeWarning, reason, fmt.Sprintf("%s: %s", p.cfg.Node, s.peerMessage(err)))
		return statusDebounce, nil // the status must not wait for the rejected patch
	}
	return 0, err
}

func (p *Pair) onTwinCreated(k key, local *corev1.Pod, now time.Time) {
	p.expectations.recordRejection(k, nil, now)
	p.home.budget.reserve(k, twinCost(local))
	p.quota.forget(k)
	p.onTemplateAccepted(local)
}

// planPod wraps plan. It creates no twin that exceeds the budget, and skips patches that were sent recently. It also
// returns when to requeue the pod.
func (p *Pair) planPod(s *remoteNamespace, k key, local, twin *corev1.Pod, env planEnv) (next step, requeueAfter time.Duration) {
	requeueAfter = cmp.Or(env.recreateIn, env.evictIn)
	if !p.chargeTwin(k, local, twin) && env.refusal == "" && !terminal(local) {
		env.syncErr, requeueAfter = s.budgetError(k), earliest(requeueAfter, rejectedRetryInterval)
	}
	next = plan(local, twin, env)
	for p.expectations.wasPatchSent(k, next, env.now) {
		env.Skip, requeueAfter = append(env.Skip, next.subresource), rejectedRetryInterval
		next = plan(local, twin, env)
	}
	return next, requeueAfter
}

// throttle returns how long a step must wait because it would repeat a rejected create, or because the twin's status
// changes too often.
func (p *Pair) throttle(k key, next step, now time.Time) time.Duration {
	switch next.kind {
	case stepCreate:
		return p.expectations.rejectionWait(k, next.twin, now)
	case stepSetStatus:
		return p.expectations.tooManyStatuses(k, now)
	}
	return 0
}

// forgetIfDeleted drops the state that a worker has recorded for a pod after its deletion was handled.
func (p *Pair) forgetIfDeleted(k key) {
	if _, exists := p.pods.Get(k.namespace, k.name); !exists {
		p.expectations.forget(k)
		p.quota.forget(k)
	}
}

// earliest returns the shorter of two requeue delays, where 0 means never.
func earliest(a, b time.Duration) time.Duration {
	if a == 0 || b > 0 && b < a {
		return b
	}
	return a
}

// podEnv collects the input of plan. Most of it is needed only for a pod without a twin.
func (p *Pair) podEnv(s *remoteNamespace, local, twin *corev1.Pod) planEnv {
	env := planEnv{Env: s.env(), now: time.Now(), clockSkew: serverclock.Home.Ahead(), peerLost: p.isLost()}
	if local == nil {
		return env
	}
	env.sawTwinDeleted = p.sawTwinDeleted(local.UID)
	env.evictIn = p.evictIn(local, twin, env)
	if twin == nil || env.peerLost {
		rules := p.podRules(local)
		env.Patch, env.recreateIn = rules.patch(), p.recreateIn(local, rules, env.now)
		env.refusal = p.podRefusal(local, rules)
	}
	if twin != nil {
		return env
	}
	env.waitFor, env.syncErr = p.missingReference(s, local), s.referenceError(local)
	env.HasKey = p.home.hasKey(local.Namespace)
	env.EphemeralClass, env.ClaimName = p.home.volumes.ephemeralClasses(local.Namespace), s.twinPVCName
	if env.waitFor == "" {
		env.waitFor = p.home.volumes.missingEphemeralPVC(local)
	}
	if env.waitFor == "" && s.isMissingTokens(local) {
		env.waitFor = "its tokens"
	}
	return env
}

// reconcileWithoutNamespace performs the steps that need no peer, while the tenant namespace does not exist or has not
// synced.
func (p *Pair) reconcileWithoutNamespace(ctx context.Context, local *corev1.Pod) (time.Duration, error) {
	if local == nil {
		return 0, nil
	}
	if state := p.state.Load(); local.DeletionTimestamp != nil && !state.Lost && state.Namespaces != nil && state.Namespaces[local.Namespace] == "" {
		next := planDeletingWithoutNamespace(local, planEnv{now: time.Now(), clockSkew: serverclock.Home.Ahead()})
		return next.requeueAfter, p.apply(ctx, nil, local, nil, next)
	}
	if terminal(local) {
		return 0, nil
	}
	now, rules := time.Now(), p.podRules(local)
	recreateIn := p.recreateIn(local, rules, now)
	switch {
	case recreateIn < 0:
		return 0, p.apply(ctx, nil, local, nil, planRecreate(local, serverclock.Home.Now()))
	case local.DeletionTimestamp != nil:
		return recreateIn, nil
	case p.isLost():
		return recreateIn, p.apply(ctx, nil, local, nil, planPeerLost(local))
	case hasStarted(local):
		return 0, nil
	}
	if message := p.podRefusal(local, rules); message != "" {
		return 0, p.apply(ctx, nil, local, nil, planNotOffloaded(local, reasonNotAllowed, message, serverclock.Home.Now()))
	}
	if wait := p.namespaceWaitLeft(local, now); wait > 0 {
		return wait, nil
	}
	message := fmt.Sprintf("%s: there is no tenant namespace for the pods of %s yet: `spillway status` says why", p.cfg.Node, local.Namespace)
	return 0, p.apply(ctx, nil, local, nil, planNotOffloaded(local, reasonDelayed, message, serverclock.Home.Now()))
}

// needsPeer reports whether the step sends a request to the peer.
func (s step) needsPeer() bool {
	switch s.kind {
	case stepCreate, stepPatch, stepDeleteTwin:
		return true
	}
	return s.confirmTwinGone
}

// apply performs a step and records it, unless the same step was just performed.
func (p *Pair) apply(ctx context.Context, s *remoteNamespace, local, twin *corev1.Pod, next step) error {
	now := time.Now()
	start := p.changeReadTime(next, twin, now)
	if local == nil || next.kind == stepNone {
		err := p.execute(ctx, s, local, twin, next)
		p.recordPodStep(p.keyOf(s, local, twin), next, start, err)
		return err
	}
	k, current := p.podKey(local.Namespace, local.Name), newAppliedStep(next, local, twin, now)
	if p.expectations.isDuplicate(k, current) {
		p.home.queue.AddAfter(k, expectationsTimeout)
		return nil
	}
	err := p.execute(p.traceStepStart(ctx, next, local), s, local, twin, next)
	p.recordPodStep(k, next, start, err)
	if err == nil {
		p.traceStepDone(next, local, twin)
		p.expectations.recordStep(k, current)
		p.forgetIfDeleted(k)
	}
	return err
}

// keyOf returns the key of a local pod, or of the local pod of a twin.
func (p *Pair) keyOf(s *remoteNamespace, local, twin *corev1.Pod) key {
	switch {
	case local != nil:
		return p.podKey(local.Namespace, local.Name)
	case twin != nil:
		return p.podKey(s.local, twin.Name)
	}
	return key{}
}

// execute sends the step's write, after the live read that the step requires.
func (p *Pair) execute(ctx context.Context, s *remoteNamespace, local, twin *corev1.Pod, next step) error {
	if next.confirmTwinGone {
		if exists, err := p.twinExists(ctx, s, local); err != nil || exists {
			return err // if the twin exists, the watch will report it
		}
	}
	if next.confirmLocalGone != "" {
		if exists, err := p.localExists(ctx, s.local, twin.Name, next.confirmLocalGone); err != nil || exists {
			return err
		}
	}
	switch next.kind {
	case stepCreate:
		defer p.reportIfSlow(ctx, local)()
		return p.createTwin(ctx, s, local, next.twin)
	case stepPatch:
		return p.patchTwin(ctx, local, twin, next)
	case stepDeleteTwin:
		return p.deleteTwin(ctx, twin, next.gracePeriod)
	case stepSetStatus:
		if next.reason != "" {
			p.home.cfg.Events.Event(local, corev1.EventTypeWarning, next.reason, next.message)
		}
		return p.patchLocal(ctx, local, types.StrategicMergePatchType, next.patch, "status")
	case stepHold:
		return p.patchLocal(ctx, local, types.MergePatchType, next.patch)
	case stepEvict:
		return p.evict(ctx, local, next)
	case stepDeleteLocal:
		if next.reason != "" {
			p.home.cfg.Events.Event(local, corev1.EventTypeWarning, next.reason, next.message)
		}
		return p.deleteLocal(ctx, local)
	}
	return nil
}

func (p *Pair) createTwin(ctx context.Context, s *remoteNamespace, local, twin *corev1.Pod) error {
	var sent, stored *corev1.Pod
	err := p.home.writeWithSCCFallback(local.Namespace, twin, func(pod *corev1.Pod) (err error) {
		if err := p.checkEssentialFields(ctx, pod); err != nil {
			return err
		}
		sent = pod
		stored, err = p.cfg.Remote.CoreV1().Pods(pod.Namespace).Create(ctx, pod, metav1.CreateOptions{FieldManager: fieldManager})
		return err
	})
	if apierrors.IsAlreadyExists(err) {
		stored, err = p.adopt(ctx, local, twin)
	} else if err == nil {
		p.recordAdmissionChanges(ctx, local, stored, "", translate.SubresourceResize)
	}
	if err != nil {
		return fmt.Errorf("create pod %s/%s on %s: %w", twin.Namespace, twin.Name, p.cfg.Node, err)
	}
	s.reportDroppedFields(local, sent, stored)
	p.checkEventsAnnotation(local)
	if message := p.twinDeletionMessage(local.UID); message != "" {
		p.home.cfg.Events.Eventf(local, corev1.EventTypeNormal, reasonTwinRecreated, "%s terminated this pod and has recreated it: %s", p.cfg.Node, message)
	}
	p.forgetTwinDeleted(local.UID)
	return nil
}

// adopt handles AlreadyExists. It returns the existing pod if that is our twin and not cached yet. The terminating twin
// of an earlier pod causes a retry, and a foreign pod is left alone.
func (p *Pair) adopt(ctx context.Context, local, twin *corev1.Pod) (*corev1.Pod, error) {
	have, err := p.cfg.Remote.CoreV1().Pods(twin.Namespace).Get(ctx, twin.Name, metav1.GetOptions{})
	switch {
	case err != nil:
		return nil, err
	case have.Labels[v1alpha1.LabelOrigin] != p.home.cfg.Origin:
		return nil, errForeignObject
	case originUID(have) != local.UID:
		return nil, fmt.Errorf("the twin of an earlier pod, uid %s, still exists", originUID(have))
	}
	return have, nil
}

func (p *Pair) patchTwin(ctx context.Context, local, twin *corev1.Pod, next step) error {
	var stored *corev1.Pod
	var err error
	if next.subresource == translate.SubresourceEphemeralContainers {
		err = p.addEphemeralContainer(ctx, local, twin, next.patch)
	} else {
		stored, err = p.sendPatch(ctx, twin, next.patch, next.subresource)
		err = checkResizeSupported(next.subresource, err)
	}
	switch {
	case apierrors.IsNotFound(err):
		return nil
	case err != nil:
		return fmt.Errorf("patch pod %s/%s on %s: %w", twin.Namespace, twin.Name, p.cfg.Node, err)
	}
	if next.subresource != translate.SubresourceEphemeralContainers {
		p.recordAdmissionChanges(ctx, local, stored, next.subresource)
	}
	return nil
}

func (p *Pair) sendPatch(ctx context.Context, twin *corev1.Pod, patch []byte, subresource string) (*corev1.Pod, error) {
	var subresources []string
	if subresource != "" {
		subresources = []string{subresource}
	}
	return p.cfg.Remote.CoreV1().Pods(twin.Namespace).Patch(ctx, twin.Name, types.StrategicMergePatchType, patch,
		metav1.PatchOptions{FieldManager: fieldManager}, subresources...)
}

// recordAdmissionChanges annotates a twin with the fields that the provider's admission has just changed. If that
// fails, the desired values are sent once more and recorded then.
func (p *Pair) recordAdmissionChanges(ctx context.Context, local, stored *corev1.Pod, subresources ...string) {
	patch, err := translate.Declined(local, stored, subresources...)
	if err == nil && patch != nil {
		_, err = p.sendPatch(ctx, stored, patch, "")
	}
	if err != nil {
		p.home.cfg.Log.Debug("cannot record the provider's admission changes on the twin", zap.String("namespace", local.Namespace), zap.String("name", local.Name), zap.Error(err))
	}
}

func (p *Pair) deleteTwin(ctx context.Context, twin *corev1.Pod, grace time.Duration) error {
	seconds := int64(grace.Seconds())
	err := p.cfg.Remote.CoreV1().Pods(twin.Namespace).Delete(ctx, twin.Name, metav1.DeleteOptions{
		GracePeriodSeconds: &seconds, Preconditions: metav1.NewUIDPreconditions(string(twin.UID)),
	})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("delete pod %s/%s on %s: %w", twin.Namespace, twin.Name, p.cfg.Node, err)
	}
	return nil
}

func (p *Pair) patchLocal(ctx context.Context, local *corev1.Pod, kind types.PatchType, patch []byte, subresources ...string) error {
	_, err := p.home.cfg.Client.CoreV1().Pods(local.Namespace).Patch(ctx, local.Name, kind, patch,
		metav1.PatchOptions{FieldManager: fieldManager}, subresources...)
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("patch pod %s/%s: %w", local.Namespace, local.Name, err)
	}
	return nil
}

func (p *Pair) deleteLocal(ctx context.Context, local *corev1.Pod) error {
	noGrace := int64(0)
	err := p.home.cfg.Client.CoreV1().Pods(local.Namespace).Delete(ctx, local.Name, metav1.DeleteOptions{
		GracePeriodSeconds: &noGrace, Preconditions: metav1.NewUIDPreconditions(string(local.UID)),
	})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("delete pod %s/%s: %w", local.Namespace, local.Name, err)
	}
	return nil
}

// twinExists checks with a live read whether the local pod has a twin.
func (p *Pair) twinExists(ctx context.Context, s *remoteNamespace, local *corev1.Pod) (bool, error) {
	twin, err := p.cfg.Remote.CoreV1().Pods(s.remote).Get(ctx, local.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("get pod %s/%s on %s: %w", s.remote, local.Name, p.cfg.Node, err)
	}
	return twin.Labels[v1alpha1.LabelOrigin] == p.home.cfg.Origin && originUID(twin) == local.UID, nil
}

// localExists checks with a live read whether the local pod with this UID exists.
func (p *Pair) localExists(ctx context.Context, namespace, name string, uid types.UID) (bool, error) {
	local, err := p.home.cfg.Client.CoreV1().Pods(namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("get pod %s/%s: %w", namespace, name, err)
	}
	return local.UID == uid, nil
}
