package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// tokenCachePeriod is how long an API server may accept a token that has become invalid: it caches the result of an
// authentication for 10 s, and learns of the change through a watch.
const tokenCachePeriod = 15 * time.Second

const revokeExample = `  # at the provider: end the access of the consumer home
  spillway revoke home --context cloud

  # also terminate its pods, now or later
  spillway revoke home --context cloud --terminate-pods

  # restore its access
  spillway revoke home --context cloud --undo

  # if its credential was stolen: revoke, restart the API servers, discard the credential, and invite the consumer again
  spillway revoke home --context cloud --terminate-pods
  spillway revoke home --context cloud --undo --discard-credential
  spillway invite home --context cloud`

// RevokeCommand returns `spillway revoke`.
func RevokeCommand(term console.Terminal) *cobra.Command {
	return revokeCommand(&revocation{term: term, tokenCachePeriod: tokenCachePeriod, confirm: console.Confirm})
}

func revokeCommand(r *revocation) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke PEER",
		Short: "End a tenant's access to this cluster, and keep its data",
		Long: `End a tenant's access to this cluster's API server, withdraw its invitation and close the tunnel. The command returns
when new requests of the tenant are rejected, after about 15 seconds. Watches and streams that are open can outlast it.

The tenant's pods keep running, unless you give --terminate-pods. Its namespaces and volumes are kept; spillway unpeer
deletes them. --undo restores the access, with the same credential.

--undo --discard-credential replaces a stolen credential, and forgets the tenant's tunnel keys. A watch that the thief has
opened would still receive new Secrets, so the command refuses until every API server has restarted since the revocation.

The command sets spec.share.revoked of the Peering. If the Peering comes from Git, you can set the field there instead.`,
		Example: revokeExample,
		Args:    console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := r.complete(args); err != nil {
				return err
			}
			r.steps = console.NewSteps(r.term, r.format)
			r.result.outcome = outcome{Command: "revoke", Peer: r.name}
			err := r.run(cmd.Context())
			r.result.Revoked = r.peering != nil && r.peering.Spec.IsRevoked()
			return console.FinishChange(r.term, r.steps, r.format, &r.result, err)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &r.local, nil)
	flags.BoolVar(&r.terminatePods, "terminate-pods", false, "also delete the pods in the tenant's namespaces, once its access has ended")
	flags.BoolVar(&r.undo, "undo", false, "restore the tenant's access")
	flags.BoolVar(&r.discardCredential, "discard-credential", false,
		"with --undo: invalidate the tenant's credential first, so that the consumer needs a new invitation")
	flags.BoolVar(&r.force, "force", false,
		"with --discard-credential: do not check that the API servers have restarted, because you know it or nothing was stolen")
	flags.BoolVarP(&r.yes, "yes", "y", false, "do not ask for confirmation")
	r.addOutputFlags(flags)
	return cmd
}

// revokeResult is what revoke prints with -o json or yaml.
type revokeResult struct {
	outcome
	Revoked             bool `json:"revoked"`               // spec.share.revoked when the command ended
	RunningPods         *int `json:"runningPods,omitempty"` // absent with --undo, or if the pods cannot be listed
	TerminatedPods      int  `json:"terminatedPods,omitempty"`
	CredentialDiscarded bool `json:"credentialDiscarded,omitempty"`
}

// revocation holds the state of one run of revoke.
type revocation struct {
	target
	terminatePods, undo, discardCredential, force, yes bool

	term             console.Terminal
	confirm          func(context.Context, console.Terminal, *console.Steps, string) bool
	tokenCachePeriod time.Duration
	result           revokeResult
}

func (r *revocation) complete(args []string) error {
	switch {
	case r.undo && r.terminatePods:
		return console.Usagef("Give only one of them.", "--undo restores the access, so it cannot be combined with --terminate-pods")
	case r.force && !r.discardCredential:
		return console.Usagef("Omit it.", "--force requires --discard-credential")
	case r.discardCredential && !r.undo:
		return console.Usagef("Revoke first, and then give both flags.", "--discard-credential requires --undo")
	}
	return cmp.Or(r.setName(args), r.validate())
}

func (r *revocation) run(ctx context.Context) error {
	if err := r.find(ctx); err != nil {
		return err
	}
	if r.peering.Spec.Share == nil {
		return console.Problemf("Run the command at the provider. To move this cluster's pods out of that peer: "+r.cluster.Ref().Spillway("drain", r.name),
			"%s shares nothing with %s, so there is no access to revoke or restore", r.cluster.Title(), r.name)
	}

	r.cluster.Role = "provider"
	act := r.restore
	if !r.undo {
		act = r.revoke
		if err := r.askForConfirmation(ctx); err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, r.timeout) // the time to answer the question does not count
	defer cancel()
	return act(ctx)
}

// askForConfirmation says what the command does besides ending the access, and asks if there is any such effect.
func (r *revocation) askForConfirmation(ctx context.Context) error {
	var effects []string
	if effect := effectOnBorrowing(r.peering); effect != "" {
		effects = append(effects, effect)
	}

	if r.terminatePods {
		pods := "All pods"
		if n, err := r.countPods(ctx); err == nil {
			pods = console.Plural(n, "pod")
		}
		effects = append(effects, fmt.Sprintf("%s of %s will be terminated.", pods, r.name))
	}

	for _, effect := range effects {
		r.steps.Note("%s", effect)
	}

	question := fmt.Sprintf("Revoke the access of %s to %s?", r.name, r.cluster.Title())
	if len(effects) == 0 || r.yes || r.confirm(ctx, r.term, r.steps, question) {
		return nil
	}
	return console.Problemf("Answer y, or give --yes.", "not confirmed")
}

// effectOnBorrowing describes what a revocation does to this cluster's own pods in the peer, or returns "".
func effectOnBorrowing(p *v1alpha1.Peering) string {
	if p.Spec.Borrow == nil || p.Spec.IsRevoked() || peerings.ModeOf(p) != v1alpha1.TunnelModeTunnel {
		return ""
	}
	effect := "This cluster also borrows from " + p.Name + ": closing the tunnel cuts off its own pods there"
	if p.Spec.API != nil && p.Spec.API.Via == v1alpha1.APIViaTunnel {
		effect += ", and the peer's API server"
	}
	return effect + "."
}

func (r *revocation) revoke(ctx context.Context) error {
	if err := r.steps.Run("the Peering is revoked", func() (string, error) { return r.setRevoked(ctx, true) }); err != nil {
		return err
	}
	if err := r.steps.Run("the tenant's access has ended", func() (string, error) { return "", r.waitForAccessEnded(ctx) }); err != nil {
		return err
	}
	if r.peering.Spec.ClusterID != "" {
		_, _ = r.earlierAPIServers(ctx) // --discard-credential reports an error
	}
	if r.terminatePods {
		if err := r.steps.Run("the tenant's pods are terminated", func() (string, error) { return r.deletePods(ctx) }); err != nil {
			return err
		}
	}

	r.printRevoked(ctx)
	return nil
}

// setRevoked writes spec.share.revoked unless it has that value.
func (r *revocation) setRevoked(ctx context.Context, revoked bool) (string, error) {
	if r.peering.Spec.IsRevoked() == revoked {
		return console.Unchanged, nil
	}

	value := "null"
	if revoked {
		value = "true"
	}

	patched, err := r.patch(ctx, fmt.Appendf(nil, `{"metadata":{"uid":%q,"annotations":{%q:null}},"spec":{"share":{"revoked":%s}}}`,
		r.peering.UID, v1alpha1.AnnotationRevokedAt, value))
	if err != nil {
		return "", err
	}
	if revoked && !patched.Spec.IsRevoked() {
		return "", r.tooOld("revoke access: its CRD has no spec.share.revoked, and the tenant still has access")
	}

	r.peering = patched
	r.steps.Changed = true
	return console.Updated, nil
}

// waitForAccessEnded waits for the controller, and then for the API servers' caches. The controller is checked only
// now, so that a revocation is recorded while none is running.
func (r *revocation) waitForAccessEnded(ctx context.Context) error {
	ref := r.cluster.Ref()
	wasReported := pendingRevocation(ref, r.peering) == nil
	if !wasReported {
		if err := cluster.RequireControllerIfVisible(ctx, r.cluster); err != nil {
			r.steps.DeferNote("%s has access until a controller runs.", r.name)
			return err
		}
		if err := r.waitForPeering(ctx, func(p *v1alpha1.Peering) *pending { return pendingRevocation(ref, p) }); err != nil {
			return err
		}
	}

	if r.peering.Spec.ClusterID == "" {
		return nil // no token of a tenant exists
	}

	remaining := r.tokenCachePeriod
	if wasReported {
		since := peerings.Condition(r.peering, v1alpha1.ConditionTenantReady).LastTransitionTime
		remaining -= max(r.cluster.Clock.Now().Sub(since.Time), 0)
	}

	end := time.Now().Add(remaining)
	return r.poll(ctx, "wait for cached tokens to expire", func(context.Context) (*pending, error) {
		if time.Now().Before(end) {
			return &pending{message: "the API server may still accept the tenant's tokens from its cache",
				action: fmt.Sprintf("That ends within %s.", r.tokenCachePeriod)}, nil
		}
		return nil, nil
	})
}

// pendingRevocation returns nil once the controller has ended the access and closed the tunnel.
func pendingRevocation(ref cluster.KubeconfigRef, p *v1alpha1.Peering) *pending {
	switch c := peerings.Condition(p, v1alpha1.ConditionTenantReady); {
	case !p.Spec.IsRevoked():
		return &pending{message: "another client has removed spec.share.revoked, so " + p.Name + " has access",
			action: "If the Peering comes from Git, set the field there.", failed: true}
	case c == nil || c.Status == metav1.ConditionTrue:
		return &pending{message: "the controller has not ended the access of " + p.Name,
			action: "An older controller never does: " + ref.Spillway("upgrade") + ". Otherwise read its log: " + ref.ControllerLogs()}
	case c.Reason != v1alpha1.ReasonRevoked:
		return notTrue(ref, p, c.Type)
	case peerings.LocalNetwork(p) != nil:
		return &pending{message: "the controller has not closed the tunnel", action: "Read its log: " + ref.ControllerLogs()}
	}

	return nil
}

func (r *revocation) printRevoked(ctx context.Context) {
	ref := r.cluster.Ref()
	r.steps.Headline("Revoked the access of %s in %s.", r.name, console.ShortDuration(r.steps.Elapsed()))
	terminate := ref.Spillway("revoke", r.name, "--terminate-pods")
	n, err := r.countPods(ctx)
	switch {
	case err != nil:
		r.steps.Note("Any pods of it keep running. They cannot be counted: %s", cluster.WrapError(r.cluster, "list the tenant's pods", err))
	case n == 0:
		r.steps.Note("None of its pods run here.")
	case n == 1:
		r.steps.Note("1 pod keeps running. To terminate it: %s", terminate)
	default:
		r.steps.Note("%d pods keep running. To terminate them: %s", n, terminate)
	}
	if err == nil {
		r.result.RunningPods = &n
	}

	if r.peering.Spec.ClusterID != "" {
		r.steps.Note("Its namespaces and volumes are kept.")
		r.steps.Note("Watches and streams that it has open, such as logs and exec, can go on until the API servers restart.")
	}
	if peerings.ModeOf(r.peering) == v1alpha1.TunnelModeExternal {
		r.steps.Note("The networks are connected externally, so its pods can still reach this cluster's until you disconnect them.")
	}
	r.steps.Note("%s", peerings.AdviseRevoked(ref, r.name))
}

func (r *revocation) restore(ctx context.Context) error {
	ref := r.cluster.Ref()
	if r.discardCredential && !r.peering.Spec.IsRevoked() {
		return console.Problemf("To discard its credential, revoke it first: "+ref.Spillway("revoke", r.name),
			"the access of %s is not revoked", r.name)
	}
	if err := cluster.RequireControllerIfVisible(ctx, r.cluster); err != nil {
		return err
	}

	if r.discardCredential && r.peering.Spec.ClusterID != "" {
		if err := r.steps.Run("no watch of the tenant is open", func() (string, error) { return r.checkRestarted(ctx) }); err != nil {
			return err
		}
		if err := r.steps.Run("the credential is discarded", func() (string, error) { return r.deleteCredential(ctx) }); err != nil {
			return err
		}
	}

	if err := r.steps.Run("the Peering is not revoked", func() (string, error) { return r.setRevoked(ctx, false) }); err != nil {
		return err
	}

	err := r.steps.Run("the controller has restored the tenant", func() (string, error) {
		return "", r.waitForPeering(ctx, func(p *v1alpha1.Peering) *pending { return pendingRestoration(ref, p) })
	})
	if err != nil {
		return err
	}

	if r.discardCredential || peerings.AwaitsJoin(r.peering) {
		r.steps.Headline("%s is not revoked, and needs a new invitation: %s", r.name, ref.Spillway("invite", r.name))
		if r.result.CredentialDiscarded {
			r.steps.Note("Once it has joined, its administrator replaces the Secrets that were copied here.")
		}
		return nil
	}

	r.steps.Headline("%s has access with its existing credential, and reconnects by itself.", r.name)
	if hasOutdatedKeys(r.peering) {
		r.steps.Note("It does not know this cluster's current tunnel keys yet. If it reaches the API server only through the tunnel, "+
			"it needs a new invitation: %s", ref.Spillway("invite", r.name, "--api-via tunnel"))
	}
	return nil
}

// hasOutdatedKeys reports whether the tunnel keys were rotated without the peer, as happens while it is revoked.
func hasOutdatedKeys(p *v1alpha1.Peering) bool {
	if p.Spec.Tunnel == nil || p.Spec.Tunnel.Remote == nil || p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return false
	}
	seen := p.Spec.Tunnel.Remote.SeenKeys
	slots := p.Status.Tunnel.Local.Gateways
	return len(seen) > 0 && len(slots) > 0 && !slices.Contains(seen, slots[0].PublicKey)
}

// pendingRestoration returns nil once the controller has restored the tenant, or waits for a cluster to join.
func pendingRestoration(ref cluster.KubeconfigRef, p *v1alpha1.Peering) *pending {
	switch c := peerings.Condition(p, v1alpha1.ConditionTenantReady); {
	case p.Spec.IsRevoked():
		return &pending{message: "another client has set spec.share.revoked again",
			action: "If the Peering comes from Git, remove the field there.", failed: true}
	case c == nil || c.Reason == v1alpha1.ReasonRevoked:
		return &pending{message: "the controller has not restored the access of " + p.Name, action: "Read its log: " + ref.ControllerLogs()}
	case c.Status != metav1.ConditionTrue && c.Reason != v1alpha1.ReasonNotJoined:
		return notTrue(ref, p, c.Type)
	}
	return nil
}

// deleteCredential deletes the Secret of the tenant's credential, and waits until the controller has replaced it. Only
// then is it safe to restore the access.
func (r *revocation) deleteCredential(ctx context.Context) (string, error) {
	ref := r.cluster.Ref()
	if err := r.waitForPeering(ctx, func(p *v1alpha1.Peering) *pending { return pendingRevocation(ref, p) }); err != nil {
		return "", err
	}

	tenant := r.peering.Status.Tenant
	if tenant == nil || tenant.RenewalSecretName == "" {
		return "", console.Problemf("Read the controller's log: "+ref.ControllerLogs(), "the status of Peering %s names no credential", r.name)
	}

	name := tenant.RenewalSecretName
	err := r.cluster.Kube.CoreV1().Secrets(tenant.Namespace).Delete(ctx, name, metav1.DeleteOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return "", cluster.WrapError(r.cluster, "delete Secret "+tenant.Namespace+"/"+name, err)
	}

	r.steps.Changed = true
	r.result.CredentialDiscarded = true
	return name, r.waitForPeering(ctx, func(p *v1alpha1.Peering) *pending {
		if hasNewCredential(p, name) {
			return nil
		}
		return &pending{message: "the controller has not replaced the credential, so " + r.name + " stays revoked",
			action: "Read its log: " + ref.ControllerLogs()}
	})
}
