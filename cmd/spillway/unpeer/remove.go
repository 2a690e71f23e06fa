package unpeer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Remove takes the peering away at both ends: first where pods come home, then where they ran.
func (u *Run) Remove(ctx context.Context, finding <-chan Located) error {
	home := removalAtHome(u.Home, u.Peering, u.Wish.borrowOnly)
	alive, err := u.mayRemove(ctx, home)
	if err != nil {
		<-finding
		return err
	}
	if !home.borrow {
		u.other = <-finding
		u.sayRemote()
		if err := u.removeAtPeer(ctx); err != nil {
			return err
		}
		consumerRemoved := u.other.peering != nil && len(u.Remains) == 0
		if consumerRemoved && u.Wish.Force && u.leftData(ctx, u.other.cluster, u.other.peering) {
			u.Remains = append(u.Remains, providerKeeps(u.Home.Ref(), " "+u.Peering.Name), removalDeletesData)
			u.sayRemains(u.other.cluster)
			return nil
		}
		if err := u.removeAt(ctx, home, alive); err != nil {
			return err
		}
		u.farewell()
		return nil
	}
	if err := u.removeAt(ctx, home, alive); err != nil {
		<-finding
		return err
	}
	u.other = <-finding
	u.sayRemote()
	if err := u.removeAtPeer(ctx); err != nil {
		return err
	}
	u.farewell()
	return nil
}

// mayRemove checks, before anything is written, the rights and that somebody is there to do the work.
func (u *Run) mayRemove(ctx context.Context, r removal) (alive bool, err error) {
	rights := cluster.PeeringPermissions("get", "list", "watch", "delete")
	if !r.whole() {
		rights = cluster.PeeringPermissions("get", "list", "watch", "patch")
	}
	if r.borrow {
		rights = append(rights, cluster.Permission{Verb: "watch", Resource: "pods"}, cluster.Permission{Verb: "watch", Resource: "nodes"})
	}
	if err := cluster.CheckPermissions(ctx, r.cluster, rights); err != nil {
		return false, err
	}
	alive, why, err := cluster.ControllerAlive(ctx, r.cluster, !u.Wish.Force)
	if err != nil || alive || u.Wish.Force {
		return alive, err
	}
	p := cluster.NoControllerError(r.cluster, why)
	p.Action = console.Sentence(p.Action) + " Or repeat the command with --force, which removes everything from here without ending pods gently."
	return false, p
}

// removeAtPeer takes the peering away in the other cluster, if it can be reached and somebody works there; otherwise
// it notes what remains.
func (u *Run) removeAtPeer(ctx context.Context) error {
	mayShare := u.other.cluster == nil && borrows(u.Peering) || u.other.peering != nil && u.other.peering.Spec.Share != nil
	if mayShare && u.leftData(ctx, u.Home, u.Peering) {
		u.Remains = append(u.Remains, u.leftoverAtProvider(), removalDeletesData)
		return nil
	}
	if u.other.cluster == nil {
		u.Remains = append(u.Remains, u.leftover())
		return nil
	}
	if u.other.peering == nil {
		u.Steps.Note("The cluster of context %q has no Peering for this one: nothing to remove there.", u.other.cluster.Context)
		return nil
	}
	r := removalAtPeer(u.other.cluster, u.other.peering, u.Wish.borrowOnly)
	if !r.borrow && !r.share {
		return nil
	}
	alive, err := u.mayRemove(ctx, r)
	if err != nil {
		u.Steps.Note("%s", err)
		u.Remains = append(u.Remains, u.leftover())
		return nil
	}
	return u.removeAt(ctx, r, alive)
}

// removeAt takes r away and waits until it is gone. alive says whether a controller works there; without one
// everything is done from here.
func (u *Run) removeAt(ctx context.Context, r removal, alive bool) error {
	c, name := r.cluster, r.peering.Name
	if !alive {
		return u.Steps.Run(c.Role+": Peering "+name+" is gone", func() (string, error) { return "by force", u.forceAway(ctx, r) })
	}
	err := u.Steps.Run(c.Role+": removal of "+name+" begun", func() (string, error) { return u.begin(ctx, r) })
	if err != nil {
		return err
	}
	if r.borrow {
		if err := u.awaitEmpty(ctx, r); err != nil {
			return err
		}
	}
	err = u.Steps.Run(c.Role+": Peering "+name+" "+r.end(), func() (string, error) { return "", u.awaitFinished(ctx, r) })
	if err != nil || !r.borrow {
		return err
	}
	return u.Steps.Run(c.Role+": credential is gone", func() (string, error) { return "", removeSecret(ctx, r) })
}

// begin asks for the removal; the controllers see it and start.
func (u *Run) begin(ctx context.Context, r removal) (string, error) {
	c, p := r.cluster, r.peering
	if !r.whole() {
		_, err := c.Peerings.Patch(ctx, p.Name, types.MergePatchType, []byte(r.patch()), metav1.PatchOptions{FieldManager: peerings.ManagerBorrow})
		u.Steps.Changed = u.Steps.Changed || err == nil
		return "", cluster.WrapError(c, "change Peering "+p.Name, err)
	}
	if p.DeletionTimestamp != nil {
		return "already under way", nil
	}
	err := c.Peerings.Delete(ctx, p.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(p.UID))})
	if apierrors.IsNotFound(err) {
		return "already gone", nil
	}
	u.Steps.Changed = u.Steps.Changed || err == nil
	return "", cluster.WrapError(c, "delete Peering "+p.Name, err)
}

// awaitEmpty waits until the virtual nodes of r have no pods and are gone.
func (u *Run) awaitEmpty(ctx context.Context, r removal) error {
	nodes, err := cluster.VirtualNodes(ctx, r.cluster, r.peering.Name)
	if err != nil {
		return err
	}
	for i := range nodes {
		node := nodes[i].Name
		err := u.Steps.Run(r.cluster.Role+": no pods on node "+node, func() (string, error) { return u.awaitNoPods(ctx, r.cluster, node) })
		if err != nil {
			return err
		}
		err = u.Steps.Run(r.cluster.Role+": node "+node+" is gone", func() (string, error) { return "", u.awaitNoNode(ctx, r, node) })
		if err != nil {
			return err
		}
	}
	return nil
}

func (u *Run) awaitNoPods(ctx context.Context, c *cluster.Cluster, node string) (string, error) {
	most, left := 0, []string(nil)
	err := cluster.WatchUntil(ctx, cluster.PodSource(c), cluster.OffloadedTo(node), func(pods map[string]*corev1.Pod) bool {
		left = left[:0]
		for name, pod := range pods {
			if !cluster.IsDaemonSetPod(pod) {
				left = append(left, name)
			}
		}
		most = max(most, len(left))
		if len(left) == 0 {
			return true
		}
		u.Steps.Progress("%s left on node %s", console.Plural(len(left), "pod"), node)
		return false
	})
	slices.Sort(left)
	if len(left) > 5 {
		left = append(left[:5], "…")
	}
	return console.Plural(most, "pod") + " went", u.late(ctx, c, err, fmt.Sprintf("pods are still on node %s: %s", node, strings.Join(left, ", ")))
}

// awaitNoNode waits for the consumer's finalizer, which the controller removes after the node.
func (u *Run) awaitNoNode(ctx context.Context, r removal, node string) error {
	return u.awaitPeering(ctx, r, func(now *v1alpha1.Peering) string {
		if !slices.Contains(now.Finalizers, peerings.FinalizerConsumer) {
			return ""
		}
		return fmt.Sprintf("node %s is still there", node)
	})
}

func (u *Run) awaitFinished(ctx context.Context, r removal) error {
	return u.awaitPeering(ctx, r, func(now *v1alpha1.Peering) string {
		return fmt.Sprintf("the Peering %q is still held by %s", now.Name, console.OrDash(strings.Join(now.Finalizers, ", ")))
	})
}

// awaitPeering follows the Peering until r is finished, or pending returns nothing that is still to happen.
func (u *Run) awaitPeering(ctx context.Context, r removal, pending func(now *v1alpha1.Peering) string) error {
	name := r.peering.Name
	what := fmt.Sprintf("the Peering %q is still there", name)
	var patchErr error
	err := cluster.WatchUntil(ctx, cluster.PeeringSource(r.cluster), cluster.ByName(name), func(found map[string]*v1alpha1.Peering) bool {
		now := found["/"+name]
		if r.finished(now) {
			return true
		}
		if what = pending(now); what == "" {
			return true
		}
		if blocked := peerings.Condition(now, v1alpha1.ConditionVolumesRemoved); blocked != nil {
			what = blocked.Message
		}
		u.Steps.Progress("%s", what)
		if u.Wish.Force && needsAbandon(now) {
			patchErr = u.abandonVolumes(ctx, r)
		}
		return patchErr != nil
	})
	if patchErr != nil {
		return patchErr
	}
	return u.late(ctx, r.cluster, err, what)
}

// late turns the error of a wait into a problem: what says what has not happened.
func (u *Run) late(ctx context.Context, c *cluster.Cluster, err error, what string) error {
	if err == nil || !errors.Is(err, context.DeadlineExceeded) {
		return cluster.WrapError(c, "watch the removal", err)
	}
	do := "The removal continues: run the same command again to watch it. If it does not end: " + c.Ref().ControllerLogs()
	// The controller was alive at the beginning; it may have died on the way.
	if alive, why, aliveErr := cluster.ControllerAlive(context.WithoutCancel(ctx), c, false); aliveErr == nil && !alive {
		what += "; and spillwayd has stopped working there: " + why
		do = "Start it again, or repeat the command with --force."
	}
	return console.Problemf(do, "un-peering has not ended after %s: in %s %s", u.Wish.Timeout, c.Title(), what)
}

// removeSecret deletes the Secret with the credential, if it belongs to the Peering. The garbage collector would do so
// too, but not before the command ends. Somebody without the right leaves it to the collector.
func removeSecret(ctx context.Context, r removal) error {
	if r.peering.Spec.API == nil {
		return nil
	}
	secrets := r.cluster.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace)
	secret, err := secrets.Get(ctx, r.peering.Spec.API.SecretName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return nil
	}
	if err != nil {
		return cluster.WrapError(r.cluster, "read Secret "+r.peering.Spec.API.SecretName, err)
	}
	ours := func(owner metav1.OwnerReference) bool { return owner.UID == r.peering.UID }
	if !slices.ContainsFunc(secret.OwnerReferences, ours) {
		return nil
	}
	err = secrets.Delete(ctx, secret.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(secret.UID))})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) || apierrors.IsConflict(err) {
		return nil
	}
	return cluster.WrapError(r.cluster, "delete Secret "+secret.Name, err)
}

func (u *Run) sayRemains(clean *cluster.Cluster) {
	u.Steps.Headline("Un-peered in %s; %s is clean.", console.ShortDuration(u.Steps.Elapsed()), clean.Context)
	for _, line := range u.Remains {
		u.Steps.Headline("%s", line)
	}
}

func (u *Run) farewell() {
	if u.Within {
		return
	}
	if len(u.Remains) > 0 {
		u.sayRemains(u.Home)
		return
	}
	if u.Wish.borrowOnly && u.Peering.Spec.Share != nil {
		u.Steps.Headline("%s no longer borrows; it still shares with %s. (%s)", u.Home.Context, u.Peering.Name, console.ShortDuration(u.Steps.Elapsed()))
		return
	}
	u.Steps.Headline("Un-peered in %s; nothing is left.", console.ShortDuration(u.Steps.Elapsed()))
}
