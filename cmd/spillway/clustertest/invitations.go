package clustertest

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// MaxTokenLifetime is the longest lifetime that Server grants the token of an invitation.
const MaxTokenLifetime = 48 * time.Hour

// requestKey marks the ConfigMap of an invitation as redeemed.
const requestKey = "request"

func (s *Server) issueInvitationToken(w http.ResponseWriter, r *http.Request) {
	body, err := readBody(r)
	if err != nil {
		writeError(w, http.StatusBadRequest, metav1.StatusReasonBadRequest, err.Error())
		return
	}
	seconds, _ := body["spec"].(map[string]any)["expirationSeconds"].(float64)
	expiration := time.Now().Add(min(time.Duration(seconds)*time.Second, MaxTokenLifetime))
	WriteJSON(w, map[string]any{"status": map[string]any{"token": "invited", "expirationTimestamp": metav1.NewTime(expiration)}})
}

// RunControllersWithInvitations is RunControllers with controllers that redeem each other's invitations, and then
// exchange their networks.
func (p *Clusters) RunControllersWithInvitations(t *testing.T) {
	home := p.Open(t, "home")
	cloud := p.Open(t, "cloud")
	(&Controller{C: home, peer: cloud}).Run(t)
	(&Controller{C: cloud, peer: home}).Run(t)
}

func (k *Controller) watchInvitations(ctx context.Context, group *sync.WaitGroup, enqueue func()) {
	if k.peer == nil {
		return
	}

	group.Go(func() {
		_ = cluster.WatchUntil(ctx, cluster.PeeringSource(k.peer), metav1.ListOptions{},
			func(map[string]*v1alpha1.Peering) bool {
				enqueue()
				return false
			})
	})

	group.Go(func() {
		_ = cluster.WatchUntil(ctx, cluster.NewSource[*corev1.ConfigMap](k.C.Kube.CoreV1().ConfigMaps(metav1.NamespaceAll)),
			metav1.ListOptions{}, func(map[string]*corev1.ConfigMap) bool {
				enqueue()
				return false
			})
	})
}

// reportInvitation sets a provider's status.invitation.
func (k *Controller) reportInvitation(ctx context.Context, namespace string, status *v1alpha1.PeeringStatus) error {
	if k.peer == nil {
		return nil
	}

	status.Invitation = nil
	record, err := k.C.Kube.CoreV1().ConfigMaps(namespace).Get(ctx, v1alpha1.InvitationConfigMap, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}

	status.Invitation = &v1alpha1.InvitationStatus{ID: record.Data[v1alpha1.InvitationIDKey], State: v1alpha1.InvitationOpen}
	if record.Data[requestKey] != "" {
		status.Invitation.State = v1alpha1.InvitationRedeemed
	}
	return nil
}

// syncInvitation redeems the invitation text of the consumer's Peering p, and reports whether p has ever redeemed one.
func (k *Controller) syncInvitation(ctx context.Context, p *v1alpha1.Peering, text []byte, status *v1alpha1.PeeringStatus) (bool, error) {
	if k.peer == nil {
		return false, nil
	}

	secrets := k.C.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace)
	name := v1alpha1.CredentialSecretPrefix + p.Name
	received, err := secrets.Get(ctx, name, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return false, err
	}

	redeemedID := string(received.Data["token"])
	status.Credential = nil
	inv, err := invitation.Decode(text)
	if err != nil {
		return redeemedID != "", nil
	}

	outcome := &v1alpha1.InvitationStatus{ID: inv.ID, State: v1alpha1.InvitationRedeemed}
	status.Credential = &v1alpha1.CredentialStatus{Invitation: outcome}
	if redeemedID == inv.ID {
		return true, k.exchangeNetworks(ctx, p)
	}
	if outcome.State, outcome.Message, err = k.redeem(ctx, p, inv); err != nil || outcome.State != v1alpha1.InvitationRedeemed {
		return redeemedID != "", err
	}

	data, _ := json.Marshal(&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: v1alpha1.SystemNamespace},
		Data: map[string][]byte{"token": []byte(inv.ID)}})
	_, err = secrets.Patch(ctx, name, types.ApplyPatchType, data, metav1.PatchOptions{})
	return true, err
}

// redeem does the work of both clusters' controllers.
func (k *Controller) redeem(ctx context.Context, p *v1alpha1.Peering, inv *invitation.Invitation) (v1alpha1.InvitationState, string, error) {
	if p.Spec.API.Via == v1alpha1.APIViaTunnel {
		if p.Spec.Tunnel.Remote == nil {
			expected := inv.Network.DeepCopy()
			expected.SeenRanges = []string{podCIDR}
			expected.Aliases = []v1alpha1.Alias{{Range: podCIDR, As: podAlias}}
			return v1alpha1.InvitationOpen, "no tunnel", writeRemote(ctx, k.C, p.Name, expected)
		}

		remote, err := k.peer.Peerings.Get(ctx, inv.PeeringName, metav1.GetOptions{})
		if err != nil || peerings.RemoteNetwork(remote) == nil {
			return v1alpha1.InvitationOpen, "no tunnel", err
		}
	}

	if p.Spec.API.Server != k.peer.Server {
		return v1alpha1.InvitationOpen, "the API server does not answer", nil
	}

	configMaps := k.peer.Kube.CoreV1().ConfigMaps(inv.TenantNamespace())
	record, err := configMaps.Get(ctx, v1alpha1.InvitationConfigMap, metav1.GetOptions{})
	switch {
	case err != nil && !apierrors.IsNotFound(err):
		return "", "", err
	case record.Data[v1alpha1.InvitationIDKey] != inv.ID:
		return v1alpha1.InvitationRefused, "it was withdrawn or replaced", nil
	case record.Data[requestKey] != "":
		return v1alpha1.InvitationRefused, "it was already used", nil
	}

	record.Data[requestKey] = "key"
	if _, err = configMaps.Update(ctx, record, metav1.UpdateOptions{}); err == nil {
		err = cluster.ReadID(ctx, k.C)
	}
	if err == nil {
		err = patchPeering(ctx, k.peer, inv.PeeringName, map[string]any{"spec": map[string]any{"clusterID": k.C.ID}})
	}
	return v1alpha1.InvitationRedeemed, "", err
}

// exchangeNetworks copies the network of each cluster to the other.
func (k *Controller) exchangeNetworks(ctx context.Context, p *v1alpha1.Peering) error {
	remote, err := k.peer.Peerings.Get(ctx, p.Spec.API.PeeringName, metav1.GetOptions{})
	switch {
	case err != nil || peerings.LocalNetwork(p) == nil || peerings.LocalNetwork(remote) == nil:
		return err
	case !peerings.HasNetworkOf(p, remote):
		return writeRemote(ctx, k.C, p.Name, peerings.LocalNetwork(remote))
	case !peerings.HasNetworkOf(remote, p):
		return writeRemote(ctx, k.peer, remote.Name, peerings.LocalNetwork(p))
	}
	return nil
}

func writeRemote(ctx context.Context, c *cluster.Cluster, name string, network *v1alpha1.ClusterNetwork) error {
	return patchPeering(ctx, c, name, map[string]any{"spec": map[string]any{"tunnel": map[string]any{"remote": network}}})
}

func patchPeering(ctx context.Context, c *cluster.Cluster, name string, patch map[string]any) error {
	data, err := json.Marshal(patch)
	if err == nil {
		_, err = c.Peerings.Patch(ctx, name, types.MergePatchType, data, metav1.PatchOptions{})
	}
	return err
}
