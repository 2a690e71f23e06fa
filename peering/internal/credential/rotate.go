package credential

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/peering/internal/credentialdelivery"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// isRotationDue reports whether a rotation is in progress, requested, or due because of the credential's age.
func isRotationDue(in input, s stored, now time.Time) bool {
	requestedLocally := in.localRequest != "" && in.localRequest != s.localRequest
	requestedByPeer := in.remoteRequest != "" && digest(in.remoteRequest) != s.remoteRequest
	tooOld := in.rotateAfter > 0 && !in.issueTime.IsZero() && now.Sub(in.issueTime) >= in.rotateAfter
	return s.rotationKey != "" || requestedLocally || requestedByPeer || tooOld
}

// digest bounds the size of a value that the provider chooses.
func digest(value string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(value))) }

func (m *Manager) syncRotation(ctx context.Context, in input, secrets *Secrets, state *State, now time.Time) error {
	state.RotationReason = ""
	state.RotationMessage = ""
	if !isRotationDue(in, secrets.stored, now) {
		return nil
	}
	if in.issueTime.IsZero() {
		state.RotationReason = v1alpha1.ReasonRotationUnsupported
		state.RotationMessage = "the provider is too old to rotate credentials: upgrade Spillway there"
		return nil
	}

	err := m.rotate(ctx, in, secrets)
	if errors.Is(err, errWaiting) && in.denial != "" {
		err = errors.New(in.denial)
	}
	if err != nil && (in.denial != "" || now.Sub(m.busySince) >= responseTimeout) {
		state.RotationReason = v1alpha1.ReasonRotationFailed
		state.RotationMessage = fmt.Sprintf("the credential could not be rotated, and stays in use: %.500s", err)
	}
	return err
}

// rotate performs the next steps of a rotation, and returns nil once it is complete. The provider accepts both
// credentials until the new one is stored and confirmed.
func (m *Manager) rotate(ctx context.Context, in input, secrets *Secrets) error {
	next := secrets.stored
	if next.rotationKey != "" && next.name != "" && next.name == in.name {
		next.rotationKey = ""
		if err := m.store(ctx, secrets, next); err != nil {
			return err
		}
		m.cfg.Log.Info("credential rotated", zap.String("peer", m.cfg.Peering.Name))
		if isRotationDue(input{localRequest: in.localRequest, remoteRequest: in.remoteRequest}, next, time.Time{}) {
			return errWaiting // another request has arrived in the meantime
		}
		return nil
	}

	cm, client, accepted, err := m.getRotation(ctx, secrets.Credentials())
	if err != nil {
		return err
	}

	if next.rotationKey == "" || (accepted != next.token && accepted != next.previous) {
		next.rotationKey = string(credentialdelivery.NewKey())
		next.name = ""
		next.token = ""
		next.previous = accepted
		next.localRequest = in.localRequest
		next.remoteRequest = digest(in.remoteRequest)
		if err := m.store(ctx, secrets, next); err != nil {
			return err
		}
	}

	key := credentialdelivery.Key(next.rotationKey)
	response, _ := credentialdelivery.ParseResponse(cm.Data)
	switch request := credentialdelivery.RotationRequest(key, next.previous).Encode(); {
	case cm.Data[credentialdelivery.RequestKey] != request:
		err = patchKey(ctx, client, cm, credentialdelivery.RequestKey, request)
	case response.IsFor(key):
		if err = m.receive(ctx, response, secrets); err == nil {
			if confirmation := credentialdelivery.Confirmation(secrets.stored.token); cm.Data[credentialdelivery.ConfirmationKey] != confirmation {
				err = patchKey(ctx, client, cm, credentialdelivery.ConfirmationKey, confirmation)
			}
		}
	}
	if err != nil {
		return fmt.Errorf("exchange the credential with the provider: %w", err)
	}

	return errWaiting
}

// receive stores the new credential, checks that the provider accepts it, and gives it to the link.
func (m *Manager) receive(ctx context.Context, response credentialdelivery.Response, secrets *Secrets) error {
	token, err := response.Decrypt(credentialdelivery.Key(secrets.stored.rotationKey))
	if err != nil {
		return err
	}

	if next := secrets.stored; next.token != token {
		next.name = response.Name
		next.token = token
		if err := m.store(ctx, secrets, next); err != nil {
			return err
		}
	}

	if _, _, err := m.getConfigMap(ctx, v1alpha1.RotationConfigMap, token); err != nil {
		return fmt.Errorf("try the new credential: %w", err)
	}

	m.cfg.Link.SetCredentials(secrets.Credentials())
	return nil
}

// getRotation reads the rotation ConfigMap with the first credential that the provider accepts.
func (m *Manager) getRotation(ctx context.Context, credentials []string) (cm *corev1.ConfigMap,
	client corev1client.ConfigMapInterface, accepted string, err error) {
	err = errors.New("the Secrets have no credential")
	for _, accepted = range credentials {
		if cm, client, err = m.getConfigMap(ctx, v1alpha1.RotationConfigMap, accepted); !apierrors.IsUnauthorized(err) {
			break
		}
	}
	if err != nil {
		return nil, nil, "", fmt.Errorf("get ConfigMap %s from the provider: %w", v1alpha1.RotationConfigMap, err)
	}
	return cm, client, accepted, nil
}
