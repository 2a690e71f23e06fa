package tenant

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/internal/credentialdelivery"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The API server accepts a credential only while it equals the key "token" of its Secret. To revoke it reversibly, it is
// moved to revokedTokenKey. revokedToken takes its place, because Kubernetes would fill in an empty key again.
const (
	revokedTokenKey = "revoked-token"
	revokedToken    = "revoked"
)

const (
	// authenticationCacheTime covers the ten seconds for which the API server still accepts a deleted credential.
	authenticationCacheTime = 15 * time.Second
	// redemptionTime is how long an invitation must remain valid for its holder to read the response.
	redemptionTime = 30 * time.Second
	// rotationInterval limits how often a tenant can make the provider create a credential.
	rotationInterval = 2 * time.Second

	// labelLastUsed is set by the API server on the Secret of a credential that has been used (KEP-2799).
	labelLastUsed = "kubernetes.io/legacy-token-last-used"
)

// credentialInput is the state of a tenant's identity namespace. An annotation of the namespace names the current
// credential, so that one write replaces it.
type credentialInput struct {
	clusterID   string // empty until a cluster has joined
	revoked     bool
	annotations map[string]string         // of the namespace
	secrets     map[string]*corev1.Secret // the credentials, by name
	// The ConfigMaps are empty objects if they do not exist.
	invitation, rotation *corev1.ConfigMap

	now          time.Time
	lastRemoval  time.Time // when a credential was last found to be deleted, or when this process started
	lastCreation time.Time // when this process last created a credential
}

type credentialAction int

const (
	actionNone        credentialAction = iota // nothing is left to do until the input changes
	actionCreate                              // create the Secret
	actionCommit                              // make the Secret the current credential
	actionJoin                                // likewise, for a redeemed invitation
	actionDelete                              // delete the Secret
	actionDisable                             // make the API server reject the Secret's credential
	actionEnable                              // undo actionDisable
	actionInvalidate                          // invalidate the tenant's one-hour tokens
	actionBind                                // set spec.clusterID to the ID in the request
	actionRefuse                              // respond to the invitation with the refusal
	actionRedeem                              // respond to the invitation with the Secret
	actionRotate                              // respond to the rotation request with the Secret
	actionEndRotation                         // remove the rotation request
)

// credentialStep is the next write to a tenant's identity.
type credentialStep struct {
	action  credentialAction
	secret  string
	request credentialdelivery.Request
	refusal string
	discard bool          // the commit discards a credential that has been used
	after   time.Duration // with actionNone: when to plan again, or 0
}

func currentCredential(annotations map[string]string) string {
	if name := annotations[v1alpha1.AnnotationCredential]; name != "" {
		return name
	}
	return v1alpha1.RenewalSecret
}

// credentialName returns the name of the Secret that follows from parts. A name must never be used again: with an RSA
// signing key, Kubernetes would put the same credential into it.
func credentialName(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "/")))
	return v1alpha1.RenewalSecret + "-" + hex.EncodeToString(sum[:8])
}

// token returns the credential in a Secret, or "" if the Secret does not exist or Kubernetes has not filled it in yet.
func (in credentialInput) token(name string) string {
	if secret := in.secrets[name]; secret != nil {
		return string(secret.Data[corev1.ServiceAccountTokenKey])
	}
	return ""
}

func (in credentialInput) anyUsed() bool {
	for _, secret := range in.secrets {
		if _, used := secret.Labels[labelLastUsed]; used {
			return true
		}
	}
	return false
}

// planCredentials returns the next write. Every step follows from the objects, so a new process continues a delivery.
func planCredentials(in credentialInput) credentialStep {
	_, requested := in.invitation.Data[credentialdelivery.RequestKey]
	_, responded := in.invitation.Data[credentialdelivery.ResponseKey]
	if in.clusterID != "" {
		if step := planCurrent(in); step.action != actionNone {
			return step
		}
	}
	if _, discarded := in.annotations[v1alpha1.AnnotationInvalidateTokens]; discarded && !in.revoked {
		return planInvalidation(in)
	}

	switch {
	case in.revoked && len(in.invitation.Data) > 0 && !responded:
		return credentialStep{action: actionRefuse, refusal: "the provider has revoked access, which withdrew the invitation"}
	case in.revoked && len(in.rotation.Data) > 0:
		return credentialStep{action: actionEndRotation}
	case requested && !responded:
		return planRedemption(in)
	case in.clusterID == "":
		return credentialStep{}
	}

	return planRotation(in)
}

// planCurrent makes sure that there is a current credential, and that it is disabled exactly while access is revoked.
func planCurrent(in credentialInput) credentialStep {
	current := currentCredential(in.annotations)
	_, committed := in.annotations[v1alpha1.AnnotationCredentialIssueTime]
	switch token := in.token(current); {
	case in.secrets[current] == nil && !committed:
		return credentialStep{action: actionCreate, secret: current}
	case !committed:
		return credentialStep{action: actionCommit, secret: current}
	case in.secrets[current] == nil: // an administrator has deleted it
		next := credentialName(current)
		if in.secrets[next] == nil {
			return credentialStep{action: actionCreate, secret: next}
		}
		return credentialStep{action: actionCommit, secret: next, discard: true}
	case in.revoked && token != "" && token != revokedToken:
		return credentialStep{action: actionDisable, secret: current}
	case !in.revoked && token == revokedToken:
		return credentialStep{action: actionEnable, secret: current}
	}

	return credentialStep{}
}

// planInvalidation ends the tenant's one-hour tokens once the API server has dropped the discarded credentials from its
// authentication cache. Replacing a credential that was used therefore takes authenticationCacheTime longer.
func planInvalidation(in credentialInput) credentialStep {
	if step := deleteOthers(in, currentCredential(in.annotations)); step.action != actionNone {
		return step
	}
	if wait := in.lastRemoval.Add(authenticationCacheTime).Sub(in.now); wait > 0 {
		return credentialStep{after: wait}
	}
	return credentialStep{action: actionInvalidate}
}

// planRedemption answers the request in the invitation. The new credential replaces all others before it is handed
// over, so that the holder of an older one cannot interfere.
func planRedemption(in credentialInput) credentialStep {
	request, ok := credentialdelivery.ParseRequest(in.invitation.Data)
	name := credentialName(in.invitation.Data[v1alpha1.InvitationIDKey], string(request.PublicKey))
	expiration := parseTime(in.invitation.Data[v1alpha1.InvitationExpirationKey])
	switch {
	case currentCredential(in.annotations) != name && (expiration == nil || expiration.Sub(in.now) < redemptionTime):
		return credentialStep{action: actionRefuse, refusal: "the invitation expired before the provider could respond"}
	case !ok || !invitation.IsValidID(request.ClusterID) || strings.HasPrefix(request.ClusterID, unboundPrefix):
		return credentialStep{action: actionRefuse, refusal: "the invitation was used with an invalid request"}
	case in.clusterID == "":
		return credentialStep{action: actionBind, request: request}
	case request.ClusterID != in.clusterID:
		return credentialStep{action: actionRefuse, refusal: fmt.Sprintf(
			"the invitation is meant for another cluster: it is for %s, and was used by %s", in.clusterID, request.ClusterID)}
	case in.secrets[name] == nil:
		return credentialStep{action: actionCreate, secret: name}
	case in.token(name) == "":
		return credentialStep{}
	case currentCredential(in.annotations) != name:
		return credentialStep{action: actionJoin, secret: name, discard: in.anyUsed()}
	case len(in.secrets) > 1:
		return deleteOthers(in, name)
	}

	return credentialStep{action: actionRedeem, secret: name, request: request}
}

// planRotation answers a request for the next credential, and deletes credentials that are no longer needed. The
// current credential stays valid until the consumer has confirmed the next.
func planRotation(in credentialInput) credentialStep {
	current := currentCredential(in.annotations)
	request, ok := credentialdelivery.ParseRequest(in.rotation.Data)
	if !ok || !request.Proves(in.token(current)) {
		return deleteOthers(in, current)
	}

	next := credentialName(current, string(request.PublicKey))
	if step := deleteOthers(in, current, next); step.action != actionNone {
		return step
	}

	response, _ := credentialdelivery.ParseResponse(in.rotation.Data)
	token := in.token(next)
	wait := in.lastCreation.Add(rotationInterval).Sub(in.now)
	switch {
	case in.secrets[next] == nil && wait > 0:
		return credentialStep{after: wait}
	case in.secrets[next] == nil:
		return credentialStep{action: actionCreate, secret: next}
	case token == "":
	case subtle.ConstantTimeCompare([]byte(in.rotation.Data[credentialdelivery.ConfirmationKey]), []byte(credentialdelivery.Confirmation(token))) == 1:
		return credentialStep{action: actionCommit, secret: next}
	case response.Name != next || response.UID != in.secrets[next].UID:
		return credentialStep{action: actionRotate, secret: next, request: request}
	}

	return credentialStep{}
}

// deleteOthers deletes one credential that is not in keep, if there is any.
func deleteOthers(in credentialInput, keep ...string) credentialStep {
	for _, name := range slices.Sorted(maps.Keys(in.secrets)) {
		if !slices.Contains(keep, name) {
			return credentialStep{action: actionDelete, secret: name}
		}
	}
	return credentialStep{}
}
