package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// joinRun holds the state of one run of join.
type joinRun struct {
	*peerRun
	invitation *invitation.Invitation
	previous   *invitation.Invitation // in the Secret before this run; nil if there is none
	redeemed   bool                   // this cluster had redeemed the invitation before this run
	api        *v1alpha1.APIEndpoint  // desired
	borrow     *v1alpha1.Borrow       // desired
	undo       []func(context.Context) error
	result     Result
}

func runJoin(ctx context.Context, term console.Terminal, options peerOptions, path string, hasTimeout bool) error {
	r := &joinRun{peerRun: &peerRun{options: options}, result: Result{Command: "join"}}
	text, err := console.ReadInput(ctx, term, console.Input{Name: "invitation", Path: path, MaxSize: invitation.MaxSize,
		IsComplete: func(text []byte) bool {
			_, err := invitation.Decode(text)
			return err == nil
		}})

	r.steps = console.NewSteps(term, options.format)
	if err == nil {
		r.invitation, err = decodeInvitation(text)
	}
	if err != nil {
		return r.finish(term, r.result, err)
	}
	if !hasTimeout && *cmp.Or(options.via, &r.invitation.Via) == v1alpha1.APIViaTunnel {
		r.options.timeout = answerTimeout
	}

	ctx, cancel := context.WithTimeout(ctx, r.options.timeout)
	defer cancel()

	err = r.run(ctx)
	r.result.Provider = &cluster.Side{Server: r.invitation.Server, ClusterID: r.invitation.ProviderID, Peering: r.invitation.PeeringName}
	if r.api != nil {
		r.result.Provider.Server = r.api.Server
	}
	return r.finish(term, r.result, err)
}

func (r *joinRun) run(ctx context.Context) (err error) {
	if r.consumer, err = cluster.Open(r.options.local, "consumer"); err != nil {
		return err
	}

	r.steps.Headline("Joining: %s borrows from the cluster that issued invitation %s", r.consumer.Context, r.invitation.ID)
	for _, line := range describeInvitation(r.invitation) {
		r.steps.Note("%s", line)
	}

	err = r.runSteps(ctx, []step{
		{"the API server answers", r.identify},
		{"you have the permissions", r.checkPermissions},
		{"spillwayd runs", r.checkControllers},
		{"the cluster is ready for Spillway", r.checkExisting},
		{"the invitation is valid", r.checkInvitation},
		{"tunnel mode", r.planConnection},
		{"side effects", r.checkSideEffects},
		{"pools", r.planPools},
	})
	if err != nil {
		return err
	}

	if r.options.dryRun {
		r.manifests = r.joinManifests()
		r.steps.Headline("Dry run: nothing was changed, and the invitation was not used.")
		return nil
	}
	if !r.redeemed {
		if err := r.redeem(ctx); err != nil {
			return err
		}
	}
	if err := r.writeSettings(ctx); err != nil {
		return err
	}

	return r.waitUntilReady(ctx)
}

func (r *joinRun) checkPermissions(ctx context.Context) (string, error) {
	if r.options.dryRun { // with GitOps, the user may have no permission to write
		return "not checked in a dry run", nil
	}
	return "", cluster.CheckPermissions(ctx, r.consumer, consumerPermissions())
}

// checkExisting names the Peering, reads it with its node and Secret, and fails if they conflict with the invitation.
func (r *joinRun) checkExisting(ctx context.Context) (string, error) {
	if err := requireField(ctx, r.consumer, "invitations", "api", "rotateAfterDays"); err != nil {
		return "", err
	}

	all, err := peerings.List(ctx, r.consumer, "")
	if err != nil {
		return "", err
	}

	named := r.options.name != ""
	r.name = joinName(r.options.name, all, r.invitation)
	r.options.name = r.name
	r.consumerPeering = peerings.Find(all, r.name)

	err = cmp.Or(checkConflict(r.consumer, "--name", all, r.name, r.invitation.ProviderID),
		checkJoinable(r.consumer, r.consumerPeering, r.invitation, named))
	if err != nil {
		return "", err
	}
	if err := r.checkVirtualNode(ctx); err != nil {
		return "", err
	}

	name := secretName(r.name)
	inUse := r.consumerPeering != nil && r.consumerPeering.Spec.API != nil
	if inUse {
		name = r.consumerPeering.Spec.API.SecretName
	}
	if err := r.readSecret(ctx, name, inUse); err != nil && !(r.options.dryRun && apierrors.IsForbidden(err)) {
		return "", err
	}
	if r.secret != nil {
		r.previous, _ = invitation.Decode(r.secret.Data[v1alpha1.InvitationSecretKey]) // a damaged one counts as none
	}
	if r.consumerPeering != nil {
		return "Peering " + r.name + " exists", nil
	}

	return "", nil
}

func (r *joinRun) checkInvitation(context.Context) (string, error) {
	r.result.Invitation = invitationStatus(r.consumerPeering, r.invitation.ID)
	r.redeemed = r.result.Invitation != nil && r.result.Invitation.State == v1alpha1.InvitationRedeemed
	if r.redeemed {
		c := peerings.Condition(r.consumerPeering, v1alpha1.ConditionAuthenticated)
		if c != nil && !r.options.dryRun && (c.Reason == v1alpha1.ReasonCredentialRejected || c.Reason == v1alpha1.ReasonRevoked) {
			return "", console.Problemf(askForInvitation,
				"this cluster has already used the invitation, and the provider no longer accepts its credential (%s)", c.Reason)
		}
		return "already joined", nil
	}

	err := r.invitation.Check(r.consumer.ID, r.consumer.Clock.Now())
	if errors.Is(err, invitation.ErrExpired) && r.consumerPeering != nil && r.previous != nil && r.previous.ID == r.invitation.ID {
		return "already stored", nil // the controller may have redeemed it in time, and reports the outcome
	}
	if err != nil {
		return "", console.Problemf("Check --context, or ask the provider's administrator for a new invitation.", "%s", err)
	}
	return "until " + r.invitation.ExpirationTime.UTC().Format(time.RFC3339), nil
}

// planConnection chooses the tunnel mode and spec.api.
func (r *joinRun) planConnection(ctx context.Context) (string, error) {
	gateways, err := countGateways(ctx, r.consumer)
	if err != nil {
		return "", err
	}

	offered := r.invitation.TunnelMode
	r.tunnel = chooseJoinMode(r.options.tunnel, r.consumerPeering, offered, gateways)
	r.api = joinAPI(r.consumerPeering, r.invitation, r.abandonedInvitation(ctx), r.options)
	viaTunnel := r.api.Via == v1alpha1.APIViaTunnel
	switch {
	case r.tunnel.usesTunnel() && offered != v1alpha1.TunnelModeTunnel && r.options.tunnel != nil && !r.redeemed:
		return "", console.Problemf("Omit --tunnel, or ask for an invitation with --tunnel Tunnel.", "the provider offers no tunnel")
	case viaTunnel && !r.tunnel.usesTunnel():
		return "", console.Problemf("Make a node a gateway ("+r.consumer.Ref().Kubectl("label node NODE", v1alpha1.LabelGateway+"=")+
			") and use --tunnel Tunnel, or use --api-via direct.",
			"the provider's API server is reached through the tunnel, but the tunnel is %s", r.tunnel)
	case viaTunnel && peerings.RemoteNetwork(r.consumerPeering) == nil && !hasGateways(r.invitation.Network):
		return "", console.Problemf("Ask for an invitation with --api-via tunnel.", "the invitation does not describe the provider's gateways")
	}

	if r.api.Server != r.invitation.Server && r.options.remoteServer == "" && !viaTunnel {
		r.steps.DeferNote("The Peering keeps its address %s. To change it, use --remote-server.", r.api.Server)
	}
	return r.tunnel.String(), checkTunnel(r.tunnel, r.options)
}

// abandonedInvitation returns the previous invitation if this cluster is known to have no credential, and nil otherwise.
func (r *joinRun) abandonedInvitation(ctx context.Context) *invitation.Invitation {
	if r.previous == nil || len(r.secret.Data[tokenKey]) > 0 {
		return nil
	}
	received, err := r.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Get(ctx, v1alpha1.CredentialSecretPrefix+r.name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || (err == nil && len(received.Data[tokenKey]) == 0) {
		return r.previous
	}
	return nil
}

func (r *joinRun) planPools(context.Context) (string, error) {
	plan, err := joinBorrow(r.consumerPeering, r.invitation.Pools, r.options)
	if err != nil {
		return "", err
	}

	r.borrow = plan.borrow
	var names []string
	for _, pool := range r.borrow.Pools {
		names = append(names, pool.Name)
	}

	if len(names) == 0 {
		names = r.invitation.Pools[:min(1, len(r.invitation.Pools))]
	}
	return cmp.Or(strings.Join(names, ", "), "none"), plan.checkNodes(r.name, r.consumerNodes)
}

func (r *joinRun) desiredPeering() *v1alpha1.Peering {
	return r.desiredConsumerPeering(r.invitation.ProviderID, r.api, r.borrow)
}

func (r *joinRun) joinManifests() []manifest {
	comment := []string{"Apply this and the Secret in " + r.consumer.Title() + ", in any order."}
	if r.api.Via == v1alpha1.APIViaTunnel {
		comment = append(comment, answerComment(r.consumer.Ref().Spillway("join FILE"), "spillway invite "+r.invitation.PeeringName)...)
	}
	return []manifest{
		{comment, peeringManifest(r.desiredPeering(), r.consumerPeering, r.options.acceptCIDRs)},
		{[]string{fmt.Sprintf("The invitation is a secret until it is redeemed or expires, at %s. Encrypt it for Git.",
			r.invitation.ExpirationTime.UTC().Format(time.RFC3339))}, secretManifest(r.api.SecretName, r.invitation.Encode())},
	}
}

func (r *joinRun) waitUntilReady(ctx context.Context) error {
	types := []string{v1alpha1.ConditionAuthenticated, v1alpha1.ConditionNodeReady}
	if r.tunnel.usesTunnel() {
		types = append(types, v1alpha1.ConditionTunnelUp)
	}
	if err := r.waitForConditions(ctx, append(types, v1alpha1.ConditionReady)); err != nil {
		return err
	}

	r.printRoutedCIDRs()
	if err := r.reportExchange(ctx); err != nil {
		return err
	}
	if err := r.reportNetworks(ctx); err != nil {
		return err
	}

	r.printSummary("Joined", "Already joined")
	if r.tunnel.mode == "" && r.invitation.TunnelMode == v1alpha1.TunnelModeTunnel {
		r.steps.Note("Pods do not reach pods of the other cluster, although the provider offers a tunnel. To get it, make a node a gateway and enable it:")
		r.steps.Note("  %s", r.consumer.Ref().Kubectl("label node NODE", v1alpha1.LabelGateway+"="))
		r.steps.Note("  %s", r.consumer.Ref().Kubectl("patch peering", r.name, `--type merge -p '{"spec":{"tunnel":{"mode":"Tunnel"}}}'`))
	}
	return nil
}
