package view

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Path is the probed state of one tunnel of a peering.
type Path struct {
	Slot                     int
	Node                     string
	Up                       bool
	Reason                   string // why the path is down; a reason of the TunnelUp condition
	Transport, Endpoint      string
	RTT                      time.Duration // 0 if unknown
	LossPercent, MTU         int
	ReceivedBytes, SentBytes int64
	Since                    time.Time // when Up last changed
	Unreached                []string  // the peer's sample pods that are unreachable
}

// Publish writes a path to the status of a Peering. It uses server-side apply with one field manager per slot, so that
// a gateway that takes over a slot replaces the previous holder's entry. A missing Peering is not an error.
func (v *View) Publish(ctx context.Context, peering string, p Path) error {
	status := v1alpha1.TunnelPath{
		Slot: int32(p.Slot), Node: p.Node, Up: p.Up, Reason: p.Reason, Transport: p.Transport, Endpoint: p.Endpoint,
		LossPercent: int32(p.LossPercent), MTU: int32(p.MTU), ReceivedBytes: p.ReceivedBytes, SentBytes: p.SentBytes,
		LastChangeTime: metav1.NewTime(p.Since), Unreached: p.Unreached, LeadsOn: true,
	}

	if p.RTT > 0 {
		status.RTT = &metav1.Duration{Duration: p.RTT}
	}

	data, err := json.Marshal(map[string]any{
		"apiVersion": v1alpha1.GroupVersion.String(), "kind": v1alpha1.PeeringKind,
		"metadata": map[string]any{"name": peering},
		"status":   map[string]any{"tunnel": map[string]any{"paths": []any{status}}},
	})
	if err != nil {
		return err
	}

	manager := fmt.Sprintf("spillway-gateway-%d", p.Slot)
	_, err = v.client.Patch(ctx, peering, types.ApplyPatchType, data,
		metav1.PatchOptions{FieldManager: manager, Force: ptr.To(true)}, "status")
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write path %d of Peering %s: %w", p.Slot, peering, err)
	}
	return nil
}

// PathNode returns the node that the cached status of a Peering names for a slot, or "".
func (v *View) PathNode(peering string, slot int) string {
	p, ok := v.peerings.Get("", peering)
	if !ok || p.Status.Tunnel == nil {
		return ""
	}

	for _, path := range p.Status.Tunnel.Paths {
		if int(path.Slot) == slot {
			return path.Node
		}
	}
	return ""
}

// LeaseName returns the name of the Lease, in the system namespace, that records the holder of a slot.
func LeaseName(slot int) string { return v1alpha1.GatewayPrefix + strconv.Itoa(slot) }

// TakeLease makes node the holder of a slot's Lease and returns the epoch (leaseTransitions), which every call
// increments. The Lease does not expire: the caller has evidence that the previous holder has failed, and a holder that
// is still alive sees the change.
func (v *View) TakeLease(ctx context.Context, slot int, node string) (epoch uint64, err error) {
	leases := v.cfg.Client.CoordinationV1().Leases(v1alpha1.SystemNamespace)
	lease, err := leases.Get(ctx, LeaseName(slot), metav1.GetOptions{})
	now := metav1.NewMicroTime(time.Now())
	if apierrors.IsNotFound(err) {
		lease, err = leases.Create(ctx, &coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{Name: LeaseName(slot), Namespace: v1alpha1.SystemNamespace},
			Spec: coordinationv1.LeaseSpec{
				HolderIdentity: &node, AcquireTime: &now, RenewTime: &now, LeaseTransitions: ptr.To(int32(1)),
			},
		}, metav1.CreateOptions{})
		if err != nil {
			return 0, fmt.Errorf("create Lease %s: %w", LeaseName(slot), err)
		}
		return uint64(ptr.Deref(lease.Spec.LeaseTransitions, 1)), nil
	}
	if err != nil {
		return 0, fmt.Errorf("get Lease %s: %w", LeaseName(slot), err)
	}

	lease.Spec.HolderIdentity = &node
	lease.Spec.AcquireTime = &now
	lease.Spec.RenewTime = &now
	lease.Spec.LeaseTransitions = ptr.To(ptr.Deref(lease.Spec.LeaseTransitions, 0) + 1)
	if lease, err = leases.Update(ctx, lease, metav1.UpdateOptions{}); err != nil {
		return 0, fmt.Errorf("take Lease %s: %w", LeaseName(slot), err)
	}
	return uint64(ptr.Deref(lease.Spec.LeaseTransitions, 1)), nil
}

// Holder returns the holder of a slot's Lease, or "" if there is none. A partitioned gateway learns from it that it was
// replaced.
func (v *View) Holder(ctx context.Context, slot int) (node string, epoch uint64, err error) {
	lease, err := v.cfg.Client.CoordinationV1().Leases(v1alpha1.SystemNamespace).Get(ctx, LeaseName(slot), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return "", 0, nil
	}
	if err != nil {
		return "", 0, fmt.Errorf("get Lease %s: %w", LeaseName(slot), err)
	}
	return ptr.Deref(lease.Spec.HolderIdentity, ""), uint64(ptr.Deref(lease.Spec.LeaseTransitions, 0)), nil
}
