package tenant

import (
	"context"
	"errors"
	"fmt"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/internal/credentialdelivery"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// denialRetryInterval is how long a rotation waits before it retries creating a credential that admission has denied.
const denialRetryInterval = 30 * time.Second

// ErrCredentialDenied means that admission control does not let the controller create a tenant's credential.
var ErrCredentialDenied = errors.New("the provider denies Secrets of type " + string(corev1.SecretTypeServiceAccountToken))

// handleDenial handles admission control's denial of a new credential. It answers a pending invitation request with
// the reason. A tenant that has a credential keeps using it, and the creation is retried later. For a tenant without
// one, handleDenial returns denial.
func (t *Tenants) handleDenial(ctx context.Context, in credentialInput, state *State, denial error) error {
	_, requested := in.invitation.Data[credentialdelivery.RequestKey]
	if _, responded := in.invitation.Data[credentialdelivery.ResponseKey]; requested && !responded {
		if err := t.respond(ctx, in.invitation, credentialdelivery.Response{Refusal: fmt.Sprintf("%.400s", denial)}); err != nil {
			return errors.Join(denial, err)
		}
	}
	if in.token(currentCredential(in.annotations)) == "" {
		return denial
	}

	state.credentials.denied = denial
	state.requeueAfter = Soonest(state.requeueAfter, denialRetryInterval)
	return nil
}

// forgetTunnelKeys removes the network that the tenant has announced, before the credential of a revoked tenant is
// discarded. A stolen credential could have been used to announce other WireGuard keys.
func (t *Tenants) forgetTunnelKeys(ctx context.Context, p *v1alpha1.Peering, want Tenant, step credentialStep) error {
	if !step.discard || !want.share.Revoked || t.ForgetNetwork == nil {
		return nil
	}

	cm, err := t.getConfigMap(ctx, want.Namespace(), v1alpha1.NetworkConfigMap)
	if err == nil && len(cm.Data) > 0 {
		err = patchData(ctx, t.Client.CoreV1().ConfigMaps(want.Namespace()).Patch, cm, nil)
	}
	if err != nil {
		return err
	}
	return t.ForgetNetwork(ctx, p)
}

// recordStep records an Event for a step that has changed who has access.
func (t *Tenants) recordStep(p *v1alpha1.Peering, in credentialInput, step credentialStep) {
	_, hadCredential := in.annotations[v1alpha1.AnnotationCredentialIssueTime]
	eventType := corev1.EventTypeNormal
	reason := ""
	message := ""
	switch {
	case step.action == actionJoin && step.discard:
		eventType = corev1.EventTypeWarning
		reason = "TakenOver"
		message = "the holder of an invitation has taken over the tenant as cluster " + in.clusterID + ", and the previous credential is invalid"
	case step.action == actionJoin:
		reason = "Joined"
		message = "cluster " + in.clusterID + " has redeemed an invitation"
	case step.action == actionCommit && step.discard:
		reason = "CredentialDiscarded"
		message = "the tenant's credential was deleted, so it needs a new invitation"
	case step.action == actionCommit && hadCredential:
		reason = "CredentialRotated"
		message = "the tenant has replaced its credential with " + step.secret
	case step.action == actionCommit:
		reason = "CredentialIssued"
		message = "cluster " + in.clusterID + " has become a tenant"
	case step.action == actionDisable:
		reason = v1alpha1.ReasonRevoked
		message = "the tenant's credential " + step.secret + " is disabled"
	case step.action == actionEnable:
		reason = "AccessRestored"
		message = "the tenant's credential " + step.secret + " is enabled"
	case step.action == actionRefuse:
		eventType = corev1.EventTypeWarning
		reason = v1alpha1.ReasonInvitationRefused
		message = step.refusal
	}

	if reason != "" && t.Event != nil {
		t.Event(p, eventType, reason, message)
	}
}

// observeAccess finds out whether the consumer has un-peered and, once for each resync, whether the API server still
// accepts its credential. requests may be nil.
func (t *Tenants) observeAccess(ctx context.Context, p *v1alpha1.Peering, want Tenant, state *State, requests *corev1.ConfigMap) {
	s := &state.credentials
	s.unpeered = requests != nil && len(requests.Data) == 0 && metav1.HasAnnotation(requests.ObjectMeta, v1alpha1.AnnotationUnpeered)
	if s.unpeered && !hasWarning(p.Status.Tenant, v1alpha1.ReasonConsumerUnpeered) && t.Event != nil {
		t.Event(p, corev1.EventTypeNormal, v1alpha1.ReasonConsumerUnpeered, "the consumer has removed its Peering")
	}

	due := !s.reviewedAt.Equal(state.lastResync)
	s.reviewedAt = state.lastResync
	if !due || want.share.Revoked {
		return
	}

	secret, err := t.Client.CoreV1().Secrets(want.Namespace()).Get(ctx, currentCredential(s.annotations), metav1.GetOptions{})
	if err != nil || !metav1.HasLabel(secret.ObjectMeta, labelLastUsed) { // a TokenReview would mark an unused credential as used
		return
	}

	review, err := t.Client.AuthenticationV1().TokenReviews().Create(ctx, &authenticationv1.TokenReview{
		Spec: authenticationv1.TokenReviewSpec{Token: string(secret.Data[corev1.ServiceAccountTokenKey])},
	}, metav1.CreateOptions{})
	s.invalid = ""
	if err == nil && !review.Status.Authenticated {
		s.invalid = secret.Name
	}
}

// warnings returns the problems with the tenant's access.
func (s *credentialState) warnings() (warnings []v1alpha1.TenantWarning) {
	if s.denied != nil {
		warnings = append(warnings, v1alpha1.TenantWarning{Reason: v1alpha1.ReasonCredentialDenied,
			Message: fmt.Sprintf("the tenant's credential cannot be replaced: %.500s", s.denied)})
	}
	if s.invalid == currentCredential(s.annotations) {
		warnings = append(warnings, v1alpha1.TenantWarning{Reason: v1alpha1.ReasonCredentialInvalid,
			Message: "the API server no longer accepts the tenant's credential, because the signing key or the issuer of ServiceAccount " +
				"tokens has changed: send the tenant a new invitation (spillway invite)"})
	}
	if s.unpeered {
		warnings = append(warnings, v1alpha1.TenantWarning{Reason: v1alpha1.ReasonConsumerUnpeered,
			Message: "the consumer has un-peered, but its credential is still valid: end its access with spillway revoke, " +
				"or see what spillway unpeer --dry-run would delete"})
	}

	return warnings
}
