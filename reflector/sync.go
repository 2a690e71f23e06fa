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
	// callTimeout bounds one API call at home. A watch is not bound by it.
	callTimeout = 15 * time.Second
	// retryRefused is how long after a refusal by the provider the same object is tried again.
	retryRefused = 30 * time.Second
	// quickRetries is how often a lack of rights is retried at once before it is believed: rights that were just granted
	// take some milliseconds to reach every part of an API server.
	quickRetries = 6
	// fieldManager is the manager under which twins and local statuses are written.
	fieldManager = translate.FieldManager
)

// errForeign: an object of that name exists at the peer and is not ours.
var errForeign = errors.New("an object of that name exists there and was not made by Spillway")

// sync does the next step for a key. It returns when to look again (0: not by time) or an error (retry with backoff).
// Nothing is done before every cache that the decision rests on is complete.
func (p *Pair) sync(ctx context.Context, k key) (time.Duration, error) {
	if !p.home.synced() || !p.local.HasSynced() {
		return time.Second / 10, nil
	}
	ctx, cancel := context.WithTimeout(ctx, createTimeout)
	defer cancel()
	p.changes.reads(k)
	switch {
	case k.kind == kindPod:
		return p.syncPod(ctx, k)
	case p.loadsPods(k.namespace):
		return reloadAfter, nil
	case k.kind == kindToken:
		return p.syncToken(ctx, k)
	}
	return p.syncObject(ctx, k)
}

func (p *Pair) syncPod(ctx context.Context, k key) (time.Duration, error) {
	local, _ := p.local.Get(k.namespace, k.name)
	switch {
	case local == nil:
		p.home.budget.release(key{kind: kindPod, namespace: k.namespace, name: k.name}) // a worker may have reserved it during the deletion
	case Idle(local):
		return p.syncIdle(ctx, local)
	case isStub(local) && p.reservePod(local, stubCost(local)):
		return reloadAfter, p.loadPod(ctx, local)
	}
	s := p.space(k.namespace)
	if s == nil || !s.ready.Load() {
		return p.planWithoutSpace(ctx, local)
	}
	twin, _ := s.twins.Get(s.remote, k.name)
	if local != nil && twin != nil && isStub(local) && originUID(twin) == local.UID {
		return reloadAfter, nil
	}
	env := p.podEnv(s, local, twin)
	todo, again := p.planPod(s, k, local, twin, env)
	if todo.err != nil {
		p.home.cfg.Log.Error("pod cannot be planned", zap.String("node", p.cfg.Node),
			zap.String("namespace", k.namespace), zap.String("name", k.name), zap.Error(todo.err))
		return 0, nil
	}
	if todo.again > 0 {
		return todo.again, nil
	}
	if wait := p.tooSoon(k, todo, env.now); wait > 0 {
		p.measures.steps[todo.kind].putOff.Inc()
		return sooner(wait, again), nil
	}
	if env.peerLost && todo.remote() {
		p.measures.steps[todo.kind].putOff.Inc()
		return again, nil // Set brings the key back
	}
	if todo.kind == stepNone && env.waitFor == "" {
		p.changes.settled(k)
	}
	defer p.tidy(k)
	err := p.do(ctx, s, local, twin, todo)
	if err == nil {
		p.wrote.sent(k, todo, env.now)
		if todo.kind == stepCreate {
			p.twinCreated(k, local, env.now)
		}
		return again, nil
	}
	if todo.kind == stepCreate {
		wait, err := p.creationFailed(ctx, s, local, todo.twin, err)
		return sooner(wait, again), err
	}
	if reason, refused := refusalReason(err); refused && todo.kind == stepPatch {
		p.wrote.sent(k, todo, env.now)
		p.home.cfg.Events.Event(local, corev1.EventTypeWarning, reason, fmt.Sprintf("%s: %s", p.cfg.Node, s.words(err)))
		return holdStatus, nil // the status is not to wait for it
	}
	return 0, err
}

func (p *Pair) twinCreated(k key, local *corev1.Pod, now time.Time) {
	p.wrote.refused(k, nil, now)
	p.home.budget.reserve(k, twinCost(local))
	p.room.forget(k)
	p.welcomed(local)
}

// planPod is plan without a twin that does not fit into the budget, and without patches that were just sent. It also returns when to look again.
func (p *Pair) planPod(s *space, k key, local, twin *corev1.Pod, env planEnv) (todo step, again time.Duration) {
	again = cmp.Or(env.recreateIn, env.leaveIn)
	if !p.chargeTwin(k, local, twin) && env.refusal == "" && !terminal(local) {
		env.hindered, again = s.tooLarge(k), sooner(again, retryRefused)
	}
	todo = plan(local, twin, env)
	for p.wrote.sentLately(k, todo, env.now) {
		env.Skip, again = append(env.Skip, todo.subresource), retryRefused
		todo = plan(local, twin, env)
	}
	return todo, again
}

// tooSoon says how long a step waits that would only repeat itself, or follows a peer that changes its mind all the time. Zero: it does not.
func (p *Pair) tooSoon(k key, todo step, now time.Time) time.Duration {
	switch todo.kind {
	case stepCreate:
		return p.wrote.refusedLately(k, todo.twin, now)
	case stepSetStatus:
		return p.wrote.tooManyStatuses(k, now)
	}
	return 0
}

// tidy drops what was noted for a pod that went meanwhile, after it was forgotten.
func (p *Pair) tidy(k key) {
	if _, there := p.local.Get(k.namespace, k.name); !there {
		p.wrote.forget(k)
		p.room.forget(k)
	}
}

// sooner is the first of two times to look again, of which 0 is none.
func sooner(a, b time.Duration) time.Duration {
	if a == 0 || b > 0 && b < a {
		return b
	}
	return a
}

// podEnv is what the plan for a pod depends on. Of a pod that has a twin little needs to be known.
func (p *Pair) podEnv(s *space, local, twin *corev1.Pod) planEnv {
	env := planEnv{Env: s.env(), now: time.Now(), ahead: serverclock.Home.Ahead(), peerLost: p.lost()}
	if local == nil {
		return env
	}
	env.twinSeenGone = p.seenGone(local.UID)
	env.leaveIn = p.leaveIn(local, twin, env)
	if twin == nil || env.peerLost {
		rules := p.podRules(local)
		env.Patch, env.recreateIn = rules.patch(), p.recreateIn(local, rules, env.now)
		env.refusal = p.refusal(local, rules)
	}
	if twin != nil {
		return env
	}
	env.waitFor, env.hindered = p.missingReference(s, local), s.hindranceOf(local)
	env.HasKey = p.home.hasKey(local.Namespace)
	env.EphemeralClass, env.ClaimName = p.home.volumes.ephemeralClasses(local.Namespace), s.claimName
	if env.waitFor == "" {
		env.waitFor = p.home.volumes.ephemeralMissing(local)
	}
	if env.waitFor == "" && s.tokensMissing(local) {
		env.waitFor = "its tokens"
	}
	return env
}

// planWithoutSpace: the tenant namespace is not known yet, so nothing is decided but what needs no peer.
func (p *Pair) planWithoutSpace(ctx context.Context, local *corev1.Pod) (time.Duration, error) {
	if local == nil {
		return 0, nil
	}
	if state := p.state.Load(); local.DeletionTimestamp != nil && !state.Lost && state.Namespaces != nil && state.Namespaces[local.Namespace] == "" {
		todo := planDeletingWithoutNamespace(local, planEnv{now: time.Now(), ahead: serverclock.Home.Ahead()})
		return todo.again, p.do(ctx, nil, local, nil, todo)
	}
	if terminal(local) {
		return 0, nil
	}
	now, rules := time.Now(), p.podRules(local)
	in := p.recreateIn(local, rules, now)
	switch {
	case in < 0:
		return 0, p.do(ctx, nil, local, nil, recreate(local, serverclock.Home.Now()))
	case local.DeletionTimestamp != nil:
		return in, nil
	case p.lost():
		return in, p.do(ctx, nil, local, nil, planLost(local))
	case started(local):
		return 0, nil
	}
	if why := p.refusal(local, rules); why != "" {
		return 0, p.do(ctx, nil, local, nil, refuse(local, reasonNotAllowed, why, serverclock.Home.Now()))
	}
	if wait := p.patience(local, now); wait > 0 {
		return wait, nil
	}
	why := fmt.Sprintf("%s: there is no namespace for the pods of %s yet: `spillway status` says why", p.cfg.Node, local.Namespace)
	return 0, p.do(ctx, nil, local, nil, refuse(local, reasonDelayed, why, serverclock.Home.Now()))
}

// remote says whether the step needs the peer.
func (s step) remote() bool {
	switch s.kind {
	case stepCreate, stepPatch, stepDeleteTwin:
		return true
	}
	return s.proveTwinGone
}

// do performs one step, unless it was just done.
func (p *Pair) do(ctx context.Context, s *space, local, twin *corev1.Pod, todo step) error {
	now := time.Now()
	began := p.readAt(todo, twin, now)
	if local == nil || todo.kind == stepNone {
		err := p.doNow(ctx, s, local, twin, todo)
		p.stepped(p.keyOf(s, local, twin), todo, began, err)
		return err
	}
	k, this := p.podKey(local.Namespace, local.Name), newDoneStep(todo, local, twin, now)
	if p.wrote.justDone(k, this) {
		p.home.queue.AddAfter(k, echoWithin)
		return nil
	}
	err := p.doNow(p.takesStep(ctx, todo, local), s, local, twin, todo)
	p.stepped(k, todo, began, err)
	if err == nil {
		p.tookStep(todo, local, twin)
		p.wrote.did(k, this)
		p.tidy(k)
	}
	return err
}

// keyOf is that of a local pod, or of the one that a twin is for.
func (p *Pair) keyOf(s *space, local, twin *corev1.Pod) key {
	switch {
	case local != nil:
		return p.podKey(local.Namespace, local.Name)
	case twin != nil:
		return p.podKey(s.local, twin.Name)
	}
	return key{}
}

// doNow performs one step: at most one write, preceded by the live read that the step asks for.
func (p *Pair) doNow(ctx context.Context, s *space, local, twin *corev1.Pod, todo step) error {
	if todo.proveTwinGone {
		if exists, err := p.twinExists(ctx, s, local); err != nil || exists {
			return err // when it exists the watch will tell
		}
	}
	if todo.proveLocalGone != "" {
		if exists, err := p.localExists(ctx, s.local, twin.Name, todo.proveLocalGone); err != nil || exists {
			return err
		}
	}
	switch todo.kind {
	case stepCreate:
		defer p.tellSlow(ctx, local)()
		return p.createTwin(ctx, s, local, todo.twin)
	case stepPatch:
		return p.patchTwin(ctx, local, twin, todo)
	case stepDeleteTwin:
		return p.deleteTwin(ctx, twin, todo.grace)
	case stepSetStatus:
		if todo.reason != "" {
			p.home.cfg.Events.Event(local, corev1.EventTypeWarning, todo.reason, todo.message)
		}
		return p.patchLocal(ctx, local, types.StrategicMergePatchType, todo.patch, "status")
	case stepHold:
		return p.patchLocal(ctx, local, types.MergePatchType, todo.patch)
	case stepEvict:
		return p.evict(ctx, local, todo)
	case stepDeleteLocal:
		if todo.reason != "" {
			p.home.cfg.Events.Event(local, corev1.EventTypeWarning, todo.reason, todo.message)
		}
		return p.deleteLocal(ctx, local)
	}
	return nil
}

func (p *Pair) createTwin(ctx context.Context, s *space, local, twin *corev1.Pod) error {
	var sent, answer *corev1.Pod
	err := p.home.writeWithSCCFallback(local.Namespace, twin, func(pod *corev1.Pod) (err error) {
		if err := p.checkEssentialFields(ctx, pod); err != nil {
			return err
		}
		sent = pod
		answer, err = p.cfg.Remote.CoreV1().Pods(pod.Namespace).Create(ctx, pod, metav1.CreateOptions{FieldManager: fieldManager})
		return err
	})
	if apierrors.IsAlreadyExists(err) {
		answer, err = p.adopt(ctx, local, twin)
	} else if err == nil {
		p.noteDeclined(ctx, local, answer, "", translate.SubresourceResize)
	}
	if err != nil {
		return fmt.Errorf("create pod %s/%s on %s: %w", twin.Namespace, twin.Name, p.cfg.Node, err)
	}
	s.reportDroppedFields(local, sent, answer)
	p.checkEventsAnnotation(local)
	if why := p.whyGone(local.UID); why != "" {
		p.home.cfg.Events.Eventf(local, corev1.EventTypeNormal, reasonAgain, "%s ended this pod and has made it again: %s", p.cfg.Node, why)
	}
	p.forgetGone(local.UID)
	return nil
}

// adopt is called when the name is taken: by our own twin that the cache does not show yet (fine), by the twin of an
// earlier pod that is still ending (try again), or by a foreign object (leave it alone).
func (p *Pair) adopt(ctx context.Context, local, twin *corev1.Pod) (*corev1.Pod, error) {
	have, err := p.cfg.Remote.CoreV1().Pods(twin.Namespace).Get(ctx, twin.Name, metav1.GetOptions{})
	switch {
	case err != nil:
		return nil, err
	case have.Labels[v1alpha1.LabelOrigin] != p.home.cfg.Origin:
		return nil, errForeign
	case originUID(have) != local.UID:
		return nil, fmt.Errorf("the twin of an earlier pod, uid %s, is still there", originUID(have))
	}
	return have, nil
}

func (p *Pair) patchTwin(ctx context.Context, local, twin *corev1.Pod, todo step) error {
	var answer *corev1.Pod
	var err error
	if todo.subresource == translate.SubresourceEphemeralContainers {
		err = p.addEphemeralContainer(ctx, local, twin, todo.patch)
	} else {
		answer, err = p.sendPatch(ctx, twin, todo.patch, todo.subresource)
		err = checkResizeServed(todo.subresource, err)
	}
	switch {
	case apierrors.IsNotFound(err):
		return nil
	case err != nil:
		return fmt.Errorf("patch pod %s/%s on %s: %w", twin.Namespace, twin.Name, p.cfg.Node, err)
	}
	if todo.subresource != translate.SubresourceEphemeralContainers {
		p.noteDeclined(ctx, local, answer, todo.subresource)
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

// noteDeclined writes on a twin what the provider's admission has just made otherwise than home wants it. If that fails, home's wish is sent once
// more, and then noted.
func (p *Pair) noteDeclined(ctx context.Context, local, answer *corev1.Pod, subresources ...string) {
	patch, err := translate.Declined(local, answer, subresources...)
	if err == nil && patch != nil {
		_, err = p.sendPatch(ctx, answer, patch, "")
	}
	if err != nil {
		p.home.cfg.Log.Debug("what the provider decided is not noted", zap.String("namespace", local.Namespace), zap.String("name", local.Name), zap.Error(err))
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
	now := int64(0)
	err := p.home.cfg.Client.CoreV1().Pods(local.Namespace).Delete(ctx, local.Name, metav1.DeleteOptions{
		GracePeriodSeconds: &now, Preconditions: metav1.NewUIDPreconditions(string(local.UID)),
	})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("delete pod %s/%s: %w", local.Namespace, local.Name, err)
	}
	return nil
}

// twinExists asks the peer itself whether the local pod has a twin.
func (p *Pair) twinExists(ctx context.Context, s *space, local *corev1.Pod) (bool, error) {
	twin, err := p.cfg.Remote.CoreV1().Pods(s.remote).Get(ctx, local.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("get pod %s/%s on %s: %w", s.remote, local.Name, p.cfg.Node, err)
	}
	return twin.Labels[v1alpha1.LabelOrigin] == p.home.cfg.Origin && originUID(twin) == local.UID, nil
}

// localExists asks the home API server itself whether the pod with this UID is still there.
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
