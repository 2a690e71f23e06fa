package unpeer

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// DiscardEffect says what --discard-volumes does when a peering is removed.
const DiscardEffect = "aborts these transfers and permanently discards the data in the provider; retained disks at home stay"

// blockers returns the transferred volumes that depend on the parts that r removes.
func (r removal) blockers(ctx context.Context) (blockers []transfers.Blocker, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*cluster.RequestTimeout)
	defer cancel()

	if r.borrow {
		if blockers, err = transfers.AtConsumer(ctx, r.cluster, r.peering.Name); err != nil {
			return nil, err
		}
	}
	if !r.share || r.peering.Spec.ClusterID == "" { // without an ID, AtProvider returns the volumes of all tenants
		return blockers, nil
	}

	twins, err := transfers.AtProvider(ctx, r.cluster, r.peering.Spec.ClusterID)
	return append(blockers, twins...), err
}

// guardVolumes refuses r while transferred volumes depend on it. With --discard-volumes it says what is lost instead,
// and never fails, so that nothing that a tenant creates can prevent its removal.
func (u *Run) guardVolumes(ctx context.Context, r removal) error {
	blockers, err := r.blockers(ctx)
	u.volumes = append(u.volumes, blockers...)
	switch {
	case !u.Options.DiscardVolumes && err == nil:
		return transfers.Refuse(r.cluster, blockers, DiscardEffect)
	case !u.Options.DiscardVolumes:
		return err
	case err != nil:
		u.Steps.Note("Volumes that are not listed here may be lost: %s", err)
	}

	transfers.PrintLosses(u.Steps, blockers)
	return nil
}

// guardBeforeChange guards the removal at home. If home only shares, it also guards that at the consumer, which comes
// first. lookup has its value again on return.
func (u *Run) guardBeforeChange(ctx context.Context, lookup chan RemoteLookup) error {
	home := removalAtHome(u.Home, u.Peering, u.Options.borrowOnly)
	if err := u.guardHandovers(ctx, home); err != nil {
		return err
	}
	if err := u.guardVolumes(ctx, home); err != nil || home.borrow {
		return err
	}

	other := <-lookup
	lookup <- other
	if other.peering == nil {
		return nil
	}

	u.peerGuarded = true
	peer := removalAtPeer(other.cluster, other.peering, u.Options.borrowOnly)
	if err := u.guardHandovers(ctx, peer); err != nil {
		return err
	}
	return u.guardVolumes(ctx, peer)
}

// discardAtConsumer gives up the transferred volumes in r's peer, and waits until none is left.
func (u *Run) discardAtConsumer(ctx context.Context, r removal, alive bool) error {
	if !u.Options.DiscardVolumes || !r.borrow {
		return nil
	}

	return u.Steps.Run(r.cluster.Role+": transferred volumes are discarded", func() (string, error) {
		status := "transferred volumes are left"
		err := wait.PollUntilContextCancel(ctx, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
			left, err := transfers.Discard(ctx, r.cluster, u.Steps, r.peering.Name, alive)
			if len(left) > 0 {
				status = "these transfers have not ended: " + console.JoinNames(left, 5)
				u.Steps.Progress("%s", status)
			}
			return len(left) == 0, err
		})
		return "", u.wrapWaitError(ctx, r.cluster, err, status)
	})
}

// discardAtProvider lets the controller delete the tenant's transferred volumes. The removal must have started,
// because the controller takes the annotation off a Peering that shares.
func (u *Run) discardAtProvider(ctx context.Context, r removal) error {
	if !u.Options.DiscardVolumes || !r.share {
		return nil
	}
	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q,"annotations":{%q:"true"}}}`, r.peering.UID, v1alpha1.AnnotationDiscardVolumes)
	_, err := r.cluster.Peerings.Patch(ctx, r.peering.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: peerings.ManagerBorrow})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return cluster.WrapError(r.cluster, "annotate Peering "+r.peering.Name, err)
}
