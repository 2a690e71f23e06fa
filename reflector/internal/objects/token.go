package objects

import (
	"context"
	"fmt"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// RootCAConfigMap is the ConfigMap in every namespace that holds the CA certificate of the API server.
const RootCAConfigMap = "kube-root-ca.crt"

// rootCARefreshInterval is the longest time between two writes of a token Secret, so that a pod without tokens still
// gets a new CA certificate.
const rootCARefreshInterval = 24 * time.Hour

// planTokens returns the next step for the token Secret of a local pod, and when to requeue it. local and have may be
// nil.
func planTokens(local *corev1.Pod, have *corev1.Secret, enabled bool, now time.Time) (next core.StepKind, requeueAfter time.Duration) {
	switch {
	case local == nil && have == nil:
		return core.StepNone, 0
	case local == nil:
		return core.StepDeleteTwin, 0
	case !enabled || podstatus.IsTerminal(local) || local.DeletionTimestamp != nil:
		return core.StepNone, 0 // an existing Secret is kept until the pod is gone
	case have == nil:
		return core.StepCreate, 0
	case have.DeletionTimestamp != nil:
		return core.StepNone, 0
	}

	if left := translate.RenewAt(have).Sub(now); left > 0 {
		return core.StepNone, left
	}
	return core.StepPatch, 0
}

// ReconcileToken reconciles the Secret with the tokens of one pod. The tokens are issued by home, bound to the pod, and
// valid only at home.
func (c *Controller) ReconcileToken(ctx context.Context, ns *core.RemoteNamespace, k core.Key) (time.Duration, error) {
	if k.Name == tokenCleanupName {
		return c.cleanUpTokens(ctx, ns)
	}

	p := ns.Pair
	local := p.TokenOwner(k.Namespace, k.Name)
	have, _ := c.secrets.CopiesIn(ns).Get(ns.Remote, k.Name)
	podDeleted := local == nil

	action := p.Decide(k.Namespace, k.Name, residency.Object{Kind: residency.Token, Present: have != nil})
	if action == residency.Remove && local != nil && !p.IsRunning(local) {
		local = nil
	}

	next, requeueAfter := planTokens(local, have, action == residency.Sync && translate.CanDeliverTokens(ns.Env()), time.Now())
	client := p.Config.Remote.CoreV1().Secrets(ns.Remote)
	if next != core.StepCreate && next != core.StepPatch {
		p.Expectations.ClearCreate(k)
	} else if p.Expectations.IsCreatePending(k, time.Now()) {
		return core.ExpectationsTimeout, nil
	}

	var err error
	switch next {
	case core.StepNone:
		p.SetSyncError(k, core.SyncError{}) // clear the error of an earlier attempt
		return requeueAfter, nil
	case core.StepDeleteTwin:
		if podDeleted && scheduleTokenCleanup(ns, have) {
			break
		}
		err = client.Delete(ctx, k.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(have.UID))})
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			err = nil
		}
	default:
		if err = c.writeTokens(ctx, ns, local, have); err == nil {
			p.Expectations.ExpectCreate(k, time.Now())
		}
	}
	if err != nil {
		if syncErr, _, report := ns.ClassifyError(k, err); report {
			p.SetSyncError(k, syncErr)
		}
		return 0, fmt.Errorf("%s secret %s/%s on %s: %w", next, ns.Remote, k.Name, p.Config.Node, err)
	}

	p.SetSyncError(k, core.SyncError{})
	return 0, nil // the watch event of this write requeues the key
}

// writeTokens creates the Secret, or replaces the tokens in it.
func (c *Controller) writeTokens(ctx context.Context, ns *core.RemoteNamespace, local *corev1.Pod, have *corev1.Secret) error {
	want, err := c.requestTokens(ctx, ns, local)
	if err != nil {
		return err
	}

	client := ns.Pair.Config.Remote.CoreV1().Secrets(ns.Remote)
	if have == nil {
		_, err = client.Create(ctx, want, metav1.CreateOptions{FieldManager: core.FieldManager})
		return err
	}

	want.UID = have.UID
	want.ResourceVersion = have.ResourceVersion
	_, err = client.Update(ctx, want, metav1.UpdateOptions{FieldManager: core.FieldManager})
	return err
}

// requestTokens requests all tokens of a pod from home, and returns the desired Secret.
func (c *Controller) requestTokens(ctx context.Context, ns *core.RemoteNamespace, local *corev1.Pod) (*corev1.Secret, error) {
	roots, ok := c.configMaps.Local.Get(local.Namespace, RootCAConfigMap)
	if !ok {
		return nil, fmt.Errorf("ConfigMap %s/%s not found", local.Namespace, RootCAConfigMap)
	}

	tokens := map[string]string{}
	renewAt := time.Now().Add(rootCARefreshInterval)
	for _, t := range translate.Tokens(&local.Spec) {
		request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
			ExpirationSeconds: &t.Seconds,
			BoundObjectRef:    &authenticationv1.BoundObjectReference{Kind: "Pod", APIVersion: "v1", Name: local.Name, UID: local.UID},
		}}
		if t.Audience != "" {
			request.Spec.Audiences = []string{t.Audience}
		}

		now := time.Now()
		got, err := c.home.Config.Client.CoreV1().ServiceAccounts(local.Namespace).CreateToken(ctx,
			local.Spec.ServiceAccountName, request, metav1.CreateOptions{})
		if err != nil {
			return nil, fmt.Errorf("request a token of ServiceAccount %s/%s for pod %s: %w", local.Namespace,
				local.Spec.ServiceAccountName, local.Name, err)
		}

		tokens[t.Key] = got.Status.Token
		// Renew at half of the lifetime, so that the other half covers an outage of the controller or of the peer's API
		// server.
		if at := now.Add(got.Status.ExpirationTimestamp.Sub(now) / 2); at.Before(renewAt) {
			renewAt = at
		}
	}

	return translate.TokenSecret(local, ns.Env(), tokens, roots.Data["ca.crt"], renewAt), nil
}
