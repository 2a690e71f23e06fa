package peering

import (
	"context"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// duplicateRecheckInterval is how often a duplicate Peering is checked for whether the conflict still exists.
const duplicateRecheckInterval = 5 * time.Second

// supersededBy returns the oldest Peering that conflicts with p, or nil if p is the oldest. Duplicates usually come
// from copied manifests. Two Peerings with one cluster would compete for its namespaces, and two cannot share a virtual
// node.
func supersededBy(p *v1alpha1.Peering, all []*v1alpha1.Peering) *v1alpha1.Peering {
	oldest := p
	for _, other := range all {
		if conflicts(p, other) && isOlder(other, oldest) {
			oldest = other
		}
	}
	if oldest == p {
		return nil
	}
	return oldest
}

func conflicts(p, other *v1alpha1.Peering) bool { return sameTenant(p, other) || sameNode(p, other) }

// sameTenant reports whether two Peerings have the same peer and share a role.
func sameTenant(p, other *v1alpha1.Peering) bool {
	sameCluster := p.Spec.ClusterID != "" && other.Spec.ClusterID == p.Spec.ClusterID
	bothShare := p.Spec.Share != nil && other.Spec.Share != nil
	bothBorrow := p.Spec.Borrow != nil && other.Spec.Borrow != nil
	return other.UID != p.UID && sameCluster && (bothShare || bothBorrow)
}

func sameNode(p, other *v1alpha1.Peering) bool { return commonNode(p, other) != "" }

// commonNode returns the name of a virtual node that two Peerings both ask for, or "" if there is none.
func commonNode(p, other *v1alpha1.Peering) string {
	if other.UID == p.UID || p.Spec.Borrow == nil || other.Spec.Borrow == nil {
		return ""
	}
	others := nodeNames(other)
	for _, name := range nodeNames(p) {
		if slices.Contains(others, name) {
			return name
		}
	}
	return ""
}

func isOlder(a, b *v1alpha1.Peering) bool {
	if !a.CreationTimestamp.Equal(&b.CreationTimestamp) {
		return a.CreationTimestamp.Before(&b.CreationTimestamp)
	}
	return a.Name < b.Name
}

// hasLiveDuplicate reports whether another Peering with the same peer and role exists and is not being deleted.
func hasLiveDuplicate(p *v1alpha1.Peering, all []*v1alpha1.Peering) bool {
	for _, other := range all {
		if other.DeletionTimestamp == nil && sameTenant(p, other) {
			return true
		}
	}
	return false
}

// markDuplicate reports in the Ready condition that p is ignored in favor of oldest.
func (c *Controller) markDuplicate(ctx context.Context, p, oldest *v1alpha1.Peering) (time.Duration, error) {
	conflict := "is with the same cluster"
	if !sameTenant(p, oldest) {
		conflict = "has the same virtual node, " + commonNode(p, oldest) + ","
	}

	status := p.Status.DeepCopy()
	status.ObservedGeneration = p.Generation
	status.ClusterID = c.cfg.ClusterID
	setCondition(&status.Conditions, v1alpha1.ConditionReady, conditionState{metav1.ConditionFalse, v1alpha1.ReasonDuplicate, fmt.Sprintf(
		"Peering %s %s and takes precedence, so this one is ignored. Delete it: kubectl delete peering %s", oldest.Name,
		conflict, p.Name)}, p.Generation)
	return duplicateRecheckInterval, c.status.write(ctx, p, status)
}

// removeDuplicateNode removes a virtual node that the first build of chart 0.2 may have created for a duplicate
// Peering. It touches neither the peer nor a node of the same name, because the active Peering has pods there.
func (c *Controller) removeDuplicateNode(ctx context.Context, p *v1alpha1.Peering) (gone bool, err error) {
	if slices.ContainsFunc(c.peerings.List(), func(other *v1alpha1.Peering) bool { return sameNode(p, other) }) {
		return true, nil
	}
	gone, _, err = c.cfg.Nodes.Remove(ctx, p.Name, v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow), false)
	return gone, err
}
