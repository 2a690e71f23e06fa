package tenant

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/pager"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxNamed is how many namespaces the message of a condition names.
const maxNamed = 10

// dropNamespaces deletes a batch of the namespaces that the tenant has given back, which it does only after its pods there have ended. A namespace
// with PVCs stays, because their data would be lost, and so does one whose PVCs cannot be listed. It returns the consumer's names of those: the tenant
// still has its role there, so terms and quotas still apply.
func (t *Tenants) dropNamespaces(ctx context.Context, want Tenant, state *State, wanted []string, now time.Time) (kept []string, err error) {
	released := activeNames(t.Caches.Namespaces.Index(indexTenant, want.consumer))
	for _, local := range wanted {
		delete(state.pvcsFound, released[local])
		delete(released, local)
	}
	var due []string
	for local, name := range released {
		if now.Sub(state.pvcsFound[name]) >= claimsEvery {
			due = append(due, local)
		}
	}
	for _, local := range state.cursors.released.next(due, namespaceBatch) {
		ns, ok := t.Caches.Namespaces.Get("", released[local])
		if !ok {
			continue
		}
		if claimed, listErr := t.claimed(ctx, ns.Name); listErr != nil {
			state.pvcsFound[ns.Name], err = time.Time{}, cmp.Or(err, listErr)
		} else if claimed {
			state.pvcsFound[ns.Name] = now
		} else {
			err = cmp.Or(err, t.deleteNamespace(ctx, ns))
			state.forget(local, ns.Name)
		}
	}
	state.Kept = nil
	for local, name := range released {
		if _, found := state.pvcsFound[name]; found {
			kept, state.Kept, state.again = append(kept, local), append(state.Kept, name), Soonest(state.again, claimsEvery)
		}
	}
	slices.Sort(state.Kept)
	return kept, err
}

// claimed reports whether a namespace has a PVC that is not being deleted.
func (t *Tenants) claimed(ctx context.Context, namespace string) (bool, error) {
	for opts := (metav1.ListOptions{Limit: pageSize}); ; {
		list, err := t.Client.CoreV1().PersistentVolumeClaims(namespace).List(ctx, opts)
		if err != nil {
			return false, fmt.Errorf("list the claims in namespace %s: %w", namespace, err)
		}
		found := slices.ContainsFunc(list.Items, func(c corev1.PersistentVolumeClaim) bool { return c.DeletionTimestamp == nil })
		if opts.Continue = list.Continue; found || opts.Continue == "" {
			return found, nil
		}
	}
}

// KeptWords say which namespaces are kept for the claims in them, and what to do about them; nothing when there are none.
func KeptWords(kept []string) string { return asSuffix(retainedMessage(kept)) }

// retainedMessage names the namespaces that are kept for their PVCs. It is empty if there are none.
func retainedMessage(kept []string) string {
	if len(kept) == 0 {
		return ""
	}
	named, others := kept[:min(len(kept), maxNamed)], ""
	if more := len(kept) - len(named); more > 0 {
		others = fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("the tenant no longer uses %s%s, kept for the volumes in it: to delete them too, kubectl delete namespace %s",
		strings.Join(named, ", "), others, strings.Join(named, " "))
}

func (t *Tenants) deleteNamespace(ctx context.Context, ns *corev1.Namespace) error {
	err := t.Client.CoreV1().Namespaces().Delete(ctx, ns.Name, metav1.DeleteOptions{
		Preconditions: metav1.NewUIDPreconditions(string(ns.UID)),
	})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("delete namespace %s: %w", ns.Name, err)
	}
	return nil
}

// Remove takes away everything that was made for a tenant. It does one round and returns whether all is gone; call it
// again until then. Idempotent. Where another Peering is with the same cluster, the namespaces with its pods stay.
func (t *Tenants) Remove(ctx context.Context, p *v1alpha1.Peering, another bool) (gone bool, err error) {
	want := Tenant{Peering: p.Name, consumer: p.Spec.ClusterID}
	delete(t.Made, p.Name)
	rbac := t.Client.RbacV1()
	for _, del := range []func() error{
		func() error {
			return rbac.ClusterRoleBindings().Delete(ctx, want.clusterObject(), metav1.DeleteOptions{})
		},
		func() error { return rbac.ClusterRoles().Delete(ctx, want.clusterObject(), metav1.DeleteOptions{}) },
		func() error {
			return rbac.RoleBindings(v1alpha1.SystemNamespace).Delete(ctx, want.clusterObject(), metav1.DeleteOptions{})
		},
	} {
		if err := del(); err != nil && !apierrors.IsNotFound(err) {
			return false, fmt.Errorf("delete the rights of tenant %s: %w", p.Name, err)
		}
	}
	list, err := t.Client.CoreV1().Namespaces().List(ctx, metav1.ListOptions{
		LabelSelector: labels.Set(want.labels()).String(),
	})
	if err != nil {
		return false, fmt.Errorf("list the namespaces of tenant %s: %w", p.Name, err)
	}
	if another {
		list.Items = slices.DeleteFunc(list.Items, func(ns corev1.Namespace) bool { return ns.Name != want.Namespace() })
	}
	if err := t.removeNamespaces(ctx, want, list.Items, longestEnd(p.Spec.Share), time.Now()); err != nil || len(list.Items) > 0 {
		return false, err
	}
	t.hurried = nil
	if t.Caches != nil && !another {
		t.Caches.forgetOffer(want.consumer)
		t.forgetGone()
	}
	return true, nil
}

// removeNamespaces deletes a batch of the namespaces of a tenant that leaves, or shortens the grace periods of their pods. The namespace of the identity
// is in the first batch, because the tenant's access ends with it.
func (t *Tenants) removeNamespaces(ctx context.Context, want Tenant, namespaces []corev1.Namespace, grace time.Duration, now time.Time) error {
	var held, batch, due []string
	byName := map[string]*corev1.Namespace{}
	for i := range namespaces {
		ns := &namespaces[i]
		byName[ns.Name] = ns
		switch {
		case ns.DeletionTimestamp == nil && ns.Name == want.Namespace():
			batch = append(batch, ns.Name)
		case ns.DeletionTimestamp == nil, now.Sub(ns.DeletionTimestamp.Time) >= claimsEvery && now.Sub(t.hurried[ns.UID]) >= claimsEvery:
			due = append(due, ns.Name)
		}
		if ns.DeletionTimestamp != nil && len(held) < maxNamed {
			if reason := heldWords(ns, now); reason != "" {
				held = append(held, reason)
			}
		}
	}
	t.Held = strings.Join(held, "")
	for _, name := range append(batch, t.removals.next(due, namespaceBatch)...) {
		var err error
		if ns := byName[name]; ns.DeletionTimestamp == nil {
			err = t.deleteNamespace(ctx, ns)
		} else {
			err = t.hurry(ctx, ns, grace, now)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// heldWords say what keeps a namespace that is being deleted, in Kubernetes' words; nothing while that takes no longer than usual.
func heldWords(ns *corev1.Namespace, now time.Time) string {
	if now.Sub(ns.DeletionTimestamp.Time) < claimsEvery {
		return ""
	}
	for _, kind := range []corev1.NamespaceConditionType{
		corev1.NamespaceFinalizersRemaining, corev1.NamespaceDeletionContentFailure, corev1.NamespaceDeletionDiscoveryFailure, corev1.NamespaceContentRemaining,
	} {
		for _, c := range ns.Status.Conditions {
			if c.Type == kind && c.Status == corev1.ConditionTrue {
				return fmt.Sprintf("; namespace %s waits: %s", ns.Name, c.Message)
			}
		}
	}
	return ""
}

// leaveWithin is how long pods of a tenant that leaves may take to end where its share says nothing: a tenant chooses how long its pods take,
// and years are possible.
const leaveWithin = time.Hour

func longestEnd(share *v1alpha1.Share) time.Duration {
	if share == nil || share.MaxGracePeriodSeconds == nil {
		return leaveWithin
	}
	return time.Duration(*share.MaxGracePeriodSeconds) * time.Second
}

// hurry sees to it that the pods of a namespace that is being deleted end in time.
func (t *Tenants) hurry(ctx context.Context, ns *corev1.Namespace, most time.Duration, now time.Time) error {
	if t.hurried == nil {
		t.hurried = map[types.UID]time.Time{}
	}
	t.hurried[ns.UID] = now
	pods := t.Client.CoreV1().Pods(ns.Name)
	seconds := int64(most / time.Second)
	list := pager.New(func(ctx context.Context, opts metav1.ListOptions) (runtime.Object, error) {
		return pods.List(ctx, opts)
	})
	list.PageSize, list.PageBufferSize = pageSize, 0
	err := list.EachListItem(ctx, metav1.ListOptions{}, func(o runtime.Object) error {
		pod := o.(*corev1.Pod)
		if pod.DeletionTimestamp == nil || !pod.DeletionTimestamp.After(now.Add(most)) {
			return nil
		}
		err := pods.Delete(ctx, pod.Name, metav1.DeleteOptions{GracePeriodSeconds: &seconds, Preconditions: metav1.NewUIDPreconditions(string(pod.UID))})
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("terminate the pods in namespace %s: %w", ns.Name, err)
	}
	return nil
}
