package access

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/tunnelkeys"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// retryPeriod is how long a rotation may fail before the command reports it. The condition may stem from an earlier
// attempt, and the controller retries.
const retryPeriod = 15 * time.Second

// RotateCommand returns `spillway rotate`.
func RotateCommand(term console.Terminal) *cobra.Command {
	r := &rotation{}
	cmd := &cobra.Command{
		Use:   "rotate (PEER | --tunnel-keys)",
		Short: "Replace the credential of a peering, or the keys of the tunnel",
		Long: `Replace the credential with which a consumer reaches its provider, and wait until the new one is in use. No request
fails, and pods keep running. The controllers also do this every 30 days (spec.api.rotateAfterDays).

The command works in either cluster. At the provider it asks the consumer, which must be online. If the clusters borrow
from each other, both credentials are replaced.

The holder of a credential can rotate it too. If it was stolen, use spillway revoke instead.

With --tunnel-keys, replace the WireGuard keys of this cluster. They come into use once every peer has acknowledged them,
which interrupts traffic for about a second. This also works if an API server is reached only through the tunnel.`,
		Example: `  # at the consumer
  spillway rotate cloud

  # at the provider: ask the consumer home to rotate
  spillway rotate home --context cloud

  # in either cluster: replace its WireGuard keys
  spillway rotate --tunnel-keys`,
		Args: console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := r.complete(args); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), r.timeout)
			defer cancel()
			r.steps = console.NewSteps(term, r.format)
			r.result.outcome = outcome{Command: "rotate", Peer: r.name}
			return console.FinishChange(term, r.steps, r.format, &r.result, r.run(ctx))
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &r.local, nil)
	r.addKeyFlags(flags)
	r.addOutputFlags(flags)
	return cmd
}

// rotateResult is what rotate prints with -o json or yaml.
type rotateResult struct {
	outcome
	Credential       *credential        `json:"credential,omitempty"`       // this cluster's new credential for the peer
	TenantCredential *credential        `json:"tenantCredential,omitempty"` // the peer's new credential for this cluster
	TunnelKeys       *tunnelkeys.Result `json:"tunnelKeys,omitempty"`
}

// credential identifies a credential by the name of the provider's Secret.
type credential struct {
	Name      string       `json:"name"`
	IssueTime *metav1.Time `json:"issueTime,omitempty"`
}

// rotation holds the state of one run of rotate.
type rotation struct {
	target
	keyOptions
	result rotateResult
}

func (r *rotation) complete(args []string) error {
	if err := r.validateKeyFlags(args); err != nil || r.tunnelKeys {
		return cmp.Or(err, r.validate())
	}
	return cmp.Or(r.setName(args), r.validate())
}

func (r *rotation) run(ctx context.Context) error {
	if r.tunnelKeys {
		return r.rotateKeys(ctx)
	}
	if err := r.find(ctx); err != nil {
		return err
	}

	before := r.peering
	tenantErr := r.checkTenant()
	if before.Spec.Borrow == nil && tenantErr != nil {
		return tenantErr
	}
	if err := r.steps.Run("a rotation is requested", func() (string, error) { return "", r.request(ctx) }); err != nil {
		return err
	}

	if before.Spec.Borrow != nil {
		err := r.steps.Run("this cluster has a new credential", func() (string, error) { return r.waitForOwn(ctx, before) })
		if err != nil {
			return err
		}
	}
	if tenantErr == nil {
		err := r.steps.Run(r.name+" has a new credential", func() (string, error) { return r.waitForTenant(ctx, before) })
		if err != nil {
			return err
		}
	} else if before.Spec.Share != nil {
		r.steps.Note("The credential of %s for this cluster is not rotated: %s", r.name, tenantErr)
	}

	r.steps.Headline("Rotated in %s.", console.ShortDuration(r.steps.Elapsed()))
	return nil
}

// checkTenant returns why the peer cannot be asked to rotate its credential, or nil.
func (r *rotation) checkTenant() error {
	p := r.peering
	ref := r.cluster.Ref()
	switch tenant := p.Status.Tenant; {
	case p.Spec.Share == nil:
		return console.Problemf("", "%s shares nothing with %s", r.cluster.Title(), r.name)
	case p.Spec.IsRevoked():
		return console.Problemf("To restore it without the old credential: "+ref.Spillway("revoke", r.name, "--undo --discard-credential"),
			"the access of %s is revoked", r.name)
	case p.Spec.ClusterID != "" && tenant == nil:
		message, action := peerings.ExplainNotReady(ref, p, []string{v1alpha1.ConditionTenantReady})
		return console.Problemf(action, "%s has no credential yet: %s", r.name, message)
	case tenant != nil && tenant.CredentialIssueTime == nil:
		return r.tooOld("rotate credentials")
	case peerings.AwaitsJoin(p):
		return console.Problemf("To replace its invitation: "+ref.Spillway("invite", r.name),
			"%s has not joined, so it has no credential", r.name)
	}

	return nil
}

// checkConsumer returns why this cluster cannot rotate its own credential, or nil.
func (r *rotation) checkConsumer(ctx context.Context) error {
	p := r.peering
	if c := peerings.Condition(p, v1alpha1.ConditionAuthenticated); c != nil && c.Status == metav1.ConditionFalse {
		problem := notTrue(r.cluster.Ref(), p, c.Type)
		return console.Problemf(problem.action, "only a credential that works can be rotated, but %s", problem.message)
	}
	if p.Status.Credential != nil {
		return nil
	}

	// Either the provider or this cluster is too old. In the second case, the CRD lacks rotateAfterDays too.
	patched, err := r.patch(ctx, []byte(`{"spec":{"api":{"rotateAfterDays":1}}}`), metav1.DryRunAll)
	if err == nil && (patched.Spec.API == nil || patched.Spec.API.RotateAfterDays == nil) {
		return r.tooOld("rotate credentials")
	}
	return err
}

func (r *rotation) request(ctx context.Context) error {
	if r.peering.DeletionTimestamp != nil {
		return console.Problemf("Its credential is removed with it.", "the Peering %s is being removed", r.name)
	}
	if err := cluster.RequireControllerIfVisible(ctx, r.cluster); err != nil {
		return err
	}
	if r.peering.Spec.Borrow != nil {
		if err := r.checkConsumer(ctx); err != nil {
			return err
		}
	}

	_, err := r.patch(ctx, fmt.Appendf(nil, `{"metadata":{"uid":%q,"annotations":{%q:%q}}}`,
		r.peering.UID, v1alpha1.AnnotationRotateCredential, rand.Text()))
	r.steps.Changed = err == nil
	return err
}

func (r *rotation) waitForOwn(ctx context.Context, before *v1alpha1.Peering) (string, error) {
	start := time.Now()
	err := r.waitForPeering(ctx, func(p *v1alpha1.Peering) *pending {
		return pendingAtConsumer(r.cluster.Ref(), before, p, time.Since(start))
	})
	if err != nil {
		return "", err
	}
	current := r.peering.Status.Credential
	r.result.Credential = &credential{current.Name, current.IssueTime}
	return current.Name, nil
}

// credentialName returns the name of a consumer's credential. A consumer that reports none has its first one.
func credentialName(p *v1alpha1.Peering) string {
	if p.Status.Credential == nil {
		return v1alpha1.RenewalSecret
	}
	return cmp.Or(p.Status.Credential.Name, v1alpha1.RenewalSecret)
}

// pendingAtConsumer returns nil once p has another credential than before. elapsed is the time since the request.
func pendingAtConsumer(ref cluster.KubeconfigRef, before, p *v1alpha1.Peering, elapsed time.Duration) *pending {
	if name := credentialName(p); name != credentialName(before) && name != v1alpha1.RenewalSecret {
		return nil
	}

	if c := peerings.Condition(p, v1alpha1.ConditionCredentialRotated); c != nil && c.Status == metav1.ConditionFalse {
		isNew := meta.FindStatusCondition(before.Status.Conditions, c.Type) == nil
		failure := notTrue(ref, p, c.Type)
		failure.failed = elapsed >= retryPeriod || (isNew && c.Reason == v1alpha1.ReasonRotationUnsupported)
		return failure
	}

	if !peerings.IsConditionTrue(p, v1alpha1.ConditionAuthenticated) {
		return notTrue(ref, p, v1alpha1.ConditionAuthenticated)
	}

	return &pending{message: "the controller has not replaced the credential",
		action: "The request stays in effect. Check that the controller is up to date, and read its log: " + ref.ControllerLogs()}
}

func (r *rotation) waitForTenant(ctx context.Context, before *v1alpha1.Peering) (string, error) {
	err := r.waitForPeering(ctx, func(p *v1alpha1.Peering) *pending {
		if hasNewCredential(p, before.Status.Tenant.RenewalSecretName) {
			return nil
		}
		return &pending{message: "the consumer " + r.name + " has not requested a new credential",
			action: "It may be offline, or its Spillway too old to rotate. It keeps its credential, and rotates once it can. " +
				"To end its access now: " + r.cluster.Ref().Spillway("revoke", r.name)}
	})
	if err != nil {
		return "", err
	}

	tenant := r.peering.Status.Tenant
	r.result.TenantCredential = &credential{tenant.RenewalSecretName, tenant.CredentialIssueTime}
	return tenant.RenewalSecretName, nil
}

// hasNewCredential reports whether the tenant of p has a credential other than old.
func hasNewCredential(p *v1alpha1.Peering, old string) bool {
	tenant := p.Status.Tenant
	return tenant != nil && tenant.RenewalSecretName != "" && tenant.RenewalSecretName != old
}
