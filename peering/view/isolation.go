package view

import (
	"context"
	"crypto/sha256"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	applycoordinationv1 "k8s.io/client-go/applyconfigurations/coordination/v1"
	applymetav1 "k8s.io/client-go/applyconfigurations/meta/v1"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// IsolationGracePeriod is how long a node must reach no gateway before its agent calls ReportIsolation.
const IsolationGracePeriod = network.OutageGracePeriod

// isolationLeaseSeconds outlasts the restart of an agent, and the grace period that follows it.
const isolationLeaseSeconds = 180

// ReportIsolation renews the Lease by which this node reports that its gateways do not answer on a port. An empty port
// releases the Lease. The Node owns the Lease, because agents may not delete Leases.
func (v *View) ReportIsolation(ctx context.Context, port string) error {
	leases := v.cfg.Client.CoordinationV1().Leases(v1alpha1.SystemNamespace)
	hash := sha256.Sum256([]byte(v.cfg.Node)) // a node's name can be too long for a prefix
	name := fmt.Sprintf("%s%x", v1alpha1.IsolationLeasePrefix, hash[:8])
	if port == "" {
		_, err := leases.Patch(ctx, name, types.MergePatchType, []byte(`{"spec":{"holderIdentity":null}}`),
			metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("release Lease %s: %w", name, err)
		}
		return nil
	}

	node, err := v.cfg.Client.CoreV1().Nodes().Get(ctx, v.cfg.Node, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("get node %s: %w", v.cfg.Node, err)
	}

	lease := applycoordinationv1.Lease(name, v1alpha1.SystemNamespace).
		WithAnnotations(map[string]string{v1alpha1.AnnotationBlockedPort: port}).
		WithOwnerReferences(applymetav1.OwnerReference().WithAPIVersion("v1").WithKind("Node").WithName(node.Name).WithUID(node.UID)).
		WithSpec(applycoordinationv1.LeaseSpec().
			WithHolderIdentity(node.Name).WithRenewTime(metav1.NowMicro()).WithLeaseDurationSeconds(isolationLeaseSeconds))
	if _, err := leases.Apply(ctx, lease, metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true}); err != nil {
		return fmt.Errorf("renew Lease %s: %w", name, err)
	}
	return nil
}
