package peering

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// bindClusterID sets spec.clusterID of a provider's Peering to the ID that the invited cluster claims. Nothing proves
// that claim, so an ID that is in use is refused: it would give access to the namespaces of another tenant.
func (c *Controller) bindClusterID(ctx context.Context, p *v1alpha1.Peering, clusterID string) (refusal string, err error) {
	all, err := c.client.List(ctx, metav1.ListOptions{}) // the cache may lack an ID that was just bound
	if err != nil {
		return "", fmt.Errorf("list Peerings: %w", err)
	}

	hasID := func(other v1alpha1.Peering) bool {
		return other.UID != p.UID && invitation.Collides(clusterID, other.Spec.ClusterID)
	}
	if invitation.Collides(clusterID, c.cfg.ClusterID) || slices.ContainsFunc(all.Items, hasID) || len(c.caches.NamespacesOf(clusterID)) > 0 {
		return fmt.Sprintf("the provider already knows cluster %s under another name, and must invite it under that name", clusterID), nil
	}

	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{
			"resourceVersion": p.ResourceVersion, "annotations": map[string]string{v1alpha1.AnnotationClusterIDUnverified: "true"},
		},
		"spec": map[string]string{"clusterID": clusterID},
	})
	if err != nil {
		return "", err
	}
	if _, err := c.client.Patch(ctx, p.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}); err != nil {
		return "", fmt.Errorf("set spec.clusterID of Peering %s: %w", p.Name, err)
	}

	c.cfg.Log.Info("invited cluster joined", zap.String("peer", p.Name), zap.String("clusterID", clusterID))
	return "", nil
}

// forgetNetwork removes the peer's network, with its WireGuard keys, from a Peering. The aliases stay.
func (c *Controller) forgetNetwork(ctx context.Context, p *v1alpha1.Peering) error {
	if p.Spec.Tunnel == nil || p.Spec.Tunnel.Remote == nil {
		return nil
	}
	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q},"spec":{"tunnel":{"remote":null}}}`, p.UID)
	if _, err := c.client.Patch(ctx, p.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManagerNetwork}); err != nil {
		return fmt.Errorf("remove spec.tunnel.remote of Peering %s: %w", p.Name, err)
	}
	return nil
}

// event records and logs a change of access or of aliases. The log outlasts the Event.
func (c *Controller) event(p *v1alpha1.Peering, eventType, reason, message string) {
	c.cfg.Log.Info(message, zap.String("peer", p.Name), zap.String("reason", reason))
	if c.cfg.Events != nil {
		c.cfg.Events.Event(&corev1.ObjectReference{
			APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.PeeringKind, Name: p.Name, UID: p.UID,
		}, eventType, reason, message)
	}
}

// syncCredential passes both Peerings to the credential manager of a consumer's link, and reports its state.
func (c *Controller) syncCredential(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus, obs *observation) {
	remote := obs.link.Remote
	manager := c.credentials[p.Name]
	if remote != nil && (obs.link.Err != nil || obs.link.Lost || isWrongCluster(*obs)) {
		remote = nil
	}

	manager.Update(p, remote)
	obs.credential = manager.State()
	var reported v1alpha1.CredentialStatus
	if status.Credential != nil {
		reported = *status.Credential
	}

	if remote != nil && remote.Status.Tenant != nil {
		reported.Name = ""
		reported.IssueTime = nil
		if t := remote.Status.Tenant; t.CredentialIssueTime != nil && len(validation.IsDNS1123Subdomain(t.RenewalSecretName)) == 0 {
			reported.Name = t.RenewalSecretName
			reported.IssueTime = t.CredentialIssueTime
		}
	}

	// The status is not written during the warm-up, so it alone would cause repeated Events.
	if before := status.Credential; reported.Name != "" && (before == nil || before.Name != reported.Name) && c.received[p.Name] != reported.Name {
		c.received[p.Name] = reported.Name
		c.event(p, corev1.EventTypeNormal, "CredentialReceived", "this cluster uses the provider's credential "+reported.Name)
	}

	reported.Invitation = obs.credential.Invitation
	status.Credential = nil
	if reported != (v1alpha1.CredentialStatus{}) {
		status.Credential = &reported
	}

	if n := obs.credential.Network; n != nil && obs.link.Remote == nil {
		if err := c.adoptInvitedNetwork(ctx, p, status.Tunnel, n); err != nil {
			c.cfg.Log.Warn("failed to use the network of the invitation", zap.String("peer", p.Name), zap.Error(err))
			c.queue.AddAfter(p.Name, credentialRetryInterval)
		}
	}
}

// adoptInvitedNetwork writes the provider's network from an open invitation to spec.tunnel.remote, if the invitation can
// be redeemed only through the tunnel.
func (c *Controller) adoptInvitedNetwork(ctx context.Context, p *v1alpha1.Peering, tunnel *v1alpha1.TunnelStatus,
	invited *v1alpha1.ClusterNetwork) error {
	if p.Spec.API.Via != v1alpha1.APIViaTunnel || !network.HasTunnel(&p.Spec) {
		return nil
	}

	var local *v1alpha1.ClusterNetwork
	if tunnel != nil {
		local = tunnel.Local
	}

	remote := network.FromInvitation(c.cfg.ClusterID, local, p.Spec.Tunnel.Remote, invited)
	if remote == nil {
		return nil
	}
	if err := network.Check(remote); err != nil {
		return err
	}

	patch, err := peeringclient.NetworkPatch(p, remote, nil)
	if err != nil {
		return err
	}

	_, err = c.client.Patch(ctx, p.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManagerNetwork})
	return err
}
