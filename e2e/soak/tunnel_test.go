//go:build linux

package soak

import (
	"context"
	"errors"
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// peerWithTunnel runs `spillway peer` in a lab without agents, and writes what the gateways would report. No packet
// passes, but the controllers exchange CIDRs and aliases, so offloaded pods have IPs.
func (f *fixture) peerWithTunnel(ctx context.Context, peer string, args []string) error {
	consumer := f.clusters[home]
	provider := f.clusters[peer]
	if err := errors.Join(consumer.simulateGateway(ctx), provider.simulateGateway(ctx)); err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	tasks := []func() error{
		func() error {
			defer cancel()
			return framework.PollUntil(ctx, timeout, func(ctx context.Context) error { return f.spillway(ctx, args...) })
		},
		func() error {
			for ctx.Err() == nil {
				// The Peerings may not exist yet. The command reports it if the tunnel never comes up.
				_ = consumer.reportPath(ctx, peer)
				_ = provider.reportPath(ctx, home)
				pause(ctx, 500*time.Millisecond)
			}
			return nil
		},
	}
	return inParallel(tasks, func(task func() error) error { return task() })
}

// simulateGateway labels the first node, and reports a route to the pod CIDRs of all clusters, so that they get aliases.
func (c *cluster) simulateGateway(ctx context.Context) error {
	label := fmt.Appendf(nil, `{"metadata": {"labels": {%q: ""}}}`, v1alpha1.LabelGateway)
	if _, err := c.Kube.CoreV1().Nodes().Patch(ctx, c.Nodes[0], types.MergePatchType, label, metav1.PatchOptions{}); err != nil {
		return err
	}

	routes := fmt.Sprintf(`{"10.96.0.0/12": {"node": %q, "seen": %q}}`, c.Nodes[0], time.Now().Format(time.RFC3339))
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{
		Name: v1alpha1.RoutesLease, Annotations: map[string]string{v1alpha1.AnnotationRoutes: routes},
	}}

	_, err := c.Kube.CoordinationV1().Leases(v1alpha1.SystemNamespace).Create(ctx, lease, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		return nil
	}
	return err
}

func (c *cluster) reportPath(ctx context.Context, peering string) error {
	p, err := c.Peerings.Get(ctx, peering, metav1.GetOptions{})
	if err != nil || p.Status.Tunnel == nil || len(p.Status.Tunnel.Paths) > 0 {
		return err
	}

	patch := fmt.Appendf(nil, `{"status": {"tunnel": {"paths": [{"slot": 0, "node": %q, "up": true}]}}}`, c.Nodes[0])
	_, err = c.Peerings.Patch(ctx, peering, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	return err
}
