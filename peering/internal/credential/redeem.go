package credential

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/internal/credentialdelivery"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// refusal is the reason why an invitation can never be redeemed.
type refusal string

func (r refusal) Error() string { return string(r) }

const errWithdrawn = refusal("the provider has withdrawn the invitation, or replaced it with a newer one")

// checkInvitation sets state.Invitation to what is known without asking the provider. It returns the invitation if it is
// open.
func (m *Manager) checkInvitation(secrets Secrets, state *State, now time.Time) *invitation.Invitation {
	state.Invitation = nil
	state.Network = nil
	if secrets.invitation == "" {
		return nil
	}

	inv, err := invitation.Decode([]byte(secrets.invitation))
	if err != nil {
		state.Invitation = refused(v1alpha1.InvitationStatus{}, err)
		return nil
	}

	status := v1alpha1.InvitationStatus{ID: inv.ID, State: v1alpha1.InvitationOpen, ExpirationTime: &metav1.Time{Time: inv.ExpirationTime}}
	state.Invitation = &status
	if secrets.stored.invitationID == inv.ID {
		status.State = v1alpha1.InvitationRedeemed
		return nil
	}

	spec := &m.cfg.Peering.Spec
	if inv.ProviderID != spec.ClusterID || inv.PeeringName != spec.API.PeeringName {
		err = fmt.Errorf("the invitation is from Peering %s of cluster %s, but spec names Peering %s of cluster %s",
			inv.PeeringName, inv.ProviderID, spec.API.PeeringName, spec.ClusterID)
	} else {
		err = inv.Check(m.cfg.ClusterID, now)
	}
	if err != nil {
		state.Invitation = refused(status, err)
		return nil
	}

	state.Network = inv.Network
	return inv
}

func refused(status v1alpha1.InvitationStatus, reason error) *v1alpha1.InvitationStatus {
	status.State = v1alpha1.InvitationRefused
	if errors.Is(reason, invitation.ErrExpired) {
		status.State = v1alpha1.InvitationExpired
	}
	status.Message = fmt.Sprintf("%.500s: ask the provider's administrator for a new invitation", reason)
	return &status
}

// syncInvitation redeems an open invitation. One that is refused leaves existing credentials untouched.
func (m *Manager) syncInvitation(ctx context.Context, secrets *Secrets, state *State, now time.Time) error {
	inv := m.checkInvitation(*secrets, state, now)
	if inv == nil {
		return nil
	}

	err := m.redeem(ctx, inv, secrets)
	if _, isFinal := errors.AsType[refusal](err); isFinal {
		state.Invitation = refused(*state.Invitation, err)
		state.Network = nil
		return nil
	}
	if err != nil {
		state.Invitation.Message = fmt.Sprintf("%.500s", err)
		return err
	}

	m.cfg.Log.Info("invitation redeemed", zap.String("peer", m.cfg.Peering.Name))
	state.Invitation.State = v1alpha1.InvitationRedeemed
	state.Network = nil
	state.Outdated = true
	return nil
}

// redeem performs the next steps of a redemption, and returns nil once the credential is stored.
func (m *Manager) redeem(ctx context.Context, inv *invitation.Invitation, secrets *Secrets) error {
	cm, client, err := m.getConfigMap(ctx, v1alpha1.InvitationConfigMap, inv.Token)
	switch {
	case apierrors.IsUnauthorized(err), apierrors.IsNotFound(err), err == nil && cm.Data[v1alpha1.InvitationIDKey] != inv.ID:
		return errWithdrawn
	case err != nil:
		return fmt.Errorf("read the invitation at the provider: %w", err)
	}

	_, requested := cm.Data[credentialdelivery.RequestKey]
	request, _ := credentialdelivery.ParseRequest(cm.Data)
	response, responded := credentialdelivery.ParseResponse(cm.Data)
	key := credentialdelivery.Key(secrets.stored.invitationKey)
	switch {
	case requested && (len(key) == 0 || !bytes.Equal(request.PublicKey, key.Public())):
		return m.alreadyUsed(inv, request.ClusterID)
	case response.Refusal != "":
		return refusal(response.Refusal)
	case requested && responded:
		token, err := response.Decrypt(key)
		if err != nil {
			return refusal(err.Error())
		}

		next := secrets.stored
		next.name = response.Name
		next.token = token
		next.previous = ""
		next.invitationID = inv.ID
		next.invitationKey = ""
		next.rotationKey = ""
		return m.store(ctx, secrets, next)
	case requested:
		return errWaiting
	}

	if len(key) == 0 {
		next := secrets.stored
		key = credentialdelivery.NewKey()
		next.invitationKey = string(key)
		if err := m.store(ctx, secrets, next); err != nil {
			return err
		}
	}

	request = credentialdelivery.Request{PublicKey: key.Public(), ClusterID: m.cfg.ClusterID}
	if err := patchKey(ctx, client, cm, credentialdelivery.RequestKey, request.Encode()); err != nil {
		return fmt.Errorf("request a credential from the provider: %w", err)
	}
	return errWaiting
}

// alreadyUsed returns the refusal of an invitation with which a cluster has requested a credential.
func (m *Manager) alreadyUsed(inv *invitation.Invitation, clusterID string) refusal {
	if clusterID == m.cfg.ClusterID {
		return refusal(fmt.Sprintf("the invitation was already used, by this cluster's ID, but the Secret %s/%s lacks the credential. "+
			"Restore that Secret from a backup, without ownerReferences. If it never existed, the invitation was stolen",
			v1alpha1.SystemNamespace, v1alpha1.CredentialSecretPrefix+m.cfg.Peering.Name))
	}
	return refusal(fmt.Sprintf("the invitation was already used, by cluster %.63q. %s", clusterID, inv.WrongClusterAdvice()))
}
