// Package credential maintains a consumer's long-lived credential for one provider. It redeems an invitation, rotates
// the credential, and picks up a new CA of the provider.
//
// It only reads the Secret that spec.api names, which may come from Git, and keeps what it receives in a second Secret.
// Each step is stored there before the provider can act on it, so that a new process continues a delivery.
package credential

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreac "k8s.io/client-go/applyconfigurations/core/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// stored is the content of the controller's Secret.
type stored struct {
	clusterID string // the provider that the other fields belong to
	name      string // the provider's name for token
	token     string // the latest credential; empty between the start of a rotation and the provider's response
	previous  string // the credential that token replaces
	ca        string // the provider's CAs that are not in spec.api.caBundle

	invitationID  string // the invitation that was last redeemed
	invitationKey string // set while an invitation is being redeemed
	rotationKey   string // set during a rotation

	// The values of v1alpha1.AnnotationRotateCredential in both clusters when the last rotation started.
	localRequest, remoteRequest string
}

// fields returns the fields by their keys in the Secret. The keys are a stored format, and must not change.
func (s *stored) fields() map[string]*string {
	return map[string]*string{
		"cluster-id": &s.clusterID, "name": &s.name, "token": &s.token, "previous-token": &s.previous, "ca.crt": &s.ca,
		"invitation-id": &s.invitationID, "invitation-key": &s.invitationKey, "rotation-key": &s.rotationKey,
		"local-request": &s.localRequest, "remote-request": &s.remoteRequest,
	}
}

// Secrets is the content of a Peering's two Secrets.
type Secrets struct {
	token, invitation string // from the Secret that spec.api names
	stored            stored
}

// Load reads the Secrets of a Peering. Those that do not exist count as empty.
func Load(ctx context.Context, client corev1client.SecretsGetter, p *v1alpha1.Peering) (Secrets, error) {
	given, err := readSecret(ctx, client, p.Spec.API.SecretName)
	if err != nil {
		return Secrets{}, err
	}

	own, err := readSecret(ctx, client, v1alpha1.CredentialSecretPrefix+p.Name)
	if err != nil {
		return Secrets{}, err
	}

	s := Secrets{
		token:      strings.TrimSpace(string(given[corev1.ServiceAccountTokenKey])),
		invitation: string(given[v1alpha1.InvitationSecretKey]),
	}
	for key, field := range s.stored.fields() {
		*field = string(own[key])
	}

	if s.stored.clusterID != p.Spec.ClusterID { // left by an earlier Peering of the same name
		s.stored = stored{clusterID: p.Spec.ClusterID}
	}
	return s, nil
}

func readSecret(ctx context.Context, client corev1client.SecretsGetter, name string) (map[string][]byte, error) {
	secret, err := client.Secrets(v1alpha1.SystemNamespace).Get(ctx, name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("get Secret %s/%s: %w", v1alpha1.SystemNamespace, name, err)
	}
	return secret.Data, nil
}

// save writes the controller's Secret. It writes empty values too, because after a restore from a backup the keys have
// another field manager, and omitting them would keep them.
func save(ctx context.Context, client corev1client.SecretsGetter, p *v1alpha1.Peering, s stored) error {
	data := map[string][]byte{}
	for key, field := range s.fields() {
		data[key] = []byte(*field)
	}

	secret := coreac.Secret(v1alpha1.CredentialSecretPrefix+p.Name, v1alpha1.SystemNamespace).WithData(data).
		WithLabels(map[string]string{"app.kubernetes.io/managed-by": v1alpha1.FieldManager}).
		WithAnnotations(map[string]string{v1alpha1.AnnotationPeering: p.Name})
	_, err := client.Secrets(v1alpha1.SystemNamespace).Apply(ctx, secret, metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true})
	if err != nil {
		return fmt.Errorf("apply Secret %s/%s: %w", v1alpha1.SystemNamespace, *secret.Name, err)
	}
	return nil
}

// Credentials returns the credentials to try, newest first. Only the provider knows which one is valid: an administrator
// may have supplied a new one, or a backup or Git an old one.
func (s Secrets) Credentials() []string {
	var out []string
	for _, credential := range []string{s.stored.token, s.stored.previous, s.token} {
		if credential != "" && !slices.Contains(out, credential) {
			out = append(out, credential)
		}
	}
	return out
}

// IsEmpty reports whether there is neither a credential nor an invitation.
func (s Secrets) IsEmpty() bool { return len(s.Credentials()) == 0 && s.invitation == "" }

// SameAccess reports whether a link would try the same with other as with s.
func (s Secrets) SameAccess(other Secrets) bool {
	return slices.Equal(s.Credentials(), other.Credentials()) && s.invitation == other.invitation && s.stored.ca == other.stored.ca
}

// Endpoint returns a copy of api that also trusts the provider's latest CAs. An empty bundle stays empty, because it
// stands for the system's trust roots.
func (s Secrets) Endpoint(api *v1alpha1.APIEndpoint) *v1alpha1.APIEndpoint {
	out := *api
	if len(api.CABundle) > 0 && s.stored.ca != "" {
		out.CABundle = slices.Concat(bytes.TrimSpace(api.CABundle), []byte("\n"), []byte(s.stored.ca))
	}
	return &out
}
