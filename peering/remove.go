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

	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// removeUnwanted takes away what a Peering no longer wants, and then its finalizer.
func (c *Controller) removeUnwanted(ctx context.Context, p *v1alpha1.Peering, borrows, shares bool,
	status *v1alpha1.PeeringStatus) (time.Duration, error) {
	if !borrows && slices.Contains(p.Finalizers, finalizerConsumer) {
		gone, err := c.removeNode(ctx, p)
		if err != nil || !gone {
			return removeEvery, err
		}
		status.Nodes, status.OpenNamespaces = nil, nil
		return 0, c.dropFinalizer(ctx, p, finalizerConsumer)
	}
	if !shares && slices.Contains(p.Finalizers, finalizerProvider) {
		gone, err := c.tenants.Remove(ctx, p, stays(p, c.peerings.List()))
		if err == nil && !gone {
			err = c.tellHeld(ctx, p)
		}
		if err != nil || !gone {
			return removeEvery, err
		}
		status.Offer, status.Tenant, status.NodeLabels = nil, nil, nil
		return 0, c.dropFinalizer(ctx, p, finalizerProvider)
	}
	return 0, nil
}

// tellHeld says in the Peering what keeps its tenant, if anything does.
func (c *Controller) tellHeld(ctx context.Context, p *v1alpha1.Peering) error {
	if c.tenants.Held == "" || p.DeletionTimestamp == nil {
		return nil
	}
	status := p.Status.DeepCopy()
	held := verdict{metav1.ConditionFalse, v1alpha1.ReasonTenantHeld, "the tenant is being removed" + c.tenants.Held}
	for _, kind := range []string{v1alpha1.ConditionTenantReady, v1alpha1.ConditionReady} {
		set(&status.Conditions, kind, held, p.Generation)
	}
	return c.status.write(ctx, p, status)
}

// removeNode takes the virtual node and its pods away; when the peer answers, its namespaces are handed back too.
func (c *Controller) removeNode(ctx context.Context, p *v1alpha1.Peering) (gone bool, err error) {
	if _, running := c.cfg.Nodes.State(p.Name); !running && firstWith(p, c.peerings.List()) != nil {
		return c.removeSecond(ctx, p)
	}
	l := c.links[p.Name]
	if l == nil && p.Spec.API != nil {
		l, _ = c.ensureLink(ctx, p) // without one the peer cannot be told, and need not be
	}
	// The pods of a peer that does not answer are not waited for. A first answer gets a moment to arrive.
	force := l == nil || l.Unusable(time.Now())
	if l != nil && !force {
		s := l.State()
		if !s.Answered || s.Remote == nil {
			return false, nil
		}
		if _, running := c.cfg.Nodes.State(p.Name); !running && hasOffer(s.Remote) && p.Spec.Borrow != nil {
			n := wantedNode(p, l, s, c.atHome)
			c.cfg.Policies.SetPlace(n.Peer, n.NodeName, n.Labels, false)
			c.cfg.Nodes.Ensure(n) // after a restart: the pods' twins must be seen to end
		}
	}
	gone, _, err = c.cfg.Nodes.Remove(ctx, p.Name, v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow), force)
	if err != nil || !gone {
		return false, err
	}
	if l != nil && !force && !stays(p, c.peerings.List()) {
		given := link.GivenBy(l.State().Remote)
		l.Want(nil, given) // nothing else is asked for after this
		if err := l.Request(ctx, nil, given); err != nil {
			c.cfg.Log.Warn("namespaces not handed back", zap.String("peer", p.Name), zap.Error(err))
		}
	}
	c.closeLink(p.Name)
	delete(c.last, p.Name)
	c.cfg.Policies.DropPlace(v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow))
	return true, nil
}

func (c *Controller) addFinalizers(ctx context.Context, p *v1alpha1.Peering, borrows, shares bool) (bool, error) {
	wanted := slices.Clone(p.Finalizers)
	if borrows && !slices.Contains(wanted, finalizerConsumer) {
		wanted = append(wanted, finalizerConsumer)
	}
	if shares && !slices.Contains(wanted, finalizerProvider) {
		wanted = append(wanted, finalizerProvider)
	}
	if len(wanted) == len(p.Finalizers) {
		return false, nil
	}
	return true, c.setFinalizers(ctx, p, wanted)
}

func (c *Controller) dropFinalizer(ctx context.Context, p *v1alpha1.Peering, name string) error {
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
