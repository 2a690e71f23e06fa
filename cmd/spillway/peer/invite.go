package peer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	applyrbacv1 "k8s.io/client-go/applyconfigurations/rbac/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// inviteRun holds the state of one run of invite.
type inviteRun struct {
	*peerRun
	inviteOptions
	result Result
}

func runInvite(ctx context.Context, term console.Terminal, options peerOptions, own inviteOptions) error {
	// The steps always go to stderr, so that stdout has only the invitation.
	steps := console.NewSteps(console.Terminal{Out: term.Err, Err: term.Err}, options.format)
	r := &inviteRun{&peerRun{options: options, steps: steps, consumerName: options.consumerName}, own, Result{Command: "invite"}}
	err := r.run(ctx, term)
	if r.result.Token != "" && options.format == "" {
		_, err = fmt.Fprintln(term.Out, r.result.Token)
	}
	return r.finish(term, r.result, err)
}

func (r *inviteRun) run(ctx context.Context, term console.Terminal) (err error) {
	var answer *invitation.Answer
	if r.answer != "" {
		if answer, err = readAnswer(ctx, term, r.answer); err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, r.options.timeout)
	defer cancel()

	if r.provider, err = cluster.Open(r.options.remote, "provider"); err != nil {
		return err
	}

	switch {
	case r.withdraw:
		return r.runSteps(ctx, []step{{"the API server answers", r.identify}, {"invitation for " + r.consumerName, r.withdrawInvitation}})
	case answer != nil:
		return r.acceptAnswer(ctx, answer)
	}
	return r.invite(ctx)
}

func (r *inviteRun) invite(ctx context.Context) error {
	if err := r.checkProviderContext(); err != nil {
		return err
	}

	r.steps.Headline("Invitation: %s may borrow from %s", r.consumerName, r.provider.Context)
	err := r.runSteps(ctx, []step{
		{"the API server answers", r.identify},
		{"you have the permissions", r.checkPermissions},
		{"spillwayd runs", r.checkControllers},
		{"the cluster is ready for Spillway", r.checkExisting},
		{"tunnel mode", r.decideTunnel},
		{"side effects", r.checkSideEffects},
		{"pools", r.planPools},
	})
	if err != nil {
		return err
	}

	r.steps.Note("%s", describeShare(r.plan.share))
	if r.options.dryRun {
		r.manifests = []manifest{{
			[]string{"Apply this in " + r.provider.Title() + ". Then issue the invitation:", "  " + r.inviteCommand()},
			peeringManifest(r.desiredProviderPeering(r.clusterID), r.providerPeering, r.options.acceptCIDRs),
		}}
		r.steps.Headline("Dry run: nothing was changed, and no invitation was issued.")
		r.printProposal()
		return nil
	}

	err = r.runSteps(ctx, []step{
		{"Peering " + r.consumerName, r.writePeering},
		{"the consumer can join", r.waitUntilJoinable},
		{"invitation", r.issue},
	})
	if err != nil {
		return err
	}

	r.printProposal()
	r.printNextSteps()
	return nil
}

// namespace returns the tenant's identity namespace.
func (r *inviteRun) namespace() string { return v1alpha1.TenantNamespacePrefix + r.consumerName }

func (r *inviteRun) viaTunnel() bool {
	return desiredVia(nil, r.tunnel, r.options.via) == v1alpha1.APIViaTunnel
}

func (r *inviteRun) checkPermissions(ctx context.Context) (string, error) {
	if r.options.dryRun { // with GitOps, the user may have no permission to write
		return "not checked in a dry run", nil
	}
	return "", cluster.CheckPermissions(ctx, r.provider, slices.Concat(commonPermissions(),
		permissions("", "namespaces", r.namespace(), "get"),
		permissions("", "configmaps", r.namespace(), "create", "delete"),
		permissions("", "serviceaccounts", r.namespace(), "create", "delete"),
		permissions("", "serviceaccounts/token", r.namespace(), "create"),
		permissions(rbacv1.GroupName, "rolebindings", r.namespace(), "create", "patch")))
}

// checkExisting reads the Peering, and sets clusterID if the Peering has one.
func (r *inviteRun) checkExisting(ctx context.Context) (string, error) {
	if err := requireField(ctx, r.provider, "invitations", "share", "revoked"); err != nil {
		return "", err
	}

	all, err := peerings.List(ctx, r.provider, "")
	if err != nil {
		return "", err
	}

	r.providerPeering = peerings.Find(all, r.consumerName)
	if r.providerPeering != nil {
		r.clusterID = cmp.Or(r.clusterID, r.providerPeering.Spec.ClusterID)
	}
	if r.clusterID == r.provider.ID {
		return "", console.Problemf("Give the ID of the other cluster.", "a cluster cannot invite itself: %s is the ID of %s",
			r.clusterID, r.provider.Title())
	}

	return "", cmp.Or(checkConflict(r.provider, "spillway invite", all, r.consumerName, r.clusterID),
		checkNotRevoked(r.provider, r.providerPeering), r.checkLoginProxy())
}

func (r *inviteRun) decideTunnel(ctx context.Context) (string, error) {
	gateways, err := countGateways(ctx, r.provider)
	if err != nil {
		return "", err
	}
	r.tunnel = chooseOwnMode(r.options.tunnel, r.providerPeering, gateways)
	return r.tunnel.String(), checkTunnel(r.tunnel, r.options)
}

func (r *inviteRun) writePeering(ctx context.Context) (string, error) {
	result, err := r.applyShare(ctx, r.desiredProviderPeering(r.clusterID))
	if err != nil {
		return "", err
	}
	return result, r.releaseNetwork(ctx)
}

// waitUntilJoinable waits for the identity namespace and, if the consumer needs it to connect, for this cluster's network.
func (r *inviteRun) waitUntilJoinable(ctx context.Context) (string, error) {
	err := r.waitForPeering(ctx, r.provider, &r.providerPeering, []string{v1alpha1.ConditionTenantReady}, func() bool {
		c := peerings.Condition(r.providerPeering, v1alpha1.ConditionTenantReady)
		settled := c != nil && (c.Status == metav1.ConditionTrue || c.Reason == v1alpha1.ReasonNotJoined ||
			c.Reason == v1alpha1.ReasonCredentialDenied)
		return r.providerPeering.Spec.IsRevoked() || settled
	})

	if c := peerings.Condition(r.providerPeering, v1alpha1.ConditionTenantReady); err == nil && c != nil && c.Reason == v1alpha1.ReasonCredentialDenied {
		return "", console.Problemf(peerings.Advise(r.provider.Ref(), r.providerPeering, *c), "%s", c.Message)
	}
	if err = cmp.Or(err, checkNotRevoked(r.provider, r.providerPeering)); err != nil {
		return "", err
	}
	if tenant, ready := peerings.TenantOf(r.providerPeering); ready && tenant.CredentialIssueTime == nil {
		return "", tooOldError(r.provider, "invitations")
	}
	if r.viaTunnel() {
		err = r.waitForPeering(ctx, r.provider, &r.providerPeering, []string{v1alpha1.ConditionTunnelUp}, func() bool {
			return hasGateways(peerings.LocalNetwork(r.providerPeering))
		})
	}

	return "namespace " + r.namespace(), err
}

func hasGateways(network *v1alpha1.ClusterNetwork) bool {
	return network != nil && len(network.Gateways) > 0 && len(network.Ranges) > 0
}

// issue replaces the invitation. The ConfigMap comes last, so that the controller sees only complete invitations.
func (r *inviteRun) issue(ctx context.Context) (string, error) {
	core := r.provider.Kube.CoreV1()
	namespace, err := core.Namespaces().Get(ctx, r.namespace(), metav1.GetOptions{})
	if err != nil {
		return "", cluster.WrapError(r.provider, "read namespace "+r.namespace(), err)
	}

	inv := r.desiredInvitation(ctx)
	if err := r.addTakenRanges(ctx, inv); err != nil {
		return "", err
	}
	if err := r.deleteInvitation(ctx); err != nil {
		return "", err
	}
	if err := r.requestToken(ctx, inv); err != nil {
		return "", err
	}

	expiration := inv.ExpirationTime.Format(time.RFC3339)
	_, err = core.ConfigMaps(r.namespace()).Create(ctx, &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.InvitationConfigMap, Namespace: r.namespace(),
			Labels: map[string]string{v1alpha1.LabelTenant: namespace.Labels[v1alpha1.LabelTenant]}},
		Data: map[string]string{v1alpha1.InvitationIDKey: inv.ID, v1alpha1.InvitationExpirationKey: expiration},
	}, metav1.CreateOptions{FieldManager: peerings.ManagerShare})
	if err != nil {
		return "", cluster.WrapError(r.provider, "create ConfigMap "+r.namespace()+"/"+v1alpha1.InvitationConfigMap, err)
	}

	r.result.Token = inv.Encode()
	r.result.Invitation = openStatus(inv)
	return "id " + inv.ID + ", valid until " + expiration, nil
}

func openStatus(inv *invitation.Invitation) *v1alpha1.InvitationStatus {
	return &v1alpha1.InvitationStatus{ID: inv.ID, State: v1alpha1.InvitationOpen, ExpirationTime: &metav1.Time{Time: inv.ExpirationTime}}
}

// desiredInvitation returns the invitation without what requestToken adds.
func (r *inviteRun) desiredInvitation(ctx context.Context) *invitation.Invitation {
	api := r.desiredAPI(ctx)
	inv := &invitation.Invitation{
		ProviderID: r.provider.ID, ProviderName: peerings.NameFromContext(r.provider.Context),
		PeeringName: r.consumerName, ConsumerID: r.providerPeering.Spec.ClusterID,
		Server: api.Server, CABundle: api.CABundle, TLSServerName: api.TLSServerName, Via: api.Via,
		TunnelMode: r.tunnel.mode, Network: peerings.LocalNetwork(r.providerPeering),
	}

	for _, pool := range r.plan.share.Pools {
		inv.Pools = append(inv.Pools, pool.Name)
	}
	return inv
}

// requestToken creates the invitation's ServiceAccount, and sets the ID, token and expiration time of inv.
func (r *inviteRun) requestToken(ctx context.Context, inv *invitation.Invitation) error {
	namespace := r.namespace()
	name := v1alpha1.InvitedAccount
	accounts := r.provider.Kube.CoreV1().ServiceAccounts(namespace)
	account, err := accounts.Create(ctx, &corev1.ServiceAccount{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: namespace}, AutomountServiceAccountToken: new(false),
	}, metav1.CreateOptions{FieldManager: peerings.ManagerShare})
	if err != nil {
		return cluster.WrapError(r.provider, "create ServiceAccount "+namespace+"/"+name, err)
	}

	r.steps.Changed = true
	binding := applyrbacv1.RoleBinding(name, namespace).
		WithRoleRef(applyrbacv1.RoleRef().WithAPIGroup(rbacv1.GroupName).WithKind("ClusterRole").WithName(v1alpha1.InvitationRole)).
		WithSubjects(applyrbacv1.Subject().WithKind(rbacv1.ServiceAccountKind).WithNamespace(namespace).WithName(name))

	_, err = r.provider.Kube.RbacV1().RoleBindings(namespace).Apply(ctx, binding,
		metav1.ApplyOptions{FieldManager: peerings.ManagerShare, Force: true})
	if err != nil {
		return cluster.WrapError(r.provider, "write RoleBinding "+namespace+"/"+name, err)
	}

	request, err := accounts.CreateToken(ctx, name, &authenticationv1.TokenRequest{
		Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64(r.ttl / time.Second))},
	}, metav1.CreateOptions{})
	if err != nil {
		return cluster.WrapError(r.provider, "request a token for ServiceAccount "+namespace+"/"+name, err)
	}

	// The API server may grant less than --ttl.
	inv.ID = string(account.UID)
	inv.Token = request.Status.Token
	inv.ExpirationTime = request.Status.ExpirationTimestamp.UTC()
	return nil
}

// deleteInvitation invalidates the previous invitation, if there is one.
func (r *inviteRun) deleteInvitation(ctx context.Context) error {
	core := r.provider.Kube.CoreV1()
	for _, object := range []struct {
		kind, name string
		delete     func(context.Context, string, metav1.DeleteOptions) error
	}{
		{"ConfigMap", v1alpha1.InvitationConfigMap, core.ConfigMaps(r.namespace()).Delete},
		{"ServiceAccount", v1alpha1.InvitedAccount, core.ServiceAccounts(r.namespace()).Delete},
	} {
		switch err := object.delete(ctx, object.name, metav1.DeleteOptions{}); {
		case err == nil:
			r.steps.Changed = true
		case !apierrors.IsNotFound(err):
			return cluster.WrapError(r.provider, "delete "+object.kind+" "+r.namespace()+"/"+object.name, err)
		}
	}

	return nil
}

func (r *inviteRun) printNextSteps() {
	r.steps.Headline("The invitation is a secret, and works once. Send it to the administrator of %s, who runs: spillway join FILE",
		r.consumerName)
	if tenant, ready := peerings.TenantOf(r.providerPeering); ready && tenant.JoinTime != nil {
		r.steps.Note("Redeeming it ends any earlier credential of %s.", r.consumerName)
	}
	if id := r.providerPeering.Spec.ClusterID; id != "" {
		r.steps.Note("Only the cluster with the ID %s can redeem it. If that is the wrong cluster, invite the right one under another name, "+
			"or unpeer first. To see what that deletes: %s", id, r.provider.Ref().Spillway("unpeer", r.consumerName, "--dry-run"))
	}
	if r.viaTunnel() {
		r.steps.Note("join prints an answer. Pass it to: %s", r.provider.Ref().Spillway("invite", r.consumerName, "--answer FILE"))
	}

	if r.tunnel.mode == "" {
		r.steps.Note("Pods do not reach pods of the other cluster. To join the networks, make a node a gateway and invite again:")
		r.steps.Note("  %s", r.provider.Ref().Kubectl("label node NODE", v1alpha1.LabelGateway+"="))
		r.steps.Note("  %s --tunnel Tunnel", r.inviteCommand())
	}
}
