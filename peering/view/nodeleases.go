package view

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// staleLeaseAge is the age from which a gateway renews the Lease of a virtual node. A running controller renews the
// Lease every 10 s, and Kubernetes considers the node unreachable after 40 s at the earliest.
const staleLeaseAge = 15 * time.Second

// RenewNodeLeases renews those Leases of a Peering's virtual nodes that the controller has not renewed in time. Otherwise
// Kubernetes would take their pods out of all Services, and later delete them. Only a gateway may call it.
func (v *View) RenewNodeLeases(ctx context.Context, peering string) error {
	p, exists := v.peerings.Get("", peering)
	if !exists {
		return nil
	}

	var errs []error
	for _, node := range p.Status.Nodes {
		_, err := withCredentials(ctx, v.keys.reader, func(client kubernetes.Interface) (any, error) {
			return nil, renewIfStale(ctx, client, node.Name, time.Now())
		})
		if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			errs = append(errs, fmt.Errorf("renew the Lease of node %s: %w", node.Name, err))
		}
	}

	return errors.Join(errs...)
}

func renewIfStale(ctx context.Context, client kubernetes.Interface, node string, now time.Time) error {
	leases := client.CoordinationV1().Leases(corev1.NamespaceNodeLease)
	lease, err := leases.Get(ctx, node, metav1.GetOptions{})
	if err != nil || lease.Spec.RenewTime == nil || now.Sub(lease.Spec.RenewTime.Time) < staleLeaseAge {
		return err
	}
	lease.Spec.RenewTime = &metav1.MicroTime{Time: now}
	_, err = leases.Update(ctx, lease, metav1.UpdateOptions{})
	return err
}
