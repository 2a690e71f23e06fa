package view

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// routeRenewInterval is the age at which a node that still has a route renews its entry. An entry expires after
	// routeTTL.
	routeRenewInterval = 24 * time.Hour
	routeTTL           = 3 * routeRenewInterval
	// maxRoutes limits the number of entries, because they are all in one object.
	maxRoutes = 512
)

// PublishRoutes records the CIDRs to which this node has routes, so that the controller allocates no alias in them. All
// nodes share one Lease and skip CIDRs that are already recorded, so a call usually costs one read.
func (v *View) PublishRoutes(ctx context.Context, cidrs []netip.Prefix) error {
	leases := v.cfg.Client.CoordinationV1().Leases(v1alpha1.SystemNamespace)
	lease, err := leases.Get(ctx, v1alpha1.RoutesLease, metav1.GetOptions{})
	missing := apierrors.IsNotFound(err)
	if err != nil && !missing {
		return fmt.Errorf("get Lease %s: %w", v1alpha1.RoutesLease, err)
	}
	if missing {
		lease = &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.RoutesLease, Namespace: v1alpha1.SystemNamespace}}
	}

	routes, changed := addRoutes(v1alpha1.ParseNodeRoutes(lease.Annotations), cidrs, v.cfg.Node, time.Now())
	if !changed && !missing { // an empty Lease tells the controller that the nodes have reported
		return nil
	}

	text, err := json.Marshal(routes)
	if err != nil {
		return err
	}
	if lease.Annotations == nil {
		lease.Annotations = map[string]string{}
	}

	lease.Annotations[v1alpha1.AnnotationRoutes] = string(text)
	if missing {
		_, err = leases.Create(ctx, lease, metav1.CreateOptions{})
	} else {
		_, err = leases.Update(ctx, lease, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("write Lease %s: %w", v1alpha1.RoutesLease, err)
	}
	return nil
}

// addRoutes adds a node's CIDRs to the known routes and removes expired entries. It reports whether anything changed.
func addRoutes(known v1alpha1.NodeRoutes, cidrs []netip.Prefix, node string, now time.Time) (out v1alpha1.NodeRoutes, changed bool) {
	out = v1alpha1.NodeRoutes{}
	maps.Copy(out, known)
	for _, r := range cidrs {
		entry, ok := out[r.String()]
		if (ok && now.Sub(entry.Seen.Time) < routeRenewInterval) || (!ok && len(out) >= maxRoutes) {
			continue
		}
		out[r.String()] = v1alpha1.NodeRoute{Node: node, Seen: metav1.NewTime(now.UTC().Truncate(time.Second))}
		changed = true
	}

	for cidr, entry := range out {
		if now.Sub(entry.Seen.Time) >= routeTTL {
			delete(out, cidr)
			changed = true
		}
	}
	return out, changed
}
