package peer

import (
	"context"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// readInvitationStatus reads the Peering and the status of its invitation, which is nil if there is none. The ConfigMap
// identifies the invitation, because the Peering's status may still describe the previous one.
func (r *inviteRun) readInvitationStatus(ctx context.Context) error {
	found, err := peerings.List(ctx, r.provider, r.consumerName)
	if err != nil {
		return err
	}

	r.providerPeering = &found[0]
	r.result.Invitation = nil
	record, err := r.provider.Kube.CoreV1().ConfigMaps(r.namespace()).Get(ctx, v1alpha1.InvitationConfigMap, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return cluster.WrapError(r.provider, "read ConfigMap "+r.namespace()+"/"+v1alpha1.InvitationConfigMap, err)
	}

	expiration, _ := time.Parse(time.RFC3339, record.Data[v1alpha1.InvitationExpirationKey]) // an invalid time counts as expired
	status := openStatus(&invitation.Invitation{ID: record.Data[v1alpha1.InvitationIDKey], ExpirationTime: expiration})
	if reported := r.providerPeering.Status.Invitation; reported != nil && reported.ID == status.ID {
		status = reported.DeepCopy()
	}
	if status.State == v1alpha1.InvitationOpen && !r.provider.Clock.Now().Before(expiration) {
		status.State = v1alpha1.InvitationExpired
	}

	r.result.Invitation = status
	return nil
}

func (r *inviteRun) withdrawInvitation(ctx context.Context) (string, error) {
	if err := r.readInvitationStatus(ctx); err != nil {
		return "", err
	}
	if status := r.result.Invitation; status != nil && status.State == v1alpha1.InvitationRedeemed {
		return "", console.Problemf("To end the access of that cluster: "+r.provider.Ref().Spillway("revoke", r.consumerName),
			"the invitation for %s was already redeemed", r.consumerName)
	}
	if err := r.deleteInvitation(ctx); err != nil {
		return "", err
	}

	r.result.Invitation = nil
	if !r.steps.Changed {
		return "there is none", nil
	}
	return "withdrawn", nil
}

func readAnswer(ctx context.Context, term console.Terminal, path string) (*invitation.Answer, error) {
	text, err := console.ReadInput(ctx, term, console.Input{Name: "answer", Path: path, MaxSize: invitation.MaxSize,
		IsComplete: func(text []byte) bool {
			_, err := invitation.DecodeAnswer(text)
			return err == nil
		}})
	if err != nil {
		return nil, err
	}

	answer, err := invitation.DecodeAnswer(text)
	if err != nil {
		return nil, console.Problemf("Copy the whole line that spillway join has printed.", "%s", err)
	}
	return answer, nil
}

// acceptAnswer records the consumer's ID and network, so that the tunnel comes up and the consumer can redeem the
// invitation through it.
func (r *inviteRun) acceptAnswer(ctx context.Context, answer *invitation.Answer) error {
	write := func(ctx context.Context) (result string, err error) {
		err = retry.RetryOnConflict(retry.DefaultBackoff, func() (err error) {
			result, err = r.writeAnswer(ctx, answer)
			return err
		})
		return result, err
	}

	err := r.runSteps(ctx, []step{
		{"the API server answers", r.identify},
		{"answer of cluster " + answer.ConsumerID, write},
		{"the consumer knows its aliases", func(ctx context.Context) (string, error) { return r.compareAliases(ctx, answer) }},
	})
	if err == nil {
		r.steps.Headline("The consumer joins as soon as the tunnel is up. To check: %s", r.provider.Ref().Spillway("status", r.consumerName))
	}
	return err
}

func (r *inviteRun) writeAnswer(ctx context.Context, answer *invitation.Answer) (string, error) {
	if err := r.readInvitationStatus(ctx); err != nil {
		return "", err
	}
	if err := checkAnswer(r.provider, r.providerPeering, r.result.Invitation, answer); err != nil {
		return "", err
	}
	if r.result.Invitation.State == v1alpha1.InvitationRedeemed { // the controllers have exchanged newer networks
		return "already joined", nil
	}
	if err := r.bindClusterID(ctx, answer.ConsumerID); err != nil {
		return "", err
	}

	accepted := acceptedCIDRs(r.providerPeering, r.options.acceptCIDRs)
	if equality.Semantic.DeepEqual(peerings.RemoteNetwork(r.providerPeering), answer.Network) &&
		len(accepted) == len(r.providerPeering.Spec.Tunnel.AcceptedRanges) {
		return console.Unchanged, nil
	}
	if err := r.clearAnnouncedNetwork(ctx); err != nil {
		return "", err
	}

	patch, err := peeringclient.NetworkPatch(r.providerPeering, answer.Network, accepted)
	if err != nil {
		return "", fmt.Errorf("encode the consumer's network: %w", err)
	}
	return "accepted", r.patchPeering(ctx, r.provider, &r.providerPeering, v1alpha1.FieldManagerNetwork, patch)
}

// clearAnnouncedNetwork removes the network that a restored consumer announced earlier, with which the controller would
// overwrite the answer. The consumer announces it again once it is connected.
func (r *inviteRun) clearAnnouncedNetwork(ctx context.Context) error {
	_, err := r.provider.Kube.CoreV1().ConfigMaps(r.namespace()).Patch(ctx, v1alpha1.NetworkConfigMap, types.MergePatchType,
		mergePatch(nil, "data", v1alpha1.NetworkKey), metav1.PatchOptions{FieldManager: v1alpha1.FieldManagerNetwork})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return cluster.WrapError(r.provider, "write ConfigMap "+r.namespace()+"/"+v1alpha1.NetworkConfigMap, err)
}

// checkAnswer returns an error unless answer belongs to the Peering p of c. status describes p's invitation, and is nil
// if there is none.
func checkAnswer(c *cluster.Cluster, p *v1alpha1.Peering, status *v1alpha1.InvitationStatus, answer *invitation.Answer) error {
	again := "Issue a new invitation, and ask for the answer to it: " + c.Ref().Spillway("invite", p.Name, "--api-via tunnel")
	switch {
	case p.Spec.IsRevoked():
		return checkNotRevoked(c, p)
	case status == nil:
		return console.Problemf(again, "there is no open invitation for %s", p.Name)
	case status.ID != answer.InvitationID:
		return console.Problemf("Check the name, or ask for the answer to the latest invitation.",
			"the answer is for invitation %s, but the latest invitation for %s is %s", answer.InvitationID, p.Name, status.ID)
	case status.State == v1alpha1.InvitationExpired:
		return console.Problemf(again, "the invitation for %s has expired", p.Name)
	case status.State == v1alpha1.InvitationRefused:
		return console.Problemf(again, "the invitation for %s was refused: %s", p.Name, status.Message)
	case answer.ConsumerID == c.ID || (p.Spec.ClusterID != "" && p.Spec.ClusterID != answer.ConsumerID):
		return console.Problemf("Ask for an answer from the cluster that you have invited.",
			"the answer comes from cluster %s, but the invitation is meant for another cluster", answer.ConsumerID)
	case peerings.ModeOf(p) != v1alpha1.TunnelModeTunnel:
		return console.Problemf(again+" --tunnel Tunnel", "the Peering %q has no tunnel", p.Name)
	}

	return nil
}

// bindClusterID sets spec.clusterID if it is unset. The ID is only what the consumer claims, so it must not give access
// to the namespaces of another tenant.
func (r *inviteRun) bindClusterID(ctx context.Context, id string) error {
	if r.providerPeering.Spec.ClusterID != "" {
		return nil
	}

	all, err := peerings.List(ctx, r.provider, "")
	if err == nil {
		err = checkConflict(r.provider, "spillway invite", all, r.consumerName, id)
	}
	if err != nil {
		return err
	}

	pin := "If the answer really comes from that cluster, invite it again with --cluster-id " + id + "."
	if invitation.Collides(id, r.provider.ID) ||
		slices.ContainsFunc(all, func(p v1alpha1.Peering) bool { return invitation.Collides(id, p.Spec.ClusterID) }) {
		return console.Problemf(pin, "the ID %s would give the consumer the names of another cluster", id)
	}

	namespaces, err := r.provider.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant + "=" + id})
	if err != nil {
		return cluster.WrapError(r.provider, "list namespaces", err)
	}
	if len(namespaces.Items) > 0 {
		return console.Problemf(pin, "namespace %s already belongs to a tenant with the ID %s", namespaces.Items[0].Name, id)
	}

	return r.patchPeering(ctx, r.provider, &r.providerPeering, v1alpha1.FieldManagerNetwork, mergePatch(map[string]any{
		"metadata": map[string]any{"resourceVersion": r.providerPeering.ResourceVersion,
			"annotations": map[string]string{v1alpha1.AnnotationClusterIDUnverified: "true"}},
		"spec": map[string]string{"clusterID": id},
	}))
}
