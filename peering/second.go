package peering

import (
	"context"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// secondEvery is how often it is looked whether a Peering is still the second one with its cluster.
const secondEvery = 5 * time.Second

// firstWith returns the Peering that counts where p is in the way of an earlier one; else nil. Such Peerings come from copied files. Two
// with one cluster would take the namespaces from each other, and two cannot have one virtual node.
func firstWith(p *v1alpha1.Peering, all []*v1alpha1.Peering) *v1alpha1.Peering {
	first := p
	for _, other := range all {
		if rivals(p, other) && earlier(other, first) {
			first = other
		}
	}
	if first == p {
		return nil
	}
	return first
}

func rivals(p, other *v1alpha1.Peering) bool { return sameTenant(p, other) || sameNode(p, other) }

// sameTenant says whether two Peerings are with one cluster, and in the same role.
func sameTenant(p, other *v1alpha1.Peering) bool {
	return other.UID != p.UID && other.Spec.ClusterID == p.Spec.ClusterID &&
		(p.Spec.Share != nil && other.Spec.Share != nil || p.Spec.Borrow != nil && other.Spec.Borrow != nil)
}

// sameNode says whether two Peerings name one virtual node.
func sameNode(p, other *v1alpha1.Peering) bool {
	return other.UID != p.UID && p.Spec.Borrow != nil && other.Spec.Borrow != nil &&
		v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow) == v1alpha1.VirtualNodeOf(other.Name, other.Spec.Borrow)
}

func earlier(a, b *v1alpha1.Peering) bool {
	if !a.CreationTimestamp.Equal(&b.CreationTimestamp) {
		return a.CreationTimestamp.Before(&b.CreationTimestamp)
	}
	return a.Name < b.Name
}

// stays says whether another Peering with the same cluster, in the same role, is to stay.
func stays(p *v1alpha1.Peering, all []*v1alpha1.Peering) bool {
	for _, other := range all {
		if other.DeletionTimestamp == nil && sameTenant(p, other) {
			return true
		}
	}
	return false
}

// second does nothing for a Peering but to say why.
func (c *Controller) second(ctx context.Context, p, first *v1alpha1.Peering) (time.Duration, error) {
	why := "is with the same cluster"
	if !sameTenant(p, first) {
		why = "has the same virtual node, " + v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow) + ","
	}
	status := p.Status.DeepCopy()
	status.ObservedGeneration, status.ClusterID = p.Generation, c.cfg.ClusterID
	set(&status.Conditions, v1alpha1.ConditionReady, verdict{metav1.ConditionFalse, v1alpha1.ReasonDuplicate, fmt.Sprintf(
		"Peering %s %s and counts: this one does nothing. Delete it: kubectl delete peering %s", first.Name, why, p.Name)}, p.Generation)
	return secondEvery, c.status.write(ctx, p, status)
}

// removeSecond takes away the virtual node that a Peering which does nothing may have from an earlier version. Pods of the first one are
// there too, so that neither the peer nor a node of the same name is touched.
func (c *Controller) removeSecond(ctx context.Context, p *v1alpha1.Peering) (gone bool, err error) {
	if slices.ContainsFunc(c.peerings.List(), func(other *v1alpha1.Peering) bool { return sameNode(p, other) }) {
		return true, nil
	}
	gone, _, err = c.cfg.Nodes.Remove(ctx, p.Name, v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow), false)
	return gone, err
}
