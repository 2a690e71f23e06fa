package tenant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// activeNames maps home names to the names of the tenant namespaces that are not terminating.
func activeNames(existing []*corev1.Namespace) map[string]string {
	out := make(map[string]string, len(existing))
	for _, ns := range existing {
		if homeName, hasOrigin := ns.Annotations[v1alpha1.AnnotationOriginNamespace]; hasOrigin && ns.DeletionTimestamp == nil {
			out[homeName] = ns.Name
		}
	}
	return out
}

// ensureNamespaces applies a batch of the namespaces that are missing or out of date, and returns all that have been
// applied. One that cannot be created, because its predecessor is terminating for example, does not hold up the others.
func (t *Tenants) ensureNamespaces(ctx context.Context, want Tenant, state *State, homeNames []string,
	now time.Time) (ensured []string, err error) {
	active := activeNames(t.Caches.Namespaces.Index(indexTenant, want.consumer))
	terms := want.terms()
	var missing, outdated []string
	for _, homeName := range homeNames {
		switch applied, ok := state.namespaces[homeName]; {
		case !ok && active[homeName] == "":
			missing = append(missing, homeName)
		case !ok || applied.terms != terms:
			outdated = append(outdated, homeName)
		}
	}

	var errs []error
	for homeName := range state.cursors.update.newFirst(state.cursors.create.next(missing, namespaceBatch), outdated, namespaceBatch, updateBudget) {
		err := t.chooseName(ctx, want, homeName)
		if err == nil {
			err = t.ensureNamespace(ctx, want, homeName)
		}
		if err != nil {
			errs = append(errs, err)
			if active[homeName] == "" {
				state.forget(homeName, want.namespaceName(homeName)) // the name may have been taken meanwhile
			}
			continue
		}
		state.namespaces[homeName] = appliedNamespace{terms: terms, appliedAt: now}
	}

	ensured = slices.DeleteFunc(slices.Clone(homeNames), func(homeName string) bool {
		_, ok := state.namespaces[homeName]
		return !ok
	})
	return ensured, errors.Join(errs...)
}

// chooseName records the name of a new tenant namespace in want.names. The consumer gets the name that it requests if
// the share allows that and the name is free.
func (t *Tenants) chooseName(ctx context.Context, want Tenant, homeName string) error {
	request, requested := want.requests[homeName]
	name := v1alpha1.RequestedNamespace(homeName, request)
	if want.names[homeName] != "" || !requested || !want.allowsUnsuffixed(name) {
		return nil
	}

	_, err := t.Client.CoreV1().Namespaces().Get(ctx, name, metav1.GetOptions{})
	switch {
	case err != nil && !apierrors.IsNotFound(err):
		return fmt.Errorf("get namespace %s: %w", name, err)
	case err == nil || slices.Contains(slices.Collect(maps.Values(want.names)), name):
		name = want.namespaceName(homeName)
	}

	want.names[homeName] = name
	return nil
}

func (t *Tenants) ensureNamespace(ctx context.Context, want Tenant, homeName string) error {
	objects := want.namespaceObjects(homeName)
	name := want.namespaceName(homeName)
	opts := metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true}
	core := t.Client.CoreV1()
	if err := t.applyNamespace(ctx, want, name, func() error {
		_, err := core.Namespaces().Apply(ctx, objects.namespace, opts)
		return err
	}); err != nil {
		return err
	}

	if _, err := core.LimitRanges(name).Apply(ctx, objects.limitRange, opts); err != nil {
		return fmt.Errorf("apply LimitRange %s/%s: %w", name, objectName, err)
	}

	for _, policy := range objects.policies {
		if _, err := t.Client.NetworkingV1().NetworkPolicies(name).Apply(ctx, policy, opts); err != nil {
			return fmt.Errorf("apply NetworkPolicy %s/%s: %w", name, *policy.Name, err)
		}
	}
	return nil
}

// bindNamespaces binds the tenant's role in a batch of ready namespaces. It returns the namespaces that the tenant may
// use, sorted, and whether all are ready. Namespaces in the previous status stay listed while they are wanted, so that
// a failed reconcile takes none away from running pods.
func (t *Tenants) bindNamespaces(ctx context.Context, want Tenant, state *State, wanted []string,
	previous *v1alpha1.Tenant) (usable []v1alpha1.TenantNamespace, allReady bool, err error) {
	published := sets.New[v1alpha1.TenantNamespace]()
	if previous != nil {
		published.Insert(previous.Namespaces...)
	}

	allReady = true
	var existing []v1alpha1.TenantNamespace
	var unbound, unchecked []string
	for _, homeName := range wanted {
		_, applied := state.namespaces[homeName]
		ns, seen := t.Caches.Namespaces.Get("", want.namespaceName(homeName))
		if !seen { // the status needs the namespace's UID
			allReady = allReady && !applied
			continue
		}

		entry := v1alpha1.TenantNamespace{Name: homeName, RemoteName: ns.Name, UID: ns.UID}
		if ns.DeletionTimestamp != nil && !state.bound[homeName] {
			continue
		}

		existing = append(existing, entry)
		switch {
		case !applied || state.bound[homeName]:
		case published.Has(entry):
			unchecked = append(unchecked, homeName)
		default:
			unbound = append(unbound, homeName)
		}
	}

	for _, homeName := range slices.Concat(state.cursors.bind.next(unbound, namespaceBatch),
		state.cursors.rebind.next(unchecked, namespaceBatch)) {
		bound, bindErr := t.bindNamespace(ctx, want, homeName)
		state.bound[homeName] = bound
		allReady = allReady && bound
		err = cmp.Or(err, bindErr)
	}

	usable = slices.DeleteFunc(existing, func(ns v1alpha1.TenantNamespace) bool { return !state.bound[ns.Name] && !published.Has(ns) })
	slices.SortFunc(usable, func(a, b v1alpha1.TenantNamespace) int { return strings.Compare(a.Name, b.Name) })
	return usable, allReady, err
}

// bindNamespace binds the tenant's role in a namespace if that is ready, and reports whether it did.
func (t *Tenants) bindNamespace(ctx context.Context, want Tenant, homeName string) (bool, error) {
	name := want.namespaceName(homeName)
	if ready, err := t.isNamespaceReady(ctx, name); !ready {
		return false, err
	}
	_, err := t.Client.RbacV1().RoleBindings(name).Apply(ctx, want.namespaceObjects(homeName).binding,
		metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true})
	if err != nil {
		return false, withRoleHint(fmt.Errorf("apply RoleBinding %s/%s: %w", name, objectName, err))
	}
	return true, nil
}

// isNamespaceReady reports whether pods can be created in a namespace and count against its quota. That needs the
// default ServiceAccount and the quota's status, which Kubernetes adds shortly after creation. Without the former every
// pod is rejected; without the latter none is.
func (t *Tenants) isNamespaceReady(ctx context.Context, namespace string) (bool, error) {
	core := t.Client.CoreV1()
	if _, err := core.ServiceAccounts(namespace).Get(ctx, "default", metav1.GetOptions{}); apierrors.IsNotFound(err) {
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("get ServiceAccount %s/default: %w", namespace, err)
	}

	quota, err := core.ResourceQuotas(namespace).Get(ctx, objectName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("get ResourceQuota %s/%s: %w", namespace, objectName, err)
	}
	return len(quota.Status.Hard) >= len(quota.Spec.Hard), nil
}
