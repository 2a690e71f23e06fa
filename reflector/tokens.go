package reflector

import (
	"context"
	"fmt"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// rootCAConfigMap is the ConfigMap in every namespace that holds the CA certificate of the API server.
const rootCAConfigMap = "kube-root-ca.crt"

// rootCARefreshInterval is the longest time between two writes of a token Secret, so that a pod without tokens still
// gets a new CA certificate.
const rootCARefreshInterval = 24 * time.Hour

// tokenIndex indexes the pods that need a token Secret by namespace/name of that Secret.
func tokenIndex(obj any) ([]string, error) {
	pod := obj.(*corev1.Pod)
	if !translate.AsksForHome(&pod.Spec) {
		return nil, nil
	}
	return []string{pod.Namespace + "/" + translate.TokenSecretName(pod.UID)}, nil
}

// tokenOwner returns the local pod that a token Secret belongs to, or nil.
func (p *Pair) tokenOwner(namespace, name string) *corev1.Pod {
	for _, pod := range p.pods.Index(string(kindToken), namespace+"/"+name) {
		return pod
	}
	return nil
}

// isMissingTokens reports whether a pod still waits for its token Secret.
func (s *remoteNamespace) isMissingTokens(local *corev1.Pod) bool {
	return translate.TokensFollow(s.env()) && translate.AsksForHome(&local.Spec) &&
		!s.copies[kindSecret].Has(translate.TokenSecretName(local.UID))
}

// planTokens returns the next step for the token Secret of a local pod, and when to requeue it. local and have may be
// nil.
func planTokens(local *corev1.Pod, have *corev1.Secret, enabled bool, now time.Time) (next stepKind, requeueAfter time.Duration) {
	switch {
	case local == nil && have == nil:
		return stepNone, 0
	case local == nil:
		return stepDeleteTwin, 0
	case !enabled || terminal(local) || local.DeletionTimestamp != nil:
		return stepNone, 0 // an existing Secret is kept until the pod is gone
	case have == nil:
		return stepCreate, 0
	case have.DeletionTimestamp != nil:
		return stepNone, 0
	}
	if left := translate.RenewAt(have).Sub(now); left > 0 {
		return stepNone, left
	}
	return stepPatch, 0
}

// reconcileToken reconciles the Secret with the tokens of one pod. The tokens are issued by home, bound to the pod, and
// valid only at home.
func (p *Pair) reconcileToken(ctx context.Context, k key) (time.Duration, error) {
	s := p.namespace(k.namespace)
	if s == nil || !s.synced.Load() || p.isLost() {
		return 0, nil // enqueueAll requeues the key when that changes
	}
	local := p.tokenOwner(k.namespace, k.name)
	have, _ := s.copies[kindSecret].(*typedCopies[*corev1.Secret]).Get(s.remote, k.name)
	action := p.decide(k.namespace, k.name, residency.Object{Kind: residency.Token, Present: have != nil})
	if action == residency.Remove && local != nil && !p.isRunning(local) {
		local = nil
	}
	next, requeueAfter := planTokens(local, have, action == residency.Sync && translate.TokensFollow(s.env()), time.Now())
	client := p.cfg.Remote.CoreV1().Secrets(s.remote)
	if next != stepCreate && next != stepPatch {
		p.expectations.clearCreate(k)
	} else if p.expectations.isCreatePending(k, time.Now()) {
		return expectationsTimeout, nil
	}
	var err error
	switch next {
	case stepNone:
		p.setSyncError(k, syncError{}) // clear the error of an earlier attempt
		return requeueAfter, nil
	case stepDeleteTwin:
		err = client.Delete(ctx, k.name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(have.UID))})
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			err = nil
		}
	default:
		if err = p.writeTokens(ctx, s, local, have); err == nil {
			p.expectations.expectCreate(k, time.Now())
		}
	}
	if err != nil {
		if syncErr, _, report := s.classifyError(k, err); report {
			p.setSyncError(k, syncErr)
		}
		return 0, fmt.Errorf("%s secret %s/%s on %s: %w", next, s.remote, k.name, p.cfg.Node, err)
	}
	p.setSyncError(k, syncError{})
	return 0, nil // the watch event of this write requeues the key
}

// writeTokens creates the Secret, or replaces the tokens in it.
func (p *Pair) writeTokens(ctx context.Context, s *remoteNamespace, local *corev1.Pod, have *corev1.Secret) error {
	want, err := p.requestTokens(ctx, s, local)
	if err != nil {
		return err
	}
	client := p.cfg.Remote.CoreV1().Secrets(s.remote)
	if have == nil {
		_, err = client.Create(ctx, want, metav1.CreateOptions{FieldManager: fieldManager})
		return err
	}
	want.UID, want.ResourceVersion = have.UID, have.ResourceVersion
	_, err = client.Update(ctx, want, metav1.UpdateOptions{FieldManager: fieldManager})
	return err
}

// requestTokens requests all tokens of a pod from home, and returns the desired Secret.
func (p *Pair) requestTokens(ctx context.Context, s *remoteNamespace, local *corev1.Pod) (*corev1.Secret, error) {
	roots, ok := p.home.copiers[kindConfigMap].(*typedCopier[*corev1.ConfigMap]).local.Get(local.Namespace, rootCAConfigMap)
	if !ok {
		return nil, fmt.Errorf("ConfigMap %s/%s not found", local.Namespace, rootCAConfigMap)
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
		got, err := p.home.cfg.Client.CoreV1().ServiceAccounts(local.Namespace).CreateToken(ctx, local.Spec.ServiceAccountName, request, metav1.CreateOptions{})
		if err != nil {
			return nil, fmt.Errorf("request a token of ServiceAccount %s/%s for pod %s: %w", local.Namespace, local.Spec.ServiceAccountName, local.Name, err)
		}
		tokens[t.Key] = got.Status.Token
		// Renew at half of the lifetime, so that the other half covers an outage of the controller or of the peer's API
		// server.
		if at := now.Add(got.Status.ExpirationTimestamp.Sub(now) / 2); at.Before(renewAt) {
			renewAt = at
		}
	}
	return translate.TokenSecret(local, s.env(), tokens, roots.Data["ca.crt"], renewAt), nil
}
