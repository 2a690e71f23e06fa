package tenant

import (
	"context"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func applyOptions() metav1.ApplyOptions {
	return metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true}
}

// ensureIdentity applies the tenant's identity, except for its credential.
func (t *Tenants) ensureIdentity(ctx context.Context, want Tenant, state *State, now time.Time) error {
	if !state.identityAppliedAt.IsZero() && state.tokenRenewal == want.tokenRenewal && state.revoked == want.share.Revoked {
		return nil
	}
	if err := t.loadAudiences(ctx); err != nil {
		return err
	}

	want.audiences = t.audiences
	if err := t.applyIdentityNamespace(ctx, want); err != nil {
		return err
	}

	id := want.identity()
	opts := applyOptions()
	ns := want.Namespace()
	core := t.Client.CoreV1()
	rbac := t.Client.RbacV1()

	for _, name := range id.accounts {
		if err := t.applyAccount(ctx, want, name); err != nil {
			return err
		}
	}

	for _, cm := range id.configMaps {
		if _, err := core.ConfigMaps(ns).Apply(ctx, cm, opts); err != nil {
			return fmt.Errorf("apply ConfigMap %s/%s: %w", ns, *cm.Name, err)
		}
	}

	for _, b := range append(id.bindings, id.usage) {
		if _, err := rbac.RoleBindings(*b.Namespace).Apply(ctx, b, opts); err != nil {
			return withRoleHint(fmt.Errorf("apply RoleBinding %s/%s: %w", *b.Namespace, *b.Name, err))
		}
	}

	if _, err := rbac.ClusterRoles().Apply(ctx, id.clusterRole, opts); err != nil {
		return fmt.Errorf("apply ClusterRole %s: %w", want.clusterObjectName(), err)
	}
	if _, err := rbac.ClusterRoleBindings().Apply(ctx, id.clusterBinding, opts); err != nil {
		return fmt.Errorf("apply ClusterRoleBinding %s: %w", want.clusterObjectName(), err)
	}

	state.identityAppliedAt = now
	state.tokenRenewal = want.tokenRenewal
	state.revoked = want.share.Revoked
	state.exchange = false // the exchange RoleBinding may have been deleted with the namespace
	return nil
}

func (t *Tenants) applyIdentityNamespace(ctx context.Context, want Tenant) error {
	return t.applyNamespace(ctx, want, want.Namespace(), func() error {
		_, err := t.Client.CoreV1().Namespaces().Apply(ctx, want.identity().namespace, applyOptions())
		return err
	})
}

func (t *Tenants) applyAccount(ctx context.Context, want Tenant, name string) error {
	if _, err := t.Client.CoreV1().ServiceAccounts(want.Namespace()).Apply(ctx, want.account(name), applyOptions()); err != nil {
		return fmt.Errorf("apply ServiceAccount %s/%s: %w", want.Namespace(), name, err)
	}
	return nil
}

func (t *Tenants) deleteAccounts(ctx context.Context, want Tenant, names ...string) error {
	for _, name := range names {
		err := t.Client.CoreV1().ServiceAccounts(want.Namespace()).Delete(ctx, name, metav1.DeleteOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete ServiceAccount %s/%s: %w", want.Namespace(), name, err)
		}
	}
	return nil
}
