package unpeer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Remove removes the peering from both clusters, the consumer first. lookup must deliver the result of Locate.
func (u *Run) Remove(ctx context.Context, lookup <-chan RemoteLookup) error {
	home := removalAtHome(u.Home, u.Peering, u.Options.borrowOnly)
	alive, err := u.checkRemovable(ctx, home)
	if err != nil {
		<-lookup
		return err
	}

	if !home.borrow {
		u.other = <-lookup
		u.printRemote()
		if err := u.removeAtPeer(ctx); err != nil {
			return err
		}

		consumerRemoved := u.other.peering != nil && len(u.Leftovers) == 0
		if consumerRemoved && u.Options.Force && u.hasDataInProvider(ctx, u.other.cluster, u.other.peering) {
			u.Leftovers = append(u.Leftovers, formatProviderLeftover(u.Home.Ref(), " "+u.Peering.Name), removalDeletesData)
			u.printLeftovers(u.other.cluster)
			return nil
		}
		if err := u.removeAt(ctx, home, alive); err != nil {
			return err
		}

		u.printSummary()
		return nil
	}

	if err := u.removeAt(ctx, home, alive); err != nil {
		<-lookup
		return err
	}

	u.other = <-lookup
	u.printRemote()
	if err := u.removeAtPeer(ctx); err != nil {
		return err
	}
	if len(u.Leftovers) > 0 && len(u.podImpact.KeepRunning) > 0 {
		u.Leftovers = append(u.Leftovers, u.podImpact.keepRunningLine())
	}

	u.printSummary()
	return nil
}

// checkRemovable verifies, before any write, that the user has the permissions and that a controller is running. With
// --force, a missing controller is not an error.
func (u *Run) checkRemovable(ctx context.Context, r removal) (alive bool, err error) {
	permissions := cluster.PeeringPermissions("get", "list", "watch", "delete")
	if !r.deletesPeering() {
		permissions = cluster.PeeringPermissions("get", "list", "watch", "patch")
	}
	if r.borrow {
		permissions = append(permissions, cluster.Permission{Verb: "watch", Resource: "pods"},
			cluster.Permission{Verb: "watch", Resource: "nodes"})
	}
	if err := cluster.CheckPermissions(ctx, r.cluster, permissions); err != nil {
		return false, err
	}

	alive, reason, err := cluster.ControllerAlive(ctx, r.cluster, !u.Options.Force)
	if err != nil || alive || u.Options.Force {
		return alive, err
	}

	p := cluster.NoControllerError(r.cluster, reason)
	p.Action = console.Sentence(p.Action) +
		" Or repeat the command with --force, which removes everything from here without a grace period for pods."
	return false, u.withForceEffects(p)
}

// removeAtPeer removes the peering from the other cluster if that is reachable and has a controller. Otherwise it
// records the leftovers.
func (u *Run) removeAtPeer(ctx context.Context) error {
	if u.Peering.Spec.ClusterID == "" {
		return nil
	}

	presumedToShare := u.other.cluster == nil && isBorrowing(u.Peering)
	knownToShare := u.other.peering != nil && u.other.peering.Spec.Share != nil
	mayShare := presumedToShare || knownToShare
	if mayShare && u.hasDataInProvider(ctx, u.Home, u.Peering) {
		u.Leftovers = append(u.Leftovers, u.providerLeftoverMessage(), removalDeletesData)
		return nil
	}
	if u.other.cluster == nil {
		u.Leftovers = append(u.Leftovers, u.leftoverMessage())
		return nil
	}
	if u.other.peering == nil {
		u.Steps.Note("The cluster of context %q has no Peering for this one: nothing to remove there.", u.other.cluster.Context)
		return nil
	}

	r := removalAtPeer(u.other.cluster, u.other.peering, u.Options.borrowOnly)
	if !r.borrow && !r.share {
		return nil
	}

	alive, err := u.checkRemovable(ctx, r)
	if err == nil && !u.peerGuarded {
		err = u.guardVolumes(ctx, r)
	}
	if err != nil {
		u.Steps.Note("%s", err)
		u.Leftovers = append(u.Leftovers, u.leftoverMessage())
		return nil
	}
	return u.removeAt(ctx, r, alive)
}

// removeAt performs r and waits until it is complete. If no controller is alive, the command does the controller's
// work.
func (u *Run) removeAt(ctx context.Context, r removal, alive bool) (err error) {
	defer func() {
		if err == nil {
			u.unlinkHandovers(ctx, r)
		}
	}()

	c := r.cluster
	name := r.peering.Name
	if !alive {
		return u.removeWithoutController(ctx, r)
	}

	departure, err := u.watchDeparture(ctx, r)
	if err != nil {
		return err
	}
	defer departure.stop()

	err = u.Steps.Run(c.Role+": removal of "+name+" started", func() (string, error) { return u.startRemoval(ctx, r) })
	if err != nil {
		return err
	}
	if err := u.releasePods(ctx, r); err != nil {
		return err
	}
	if err := u.discardAtProvider(ctx, r); err != nil {
		return err
	}
	if err := u.discardAtConsumer(ctx, r, true); err != nil {
		return err
	}
	if r.borrow {
		if err := u.waitForNodesRemoved(ctx, r, departure); err != nil {
			return err
		}
	}

	err = u.Steps.Run(c.Role+": Peering "+name+" "+r.goal(), func() (string, error) { return "", u.waitForRemoval(ctx, r) })
	if err != nil || !r.borrow {
		return err
	}
	return u.Steps.Run(c.Role+": credential is gone", func() (string, error) { return "", removeSecrets(ctx, r) })
}

func (u *Run) removeWithoutController(ctx context.Context, r removal) error {
	if err := u.recordUnstoppedPods(ctx, r); err != nil {
		return err
	}
	if err := u.discardAtConsumer(ctx, r, false); err != nil {
		return err
	}
	return u.Steps.Run(r.cluster.Role+": Peering "+r.peering.Name+" is gone", func() (string, error) { return "by force", u.forceRemove(ctx, r) })
}

// startRemoval deletes or patches the Peering, which makes the controllers clean up.
func (u *Run) startRemoval(ctx context.Context, r removal) (string, error) {
	c := r.cluster
	p := r.peering
	if !r.deletesPeering() {
		_, err := c.Peerings.Patch(ctx, p.Name, types.MergePatchType, []byte(r.patch()),
			metav1.PatchOptions{FieldManager: peerings.ManagerBorrow})
		u.Steps.Changed = u.Steps.Changed || err == nil
		return "", cluster.WrapError(c, "change Peering "+p.Name, err)
	}

	if p.DeletionTimestamp != nil {
		return "already in progress", nil
	}

	err := c.Peerings.Delete(ctx, p.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(p.UID))})
	if apierrors.IsNotFound(err) {
		return "already gone", nil
	}

	u.Steps.Changed = u.Steps.Changed || err == nil
	return "", cluster.WrapError(c, "delete Peering "+p.Name, err)
}

// waitForNodesRemoved waits until the virtual nodes of r are empty and deleted. The controller deletes none of them
// before all are empty.
func (u *Run) waitForNodesRemoved(ctx context.Context, r removal, departure *departureWatch) error {
	nodes, err := cluster.VirtualNodes(ctx, r.cluster, r.peering.Name)
	if err != nil {
		return err
	}

	for i := range nodes {
		node := nodes[i].Name
		err := u.Steps.Run(r.cluster.Role+": no pods on node "+node,
			func() (string, error) { return u.waitForPodsGone(ctx, r.cluster, node, departure) })
		if err != nil {
			return err
		}
	}

	for i := range nodes {
		node := nodes[i].Name
		err := u.Steps.Run(r.cluster.Role+": node "+node+" is gone", func() (string, error) { return "", u.waitForNodeGone(ctx, r, node) })
		if err != nil {
			return err
		}
	}
	return nil
}

// waitForNodeGone waits for the consumer's finalizer, which the controller removes after the node.
func (u *Run) waitForNodeGone(ctx context.Context, r removal, node string) error {
	return u.waitForPeering(ctx, r, func(latest *v1alpha1.Peering) string {
		if !slices.Contains(latest.Finalizers, peerings.FinalizerConsumer) {
			return ""
		}
		return fmt.Sprintf("node %s still exists", node)
	})
}

func (u *Run) waitForRemoval(ctx context.Context, r removal) error {
	return u.waitForPeering(ctx, r, func(latest *v1alpha1.Peering) string {
		return fmt.Sprintf("the Peering %q still has the finalizers %s", latest.Name, console.OrDash(strings.Join(latest.Finalizers, ", ")))
	})
}

// waitForPeering watches the Peering until r is finished or pending returns "". pending describes what has yet to
// happen.
func (u *Run) waitForPeering(ctx context.Context, r removal, pending func(latest *v1alpha1.Peering) string) error {
	name := r.peering.Name
	status := fmt.Sprintf("the Peering %q still exists", name)
	var patchErr error
	err := cluster.WatchUntil(ctx, cluster.PeeringSource(r.cluster), cluster.ByName(name), func(found map[string]*v1alpha1.Peering) bool {
		latest := found["/"+name]
		if r.isFinished(latest) {
			return true
		}

		status = pending(latest)
		if status == "" {
			return true
		}
		if blocked := cmp.Or(peerings.Condition(latest, v1alpha1.ConditionVolumesRemoved),
			peerings.Condition(latest, v1alpha1.ConditionTenantRemoved)); blocked != nil {
			status = blocked.Message
		}

		u.Steps.Progress("%s", status)
		if u.Options.Force && needsAbandon(latest) {
			patchErr = u.abandonVolumes(ctx, r)
		}
		return patchErr != nil
	})
	if patchErr != nil {
		return patchErr
	}

	return u.wrapWaitError(ctx, r.cluster, err, status)
}

// wrapWaitError converts the error of a wait to a console.Problem. status describes what has yet to happen.
func (u *Run) wrapWaitError(ctx context.Context, c *cluster.Cluster, err error, status string) error {
	if err == nil || !errors.Is(err, context.DeadlineExceeded) {
		return cluster.WrapError(c, "watch the removal", err)
	}
	action := "The removal continues: run the same command again to watch it. If it does not finish: " + c.Ref().ControllerLogs()
	// The controller may have died since checkRemovable.
	if alive, reason, aliveErr := cluster.ControllerAlive(context.WithoutCancel(ctx), c, false); aliveErr == nil && !alive {
		status += "; and spillwayd is no longer running there: " + reason
		action = "Restart it, or repeat the command with --force."
	}
	return console.Problemf(action, "unpeering has not finished after %s: in %s %s", u.Options.Timeout, c.Title(), status)
}

// removeSecrets deletes the Secrets with the credentials, if they belong to the Peering. The controller does that
// too, but only for a Peering that is deleted. It is no error if the user lacks the permission.
func removeSecrets(ctx context.Context, r removal) error {
	if api := r.peering.Spec.API; api != nil {
		if err := removeSecret(ctx, r, api.SecretName); err != nil {
			return err
		}
	}
	return removeSecret(ctx, r, v1alpha1.CredentialSecretPrefix+r.peering.Name)
}

func removeSecret(ctx context.Context, r removal, name string) error {
	secrets := r.cluster.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace)
	secret, err := secrets.Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return nil
	}
	if err != nil {
		return cluster.WrapError(r.cluster, "read Secret "+name, err)
	}

	isPeering := func(owner metav1.OwnerReference) bool { return owner.UID == r.peering.UID }
	if secret.Annotations[v1alpha1.AnnotationPeering] != r.peering.Name && !slices.ContainsFunc(secret.OwnerReferences, isPeering) {
		return nil
	}

	err = secrets.Delete(ctx, secret.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(secret.UID))})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) || apierrors.IsConflict(err) {
		return nil
	}
	return cluster.WrapError(r.cluster, "delete Secret "+secret.Name, err)
}

func (u *Run) printLeftovers(clean *cluster.Cluster) {
	u.Steps.Headline("Unpeered in %s; %s is clean.", console.ShortDuration(u.Steps.Elapsed()), clean.Context)
	for _, line := range u.Leftovers {
		u.Steps.Headline("%s", line)
	}
}

func (u *Run) printSummary() {
	for _, line := range u.linkErrors {
		u.Steps.Headline("%s", line)
	}

	if u.Embedded {
		return
	}
	if len(u.Leftovers) > 0 {
		u.printLeftovers(u.Home)
		return
	}
	if len(u.linkErrors) > 0 {
		u.Steps.Headline("Unpeered in %s.", console.ShortDuration(u.Steps.Elapsed()))
		return
	}
	if u.Options.borrowOnly && u.Peering.Spec.Share != nil {
		u.Steps.Headline("%s no longer borrows; it still shares with %s. (%s)", u.Home.Context, u.Peering.Name,
			console.ShortDuration(u.Steps.Elapsed()))
		return
	}
	u.Steps.Headline("Unpeered in %s; nothing is left.", console.ShortDuration(u.Steps.Elapsed()))
}
