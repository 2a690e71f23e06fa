package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/jsonmergepatch"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// undoTimeout bounds undoing a refused join, including the wait for the Peering's finalizers.
const undoTimeout = 30 * time.Second

// redeem stores the invitation and waits until the controller has redeemed it. If it is refused, the writes are undone.
func (r *joinRun) redeem(ctx context.Context) error {
	err := r.runSteps(ctx, []step{
		{"consumer: Peering " + r.name, r.writePeering},
		{"consumer: invitation", r.storeInvitation},
		{"the provider accepts the invitation", r.waitForOutcome},
	})

	status := r.result.Invitation
	if err == nil || !isRefused(status) || len(r.undo) == 0 {
		return err
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()

	undoErr := r.steps.Run("the changes are undone", func() (string, error) {
		var errs []error
		for _, undo := range slices.Backward(r.undo) {
			errs = append(errs, undo(ctx))
		}
		return "", cmp.Or(errs...)
	})

	r.steps.Changed = undoErr != nil
	if undoErr != nil {
		r.steps.Note("%s", undoErr)
	}
	return err
}

func isRefused(status *v1alpha1.InvitationStatus) bool {
	return status != nil && (status.State == v1alpha1.InvitationRefused || status.State == v1alpha1.InvitationExpired)
}

// writePeering writes the Peering. Of an existing one, it changes only what redeeming needs.
func (r *joinRun) writePeering(ctx context.Context) (string, error) {
	r.result.Invitation = nil
	before := r.consumerPeering
	want := r.desiredPeering()
	if before != nil {
		want.Spec.Borrow = cmp.Or(before.Spec.Borrow, want.Spec.Borrow)
		want.Spec.Services = before.Spec.Services
		if r.api.Via != v1alpha1.APIViaTunnel {
			want.Spec.Tunnel = desiredTunnel(before, chooseOwnMode(nil, before, gatewayInfo{}), nil)
		}
	}

	result, err := r.applyBorrow(ctx, want)
	if err == nil && peerings.ModeOf(r.consumerPeering) == v1alpha1.TunnelModeTunnel && peerings.RemoteNetwork(before) == nil {
		err = r.releaseNetwork(ctx) // before the controller assigns aliases
	}

	switch written := r.consumerPeering; {
	case err != nil:
		return "", err
	case before == nil:
		r.undo = append(r.undo, func(ctx context.Context) error { return r.deletePeering(ctx, written.UID) })
	case written != before:
		r.undo = append(r.undo, func(ctx context.Context) error { return r.restoreSpec(ctx, before, written) })
	}

	return result, nil
}

// writeSettings applies the flags that writePeering has left out.
func (r *joinRun) writeSettings(ctx context.Context) error {
	before := r.consumerPeering
	if _, err := r.applyBorrow(ctx, r.desiredPeering()); err != nil {
		return err
	}
	if err := r.releaseNetwork(ctx); err != nil {
		return err
	}
	if r.consumerPeering != before {
		r.steps.OK("consumer: Peering "+r.name, console.Updated)
	}

	return nil
}

// deletePeering deletes the Peering that this run has created, and waits until it is gone, so that the user can join
// again at once.
func (r *joinRun) deletePeering(ctx context.Context, uid types.UID) error {
	err := r.consumer.Peerings.Delete(ctx, r.name, *metav1.NewPreconditionDeleteOptions(string(uid)))
	if err == nil {
		err = cluster.WatchUntil(ctx, cluster.PeeringSource(r.consumer), cluster.ByName(r.name),
			func(found map[string]*v1alpha1.Peering) bool {
				return found["/"+r.name] == nil || found["/"+r.name].UID != uid
			})
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.WrapError(r.consumer, "delete Peering "+r.name, err)
	}

	r.consumerPeering = nil
	return nil
}

// restoreSpec reverts the fields in which written differs from before.
func (r *joinRun) restoreSpec(ctx context.Context, before, written *v1alpha1.Peering) error {
	current := mergePatch(written.Spec, "spec")
	patch, err := jsonmergepatch.CreateThreeWayJSONMergePatch(current, mergePatch(before.Spec, "spec"), current)
	if err != nil {
		return fmt.Errorf("restore Peering %s: %w", r.name, err)
	}
	return r.patchPeering(ctx, r.consumer, &r.consumerPeering, peerings.ManagerBorrow, patch)
}

// storeInvitation writes the Secret, and annotates the Peering so that the controller reads it at once.
func (r *joinRun) storeInvitation(ctx context.Context) (string, error) {
	result := console.Unchanged
	if r.previous == nil || r.previous.Encode() != r.invitation.Encode() || r.hasStaleOwner() {
		result = console.WriteResult(r.secret != nil)
		write := r.createSecret
		if r.secret != nil {
			write = r.updateSecret
		}
		if err := write(ctx); err != nil {
			return "", cluster.WrapError(r.consumer, "write Secret "+v1alpha1.SystemNamespace+"/"+r.api.SecretName, err)
		}
		r.steps.Changed = true
	}

	annotate := func(ctx context.Context, value any) error {
		return r.patchPeering(ctx, r.consumer, &r.consumerPeering, peerings.ManagerBorrow,
			mergePatch(value, "metadata", "annotations", v1alpha1.AnnotationInvitation))
	}
	if id, found := r.consumerPeering.Annotations[v1alpha1.AnnotationInvitation]; id != r.invitation.ID {
		if err := annotate(ctx, r.invitation.ID); err != nil {
			return "", err
		}

		var previous any
		if found {
			previous = id
		}

		// The annotation is restored after the Secret, so that the controller reads that again.
		r.undo = slices.Insert(r.undo, 0, func(ctx context.Context) error {
			if r.consumerPeering == nil {
				return nil
			}
			return annotate(ctx, previous)
		})
	}

	return "Secret " + v1alpha1.SystemNamespace + "/" + r.api.SecretName + " " + result, nil
}

// hasStaleOwner reports whether the Secret belongs to an earlier Peering of this name, and would be garbage-collected.
func (r *joinRun) hasStaleOwner() bool {
	owners := r.secret.OwnerReferences
	return len(owners) == 1 && owners[0].Kind == v1alpha1.PeeringKind && owners[0].Name == r.name && owners[0].UID != r.consumerPeering.UID
}

func (r *joinRun) createSecret(ctx context.Context) error {
	secrets := r.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace)
	want := desiredSecret(r.consumerPeering, nil)
	want.Name = r.api.SecretName
	want.Data = map[string][]byte{v1alpha1.InvitationSecretKey: []byte(r.invitation.Encode())}

	created, err := secrets.Create(ctx, want, metav1.CreateOptions{FieldManager: peerings.ManagerBorrow})
	if err != nil {
		return err
	}

	r.undo = append(r.undo, func(ctx context.Context) error {
		if err := secrets.Delete(ctx, want.Name, *metav1.NewPreconditionDeleteOptions(string(created.UID))); !apierrors.IsNotFound(err) {
			return cluster.WrapError(r.consumer, "delete Secret "+want.Name, err)
		}
		return nil
	})
	return nil
}

// updateSecret sets the invitation in the existing Secret, and keeps its other keys.
func (r *joinRun) updateSecret(ctx context.Context) error {
	patch := func(ctx context.Context, data []byte) error {
		_, err := r.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Patch(ctx, r.secret.Name, types.MergePatchType, data,
			metav1.PatchOptions{FieldManager: peerings.ManagerBorrow})
		return err
	}

	changes := map[string]any{"data": map[string][]byte{v1alpha1.InvitationSecretKey: []byte(r.invitation.Encode())}}
	if r.hasStaleOwner() {
		changes["metadata"] = map[string]any{"ownerReferences": nil, "annotations": desiredSecret(r.consumerPeering, nil).Annotations}
	}
	if err := patch(ctx, mergePatch(changes)); err != nil {
		return err
	}

	r.undo = append(r.undo, func(ctx context.Context) error {
		// A nil slice is encoded as null, which removes the key.
		err := patch(ctx, mergePatch(r.secret.Data[v1alpha1.InvitationSecretKey], "data", v1alpha1.InvitationSecretKey))
		return cluster.WrapError(r.consumer, "restore Secret "+r.secret.Name, err)
	})
	return nil
}

// waitForOutcome waits until the controller reports that the invitation is redeemed or refused.
func (r *joinRun) waitForOutcome(ctx context.Context) (string, error) {
	err := r.watchEnds(ctx, r.ends(), func() (bool, error) {
		p := r.consumerPeering
		if status := invitationStatus(p, r.invitation.ID); status != nil && p.Status.ObservedGeneration >= p.Generation {
			r.result.Invitation = status
			if status.State != v1alpha1.InvitationOpen {
				return true, nil
			}
		}

		if r.result.Answer == "" && needsAnswer(p) {
			r.printAnswer()
		}

		reason, _ := r.explainOpen()
		r.steps.Progress("%s", reason)
		return false, nil
	})

	switch status := r.result.Invitation; {
	case errors.Is(err, context.DeadlineExceeded):
		reason, action := r.explainOpen()
		return "", console.Problemf(action, "the invitation is not redeemed after %s, and spillwayd keeps trying: %s",
			r.options.timeout.Round(time.Second), reason)
	case err != nil:
		return "", cluster.WrapError(r.consumer, "wait for the provider", err)
	case isRefused(status):
		return "", console.Problemf("", "the invitation was refused: %s", cmp.Or(status.Message, string(status.State)))
	}

	return "", nil
}

// explainOpen returns why the invitation is not redeemed yet, and what to do if that persists.
func (r *joinRun) explainOpen() (reason, action string) {
	p := r.consumerPeering
	switch status := r.result.Invitation; {
	case r.api.Via == v1alpha1.APIViaTunnel && !peerings.IsConditionTrue(p, v1alpha1.ConditionTunnelUp):
		reason, action = peerings.ExplainNotReady(r.consumer.Flags, p, []string{v1alpha1.ConditionTunnelUp})
		if r.result.Answer != "" {
			return "waiting for the provider to enter the answer; " + reason, "Check that the provider's administrator has entered the answer."
		}
		return reason, action
	case status != nil && r.api.Server != r.invitation.Server && r.options.remoteServer == "":
		return cmp.Or(status.Message, "waiting for the provider"), "The Peering has kept the address " + r.api.Server +
			". If the provider's address has changed, repeat the command with --remote-server " + r.invitation.Server
	case status != nil:
		return cmp.Or(status.Message, "waiting for the provider"),
			"Check that pods of this cluster reach " + r.api.Server + ", or give another address with --remote-server."
	}

	return "spillwayd has not read the invitation yet", "Check that spillwayd is running and up to date: " + r.consumer.Ref().ControllerLogs()
}

func (r *joinRun) printAnswer() {
	answer := invitation.Answer{InvitationID: r.invitation.ID, ConsumerID: r.consumer.ID,
		Network: peerings.LocalNetwork(r.consumerPeering), Aliases: peerings.RemoteNetwork(r.consumerPeering).Aliases}
	r.result.Answer = answer.Encode()
	r.steps.Headline("The provider's API server is reached through the tunnel, so the provider needs this answer, which is no secret:\n\n%s\n\n"+
		"Its administrator passes it to: spillway invite %s --answer FILE", r.result.Answer, r.invitation.PeeringName)
}
