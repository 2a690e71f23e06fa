package pods

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Reconcile performs the next step for a pod. The caches of home and the pod cache must have synced. It returns when to
// requeue the key (0: never), or an error to retry with backoff.
func (c *Controller) Reconcile(ctx context.Context, k core.Key) (time.Duration, error) {
	local, _ := c.pair.Pods.Get(k.Namespace, k.Name)
	switch {
	case local == nil:
		// a worker may have reserved it during the deletion
		c.home.Budget.Release(core.Key{Kind: core.KindPod, Namespace: k.Namespace, Name: k.Name})
	case core.IsIdle(local):
		return c.reconcileIdle(ctx, local)
	case core.IsStub(local) && c.reservePod(local, core.StubCost(local)):
		return core.ReloadInterval, c.loadPod(ctx, local)
	}

	ns := c.pair.Namespace(k.Namespace)
	if ns == nil || !watchTwins(ns, local) || !ns.HasSynced() {
		return c.reconcileWithoutNamespace(ctx, local)
	}

	twin, _ := ns.Twins.Get(ns.Remote, k.Name)
	if local != nil && twin != nil && core.IsStub(local) && core.OriginUID(twin) == local.UID {
		return core.ReloadInterval, nil
	}

	return c.performStep(ctx, ns, k, local, twin)
}

// performStep plans and performs the next step for a pod that has a tenant namespace.
func (c *Controller) performStep(ctx context.Context, ns *core.RemoteNamespace, k core.Key, local, twin *corev1.Pod) (time.Duration, error) {
	env := c.podEnv(ns, local, twin)
	result, wait, err := c.deletedTwinResult(ctx, ns, local, twin, env)
	if err != nil || wait > 0 {
		return wait, err
	}

	env.result = result
	next, requeueAfter := c.planPod(ns, k, local, twin, env)
	if next.err != nil {
		c.home.Config.Log.Error("cannot plan the next step for a pod", zap.String("node", c.pair.Config.Node),
			zap.String("namespace", k.Namespace), zap.String("name", k.Name), zap.Error(next.err))
		return 0, nil
	}
	if next.requeueAfter > 0 {
		return next.requeueAfter, nil
	}
	if wait := c.throttle(k, next, env.now); wait > 0 {
		c.pair.Metrics.Steps[next.kind].Deferred.Inc()
		return core.Earliest(wait, requeueAfter), nil
	}

	if env.peerLost && next.needsPeer() {
		c.pair.Metrics.Steps[next.kind].Deferred.Inc()
		return requeueAfter, nil // Pair.Set requeues the key when the peer is back
	}
	if next.kind == core.StepNone && env.waitFor == "" {
		c.pair.Changes.Discard(k)
	}
	defer c.forgetIfDeleted(k)

	if next.kind == core.StepCreate {
		wait, err := c.applyCreate(ctx, ns, local, next, env.now)
		return core.Earliest(wait, requeueAfter), err
	}

	err = c.apply(ctx, ns, local, twin, next)
	if err == nil {
		c.history.recordPatch(k, next, env.now)
		return requeueAfter, nil
	}
	if reason, rejected := core.RejectionReason(err); rejected && next.kind == core.StepPatch {
		c.history.recordPatch(k, next, env.now)
		c.home.Config.Events.Event(local, corev1.EventTypeWarning, reason, fmt.Sprintf("%s: %s", local.Spec.NodeName, ns.PeerMessage(err)))
		return statusDebounce, nil // the status must not wait for the rejected patch
	}

	return 0, err
}

// watchTwins watches the twins for a local pod, which may be nil, and reports whether the pod can be reconciled. A new
// pod does not wait for the watch, but for one that has run, a missing twin would mean that it was deleted.
func watchTwins(ns *core.RemoteNamespace, local *corev1.Pod) bool {
	if local == nil {
		return true
	}
	if core.HasStarted(local) {
		return ns.WatchSynced(core.KindPod)
	}
	ns.Watch(core.KindPod)
	return true
}

// applyCreate creates the twin of a pod whose PVCs are still bound. It returns when to retry after a rejection.
func (c *Controller) applyCreate(ctx context.Context, ns *core.RemoteNamespace, local *corev1.Pod, next step,
	now time.Time) (time.Duration, error) {
	var err error
	if next.markUsed, err = c.volumes.ConfirmMounts(ctx, c.pair, local, next.twin); err != nil {
		return 0, err
	}

	err = c.apply(ctx, ns, local, nil, next)
	if !apierrors.IsForbidden(err) { // after a timeout, the twin may exist too
		c.expectResult(local)
	}
	if err != nil {
		return c.handleCreateError(ctx, ns, local, next.twin, err)
	}

	ns.WatchSynced(core.KindPod) // requeues the pod, because a twin that is deleted before the first list causes no event
	k := c.pair.PodKey(local.Namespace, local.Name)
	c.history.recordRejection(k, nil, now)
	c.home.Budget.Reserve(k, TwinCost(local))
	c.quota.forget(k)
	c.onTemplateAccepted(local)
	return 0, nil
}

// planPod wraps plan. It creates no twin that exceeds the budget, and skips patches that were sent recently. It also
// returns when to requeue the pod.
func (c *Controller) planPod(ns *core.RemoteNamespace, k core.Key, local, twin *corev1.Pod,
	env planEnv) (next step, requeueAfter time.Duration) {
	requeueAfter = env.recreateIn
	if !c.chargeTwin(k, local, twin) && env.refusal == "" && !podstatus.IsTerminal(local) {
		env.syncErr = ns.BudgetError(k)
		requeueAfter = core.Earliest(requeueAfter, core.RejectedRetryInterval)
	}

	next = plan(local, twin, env)
	for c.history.wasPatchSent(k, next, env.now) {
		env.Skip = append(env.Skip, next.subresource)
		requeueAfter = core.RejectedRetryInterval
		next = plan(local, twin, env)
	}
	return next, requeueAfter
}

// throttle returns how long a step must wait because it would repeat a rejected create, or because the twin's status
// changes too often.
func (c *Controller) throttle(k core.Key, next step, now time.Time) time.Duration {
	switch next.kind {
	case core.StepCreate:
		return c.history.rejectionWait(k, next.twin, now)
	case core.StepSetStatus:
		return c.pair.StatusLimiter.Reserve(k, now)
	}
	return 0
}

// forgetIfDeleted drops the state that a worker has recorded for a pod after its deletion was handled.
func (c *Controller) forgetIfDeleted(k core.Key) {
	if _, exists := c.pair.Pods.Get(k.Namespace, k.Name); !exists {
		c.history.forget(k)
		c.pair.StatusLimiter.Forget(k)
		c.quota.forget(k)
	}
}

// podEnv collects the input of plan. Most of it is needed only for a pod without a twin.
func (c *Controller) podEnv(ns *core.RemoteNamespace, local, twin *corev1.Pod) planEnv {
	env := planEnv{now: time.Now(), clockSkew: serverclock.Home.Ahead(), peerLost: c.pair.IsLost()}
	if local == nil {
		return env
	}

	env.Env = ns.PodEnv(local)
	if twin != nil {
		env.SandboxFailure = c.pair.SandboxFailures.Get(twin)
		env.ScaleUp = c.pair.ScaleUps.Get(twin)
		env.networkOutage = networkOutage(c.pair.Config.Peer, c.pair.State(), twin)
	}

	deletion := c.twinDeletion(local.UID)
	env.sawTwinDeleted = deletion.message != ""
	env.deletionCause = deletion.cause
	env.poolRemoved = c.pair.Pool(local.Spec.NodeName).Removed
	env.rejected = twin == nil && c.isPermanentlyRejected(local)
	env.guardWait = c.keepOffNode(local, twin, env)
	if twin == nil || env.peerLost {
		rules := c.pair.PodRules(local)
		env.Patch = twinPatch(rules)
		env.recreateIn = c.recreateIn(local, rules, env.now)
		env.refusal = c.pair.PodRefusal(local, rules)
	}

	if twin != nil {
		return env
	}

	env.waitFor = c.missingReference(ns, local)
	env.syncErr = ns.ReferenceError(local)
	env.HasKey = c.objects.HasKey(local.Namespace)
	env.EphemeralClass = c.volumes.EphemeralClasses(local.Namespace)
	env.ClaimName = func(name string) string { return c.volumes.TwinPVCName(ns, name) }
	if env.waitFor == "" {
		env.waitFor = c.volumes.MissingEphemeralPVC(local)
	}
	if env.waitFor == "" && isMissingTokens(ns, local) {
		env.waitFor = "its tokens"
	}

	return env
}

// missingReference names an object that the pod references, that exists at home, and that has not reached the peer, or
// returns "". An object that is missing at home too does not count: the twin's kubelet then reports the usual error.
func (c *Controller) missingReference(ns *core.RemoteNamespace, local *corev1.Pod) (missing string) {
	core.ForEachReference(local, func(k core.Kind, name string) {
		if c.home.Copiers[k].IsMissing(ns, name) {
			missing = fmt.Sprintf("%s %s", k, name)
		}
	})
	return missing
}

// recreateIn returns how much longer the peer may be unreachable before the pod is removed. A negative value means now.
// Zero means never: the peer is reachable, the policy keeps the pod, or the pod has no controller.
func (c *Controller) recreateIn(local *corev1.Pod, rules core.PodRules, now time.Time) time.Duration {
	peer := c.pair.State()
	due, removed := removal.AfterPeerLost(local, peer.Since, rules.RecreateAfter)
	if !peer.Lost || !removed {
		return 0
	}
	return cmp.Or(due.Sub(now), -1)
}

// reconcileWithoutNamespace performs the steps that need no peer, while the tenant namespace does not exist or has not
// synced.
func (c *Controller) reconcileWithoutNamespace(ctx context.Context, local *corev1.Pod) (time.Duration, error) {
	if local == nil {
		return 0, nil
	}
	if state := c.pair.State(); local.DeletionTimestamp != nil && !state.Lost && state.Namespaces != nil &&
		state.Namespaces[local.Namespace] == "" {
		next := planDeletingWithoutNamespace(local, planEnv{now: time.Now(), clockSkew: serverclock.Home.Ahead()})
		return next.requeueAfter, c.apply(ctx, nil, local, nil, next)
	}
	if podstatus.IsTerminal(local) {
		return 0, nil
	}

	now := time.Now()
	rules := c.pair.PodRules(local)
	recreateIn := c.recreateIn(local, rules, now)
	switch {
	case recreateIn < 0:
		return 0, c.apply(ctx, nil, local, nil, planRecreate(local, serverclock.Home.Now()))
	case local.DeletionTimestamp != nil:
		return recreateIn, nil
	case c.pair.IsLost():
		return recreateIn, c.apply(ctx, nil, local, nil, planPeerLost(local))
	case c.canTakeBackWithoutNamespace(local):
		return c.takeBackWithoutNamespace(ctx, local)
	case core.HasStarted(local):
		return 0, nil
	}

	if message := c.pair.PodRefusal(local, rules); message != "" {
		return 0, c.apply(ctx, nil, local, nil, planNotOffloaded(local, core.ReasonNotAllowed, message, serverclock.Home.Now()))
	}
	if wait := c.namespaceWaitLeft(local, now); wait > 0 {
		return wait, nil
	}

	message := fmt.Sprintf("%s: there is no tenant namespace for the pods of %s yet: `spillway status` says why",
		local.Spec.NodeName, local.Namespace)
	return 0, c.apply(ctx, nil, local, nil, planNotOffloaded(local, core.ReasonDelayed, message, serverclock.Home.Now()))
}

// isMissingTokens reports whether a pod still waits for its token Secret.
func isMissingTokens(ns *core.RemoteNamespace, local *corev1.Pod) bool {
	return translate.CanDeliverTokens(ns.Env()) && translate.NeedsTokenSecret(&local.Spec) &&
		!ns.Copies[core.KindSecret].Has(translate.TokenSecretName(local.UID))
}

func twinPatch(r core.PodRules) translate.TwinPatch {
	return translate.TwinPatch{NodeSelector: r.NodeSelector, Tolerations: r.Tolerations, RuntimeClassName: r.RuntimeClassName, Env: r.Env}
}
