package tenant

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreac "k8s.io/client-go/applyconfigurations/core/v1"
	rbacac "k8s.io/client-go/applyconfigurations/rbac/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// roleExchange lets a tenant publish its cluster's exported Services in its identity namespace.
	roleExchange = "spillway-tenant-exchange"
	exchangeName = "spillway-exchange" // of the RoleBinding and the ResourceQuota in that namespace
)

// ensureExchange grants or revokes a tenant's permission to exchange Services. previous is the state in the Peering's
// status. It returns whether the tenant has the permission now.
func (t *Tenants) ensureExchange(ctx context.Context, want Tenant, state *State, wanted, previous bool) (bool, error) {
	if wanted == state.exchange && (wanted || !previous) {
		return wanted, nil
	}

	namespace := want.Namespace()
	opts := metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true}
	if wanted {
		quota := coreac.ResourceQuota(exchangeName, namespace).WithSpec(coreac.ResourceQuotaSpec().
			WithHard(corev1.ResourceList{"count/configmaps": objectCountLimits()["count/configmaps"]}))
		if _, err := t.Client.CoreV1().ResourceQuotas(namespace).Apply(ctx, quota, opts); err != nil {
			return previous, fmt.Errorf("apply ResourceQuota %s/%s: %w", namespace, exchangeName, err)
		}
	}

	if _, err := t.Client.RbacV1().RoleBindings(namespace).Apply(ctx, want.exchangeBinding(wanted), opts); err != nil {
		return previous, fmt.Errorf("apply RoleBinding %s/%s: %w (the role %s comes with the chart's services.enabled)",
			namespace, exchangeName, err, roleExchange)
	}

	state.exchange = wanted
	return wanted, nil
}

// exchangeBinding lets the tenant and this controller write the export ConfigMaps. To revoke that, the binding loses
// its subjects, because spillwayd may not delete RoleBindings in the namespace.
func (t Tenant) exchangeBinding(wanted bool) *rbacac.RoleBindingApplyConfiguration {
	out := rbacac.RoleBinding(exchangeName, t.Namespace()).WithLabels(t.labels()).WithRoleRef(clusterRoleRef(roleExchange))
	if wanted {
		out.WithSubjects(serviceAccountSubject(t.Namespace(), v1alpha1.TenantAccount),
			serviceAccountSubject(v1alpha1.SystemNamespace, accountSpillwayd))
	}
	return out
}
