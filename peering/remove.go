package peering

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/internal/credential"
	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// finalize removes the virtual node or tenant that a Peering no longer needs, and then the corresponding finalizer.
func (c *Controller) finalize(ctx context.Context, p *v1alpha1.Peering, borrows, shares bool,
	status *v1alpha1.PeeringStatus) (time.Duration, error) {
	if !borrows && slices.Contains(p.Finalizers, v1alpha1.FinalizerConsumer) {
		gone, after, err := c.removeNode(ctx, p)
		blocked := err == nil && !gone && (awaitsVolumes(p) || awaitsPods(p))
		if blocked && !shares && slices.Contains(p.Finalizers, v1alpha1.FinalizerProvider) {
			_, err = c.removeTenant(ctx, p, status) // waiting for our pods or volumes must not delay the removal of the tenant
		}
		if err != nil || !gone {
			return after, err
		}

		status.Nodes = nil
		status.OpenNamespaces = nil
		status.OpenServices = ""
		status.UnenforcedPolicies = ""
		status.Violations = nil
		status.PodRestrictions = nil
		status.OpenPodNamespaces = nil
		status.NamespaceNames = ""
		status.Credential = nil
		return 0, c.dropFinalizer(ctx, p, v1alpha1.FinalizerConsumer)
	}

	if err := c.clearEndedRemovals(ctx, p, borrows, shares); err != nil {
		return 0, err
	}

	if !shares && slices.Contains(p.Finalizers, v1alpha1.FinalizerProvider) {
		gone, err := c.removeTenant(ctx, p, status)
		switch {
		case err != nil || gone:
			return 0, err
		case len(c.tenants.Transferred) > 0:
			return volumesPollInterval, nil
		}
		return pollInterval, c.reportTenantBlocked(ctx, p)
	}

	return 0, nil
}

// removeTenant performs one step of removing the peer's tenant, and drops the finalizer when it is gone.
func (c *Controller) removeTenant(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) (gone bool, err error) {
	if gone, err = c.tenants.Remove(ctx, p, hasLiveDuplicate(p, c.peerings.List())); err != nil {
		return false, err
	}
	if err := c.reportTransferredVolumes(ctx, p, c.tenants.Transferred); err != nil || !gone {
		return false, err
	}

	status.Offer = nil
	status.Tenant = nil
	status.NodeLabels = nil
	status.NodeFeatures = nil
	status.Capacity = nil
	status.Pools = nil
	status.Invitation = nil
	return true, c.dropFinalizer(ctx, p, v1alpha1.FinalizerProvider)
}

// reportTenantBlocked reports in the conditions what blocks the removal of the tenant, if anything does.
func (c *Controller) reportTenantBlocked(ctx context.Context, p *v1alpha1.Peering) error {
	if c.tenants.Held == "" || p.DeletionTimestamp == nil {
		return nil
	}
	status := p.Status.DeepCopy()
	held := conditionState{metav1.ConditionFalse, v1alpha1.ReasonTenantHeld, "the tenant is being removed" + c.tenants.Held}
	for _, conditionType := range []string{v1alpha1.ConditionTenantReady, v1alpha1.ConditionReady} {
		setCondition(&status.Conditions, conditionType, held, p.Generation)
	}
	return c.status.write(ctx, p, status)
}

// peerState says whether a removal can rely on the peer.
type peerState int

const (
	peerPending  peerState = iota // a new link has had no response yet
	peerUsable                    // the peer responds and shares with this cluster
	peerUnusable                  // its twins cannot be stopped
)

// stateOfPeer classifies a peer whose link is usable. synced reports whether the watch of the peer's Peering has
// synced. With a wrong spec.api.peeringName it never does, because the tenant may only read its own Peering.
func stateOfPeer(o observation, synced bool, now time.Time) peerState {
	switch {
	case !o.link.Answered, o.link.Remote == nil && !synced && now.Sub(o.link.Started) < link.LostAfter:
		return peerPending
	case !hasOffer(o.link.Remote) || isWrongCluster(o):
		return peerUnusable
	}
	return peerUsable
}

// removeNode removes the virtual nodes and their pods and, if the peer is usable, releases the tenant namespaces. Until
// the nodes are gone it returns the requeue delay.
func (c *Controller) removeNode(ctx context.Context, p *v1alpha1.Peering) (gone bool, after time.Duration, err error) {
	if _, running := c.cfg.Nodes.State(p.Name); !running && supersededBy(p, c.peerings.List()) != nil {
		if gone, err = c.removeDuplicateNode(ctx, p); err == nil && !gone {
			after, err = c.awaitVolumes(ctx, p, false)
		}
		return gone, after, err
	}

	l := c.links[p.Name]
	if p.Spec.API != nil {
		l, _ = c.ensureLink(ctx, p) // without a link, the removal proceeds without the peer
	}

	peer := peerUnusable
	s := link.State{}
	if l != nil && !l.Unusable(time.Now()) {
		synced := l.Peering.HasSynced() // read before State, so that the state includes the Peering if it exists
		s = l.State()
		peer = stateOfPeer(observation{spec: p.Spec, localClusterID: c.cfg.ClusterID, link: s}, synced, time.Now())
	}

	switch peer {
	case peerPending:
		return false, pollInterval, nil
	case peerUsable:
		err = c.resumeNode(ctx, p, l, s)
	case peerUnusable:
		err = c.markNodeLost(ctx, p, l)
	}
	if err != nil {
		return false, 0, err
	}

	gone, after, err = c.emptyAndDeleteNode(ctx, p, peer == peerUsable)
	if !gone {
		return false, after, err
	}
	if peer == peerUsable && !hasLiveDuplicate(p, c.peerings.List()) {
		if err := l.Unpeer(ctx, link.GrantedNamespaces(s.Remote)); err != nil {
			c.cfg.Log.Warn("failed to release tenant namespaces", zap.String("peer", p.Name), zap.Error(err))
		}
	}

	c.closeLink(p.Name)
	for _, n := range c.lastNodes[p.Name].Pools {
		c.cfg.Policies.DeleteVirtualNode(n.Name)
	}

	delete(c.lastNodes, p.Name)
	return true, 0, nil
}

// emptyAndDeleteNode performs one step of removing the pods and then the virtual nodes, and reports what holds them.
func (c *Controller) emptyAndDeleteNode(ctx context.Context, p *v1alpha1.Peering, usable bool) (gone bool, after time.Duration, err error) {
	pass, err := c.evacuate(ctx, p, usable)
	if err != nil {
		return false, 0, err
	}
	if written, err := c.reportPods(ctx, p, pass); written || err != nil {
		return false, pollInterval, err
	}

	if pass.result.Left == 0 {
		gone, _, err = c.cfg.Nodes.Remove(ctx, p.Name, v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow), !usable)
		if gone || err != nil {
			return gone, 0, err
		}
	}

	after, err = c.awaitVolumes(ctx, p, usable)
	return false, after, err
}

// markNodeLost makes the virtual node NotReady if its peer is lost while the removal waits for pods, as in any other
// outage.
func (c *Controller) markNodeLost(ctx context.Context, p *v1alpha1.Peering, l *link.Link) error {
	if l == nil || p.Spec.Borrow == nil || !awaitsPods(p) {
		return nil
	}

	s := l.State()
	if s.Remote != nil && isWrongCluster(observation{spec: p.Spec, localClusterID: c.cfg.ClusterID, link: s}) {
		return nil
	}
	return c.ensureNode(ctx, p, l, s, false)
}

// resumeNode keeps the virtual node of a usable peer running during its removal, even after a restart or an outage,
// because only a running node deletes twins and volumes in the peer.
func (c *Controller) resumeNode(ctx context.Context, p *v1alpha1.Peering, l *link.Link, s link.State) error {
	if p.Spec.Borrow != nil {
		c.observeOutage(p, &observation{link: s}) // a budget can hold pods for longer than an outage lasts
		return c.ensureNode(ctx, p, l, s, false)
	}
	if last, known := c.lastNodes[p.Name]; known && last.Lost {
		last.Lost = false
		c.lastNodes[p.Name] = last
		c.cfg.Nodes.Ensure(last)
	}
	return nil
}

func (c *Controller) addFinalizers(ctx context.Context, p *v1alpha1.Peering, borrows, shares bool) (bool, error) {
	wanted := slices.Clone(p.Finalizers)
	if borrows && !slices.Contains(wanted, v1alpha1.FinalizerConsumer) {
		wanted = append(wanted, v1alpha1.FinalizerConsumer)
	}
	if shares && !slices.Contains(wanted, v1alpha1.FinalizerProvider) {
		wanted = append(wanted, v1alpha1.FinalizerProvider)
	}
	if len(wanted) == len(p.Finalizers) {
		return false, nil
	}

	return true, c.setFinalizers(ctx, p, wanted)
}

func (c *Controller) dropFinalizer(ctx context.Context, p *v1alpha1.Peering, name string) error {
	if p.DeletionTimestamp != nil && (name == v1alpha1.FinalizerConsumer || !slices.Contains(p.Finalizers, v1alpha1.FinalizerConsumer)) {
		// A chart of an earlier version lacks the permission, which must not block the removal.
		if err := credential.Delete(ctx, c.cfg.Client.CoreV1(), p); err != nil && !apierrors.IsForbidden(err) {
			return err
		}
	}
	return c.setFinalizers(ctx, p, slices.DeleteFunc(slices.Clone(p.Finalizers), func(f string) bool { return f == name }))
}

func (c *Controller) setFinalizers(ctx context.Context, p *v1alpha1.Peering, finalizers []string) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{
		"finalizers": finalizers, "resourceVersion": p.ResourceVersion,
	}})
	if err != nil {
		return err
	}

	_, err = c.client.Patch(ctx, p.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("set finalizers of Peering %s: %w", p.Name, err)
	}
	return nil
}
