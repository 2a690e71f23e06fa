package tenant

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// countBudgets is the ResourceQuota key for the number of PodDisruptionBudgets.
const countBudgets corev1.ResourceName = "count/poddisruptionbudgets.policy"

// indexUnlimited indexes by namespace the PodDisruptionBudgets that may select pods with v1alpha1.LabelHoldExpired.
const indexUnlimited = "unlimited"

// newBudgetCache returns a cache of all PodDisruptionBudgets. It cannot select by label, because a tenant controls the
// labels of its budgets. It calls changed when a budget enters the index indexUnlimited.
func newBudgetCache(client kubernetes.Interface, changed func()) *informer.Cache[*policyv1.PodDisruptionBudget] {
	return informer.New(informer.Options[*policyv1.PodDisruptionBudget]{
		Name: "budgets", PageSize: informer.UserPageSize, Trim: trimBudget,
		ListWatch: informer.IfAllowed(informer.ListWatch(client, client.PolicyV1().PodDisruptionBudgets(metav1.NamespaceAll), nil)),
		Indexers: cache.Indexers{indexUnlimited: func(obj any) ([]string, error) {
			if budget := obj.(*policyv1.PodDisruptionBudget); budget.Spec.Selector != nil {
				return []string{budget.Namespace}, nil
			}
			return nil, nil
		}},
		Changed: func(before, after *policyv1.PodDisruptionBudget) {
			if after != nil && after.Spec.Selector != nil && (before == nil || before.Spec.Selector == nil) {
				changed()
			}
		},
	})
}

// trimBudget keeps a budget's identity, and an empty selector if it may select pods with v1alpha1.LabelHoldExpired.
func trimBudget(budget *policyv1.PodDisruptionBudget) {
	selector := budget.Spec.Selector
	*budget = policyv1.PodDisruptionBudget{ObjectMeta: trimmedMeta(&budget.ObjectMeta)}
	if selector != nil && !slices.ContainsFunc(selector.MatchExpressions, func(r metav1.LabelSelectorRequirement) bool {
		return r.Key == v1alpha1.LabelHoldExpired && r.Operator == metav1.LabelSelectorOpDoesNotExist
	}) {
		budget.Spec.Selector = &metav1.LabelSelector{}
	}
}

// budgetPools returns the pools in which the tenant's PodDisruptionBudgets apply, or nil if that is all or none.
func (t Tenant) budgetPools() (names []string) {
	if t.share.HoldDrainsSeconds != nil || t.protection != v1alpha1.DisruptionProtectionGrowingPools {
		return nil
	}
	for _, p := range poolsOf(&t.share) {
		if p.Grows != nil {
			names = append(names, p.Name)
		}
	}
	return names
}

// allowsBudgets reports whether the tenant's PodDisruptionBudgets apply anywhere.
func (t Tenant) allowsBudgets() bool {
	return t.share.HoldDrainsSeconds != nil || t.protection == v1alpha1.DisruptionProtectionAll || len(t.budgetPools()) > 0
}

// forbidsBudgets reports whether a namespace of the tenant may have no PodDisruptionBudgets now.
func (s *State) forbidsBudgets(want Tenant, namespace string) bool {
	return s.overdue[namespace] || !want.allowsBudgets()
}

// usedBudgets returns the number of PodDisruptionBudgets that a quota counts.
func usedBudgets(quota *corev1.ResourceQuota) int64 {
	if quota == nil {
		return 0
	}
	used := quota.Status.Used[countBudgets]
	return used.Value()
}

// refusesBudgets reports whether the API server enforces a limit of 0 PodDisruptionBudgets for a quota.
func refusesBudgets(quota *corev1.ResourceQuota) bool {
	if quota == nil {
		return false
	}
	limit, ok := quota.Status.Hard[countBudgets]
	return ok && limit.IsZero()
}

// keepsBudgets reports whether the consumer should create PodDisruptionBudgets. When the share starts to allow them, it
// stays false until the quotas allow them too, because the consumer reports a rejection to its users and retries
// slowly.
func (t *Tenants) keepsBudgets(want Tenant, state *State, previous *v1alpha1.Tenant) bool {
	if allowed := want.allowsBudgets(); !allowed || (previous != nil && previous.Terms != nil && previous.Terms.KeepsBudgets) {
		return allowed
	}
	for _, namespace := range state.names {
		if quota, _ := t.Caches.quotas.Get(namespace, objectName); refusesBudgets(quota) && !state.overdue[namespace] {
			return false
		}
	}
	return true
}

// deleteBudgets deletes all PodDisruptionBudgets, whatever their labels, in a batch of the namespaces that may have
// none and whose quotas count some. The quota that forbids new ones takes a moment to be enforced. One that is created
// meanwhile changes the count, which causes another reconcile.
func (t *Tenants) deleteBudgets(ctx context.Context, want Tenant, state *State) (err error) {
	versions := map[string]string{}
	for namespace := range t.Caches.NamespacesOf(want.consumer) {
		quota, _ := t.Caches.quotas.Get(namespace, objectName)
		if usedBudgets(quota) == 0 || !state.forbidsBudgets(want, namespace) {
			continue
		}
		if version, deleted := state.budgetsDeleted[namespace]; !deleted || version != quota.ResourceVersion {
			versions[namespace] = quota.ResourceVersion
		}
	}

	// Background propagation removes the finalizers of the garbage collector. A budget that is only terminating still
	// blocks evictions.
	opts := metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationBackground)}
	for _, namespace := range state.cursors.budgets.next(slices.Collect(maps.Keys(versions)), namespaceBatch) {
		deleteErr := t.Client.PolicyV1().PodDisruptionBudgets(namespace).DeleteCollection(ctx, opts, metav1.ListOptions{})
		if deleteErr != nil && !apierrors.IsNotFound(deleteErr) {
			err = cmp.Or(err, fmt.Errorf("delete the PodDisruptionBudgets of tenant %s in %s: %w", want.Peering, namespace, deleteErr))
			continue
		}
		state.budgetsDeleted[namespace] = versions[namespace]
	}

	return err
}
