package tenant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/pager"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxNamesInMessage limits the namespaces that a condition message lists.
const maxNamesInMessage = 10

// deleteReleasedNamespaces deletes a batch of the namespaces that the tenant has released, which it does only after its
// pods there have terminated. A namespace is retained if it has PVCs, whose data would be lost, or if its PVCs cannot
// be listed. It returns the home names of the retained ones: the tenant keeps its role there, so terms and quotas still
// apply.
func (t *Tenants) deleteReleasedNamespaces(ctx context.Context, want Tenant, state *State, wanted []string,
	now time.Time) (kept []string, err error) {
	released := activeNames(t.Caches.Namespaces.Index(indexTenant, want.consumer))
	for _, homeName := range wanted {
		delete(state.pvcsFound, released[homeName])
		delete(released, homeName)
	}

	var due []string
	for homeName, name := range released {
		if now.Sub(state.pvcsFound[name]) >= recheckInterval {
			due = append(due, homeName)
		}
	}

	for _, homeName := range state.cursors.released.next(due, namespaceBatch) {
		ns, ok := t.Caches.Namespaces.Get("", released[homeName])
		if !ok {
			continue
		}

		if hasPVCs, listErr := t.hasPVCs(ctx, ns.Name); listErr != nil {
			state.pvcsFound[ns.Name] = time.Time{}
			err = cmp.Or(err, listErr)
		} else if hasPVCs {
			state.pvcsFound[ns.Name] = now
		} else {
			err = cmp.Or(err, t.deleteNamespace(ctx, ns))
			state.forget(homeName, ns.Name)
		}
	}

	state.Kept = nil
	for homeName, name := range released {
		if _, found := state.pvcsFound[name]; found {
			kept = append(kept, homeName)
			state.Kept = append(state.Kept,
				name)
			state.requeueAfter = Soonest(state.requeueAfter, recheckInterval)
		}
	}

	slices.Sort(state.Kept)
	return kept, err
}

// hasPVCs reports whether a namespace has a PVC whose disk is to stay.
func (t *Tenants) hasPVCs(ctx context.Context, namespace string) (bool, error) {
	for opts := (metav1.ListOptions{Limit: pageSize}); ; {
		list, err := t.Client.CoreV1().PersistentVolumeClaims(namespace).List(ctx, opts)
		if err != nil {
			return false, fmt.Errorf("list PVCs in namespace %s: %w", namespace, err)
		}
		found := slices.ContainsFunc(list.Items, func(c corev1.PersistentVolumeClaim) bool { return volumes.KeepsDisk(&c) })
		opts.Continue = list.Continue
		if found || opts.Continue == "" {
			return found, nil
		}
	}
}

// RetainedSuffix returns a suffix for a condition message that names the namespaces retained for their PVCs, or "" if
// there are none.
func RetainedSuffix(kept []string) string { return asSuffix(retainedMessage(kept)) }

// retainedMessage names the namespaces that are kept for their PVCs. It is empty if there are none.
func retainedMessage(kept []string) string {
	if len(kept) == 0 {
		return ""
	}

	named := kept[:min(len(kept), maxNamesInMessage)]
	others := ""
	if more := len(kept) - len(named); more > 0 {
		others = fmt.Sprintf(" and %d more", more)
	}

	return fmt.Sprintf("the tenant no longer uses %s%s, kept for the volumes in it: "+
		"to delete them too (transferred ones remain as Released PersistentVolumes), kubectl delete namespace %s",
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

// Remove deletes everything that was created for a tenant. It is idempotent and handles one batch; call it until gone
// is true. If hasOtherPeering is set, another Peering has the same consumer, and only the identity is deleted.
// Namespaces with transferred volumes are retained until the Peering has v1alpha1.AnnotationDiscardVolumes.
func (t *Tenants) Remove(ctx context.Context, p *v1alpha1.Peering, hasOtherPeering bool) (gone bool, err error) {
	want := Tenant{Peering: p.Name, consumer: consumerOf(p)}
	delete(t.Made, p.Name)
	t.Transferred = nil
	rbac := t.Client.RbacV1()
	for _, del := range []func() error{
		func() error {
			return rbac.ClusterRoleBindings().Delete(ctx, want.clusterObjectName(), metav1.DeleteOptions{})
		},
		func() error { return rbac.ClusterRoles().Delete(ctx, want.clusterObjectName(), metav1.DeleteOptions{}) },
		func() error {
			return rbac.RoleBindings(v1alpha1.SystemNamespace).Delete(ctx, want.clusterObjectName(), metav1.DeleteOptions{})
		},
	} {
		if err := del(); err != nil && !apierrors.IsNotFound(err) {
			return false, fmt.Errorf("delete the RBAC objects of tenant %s: %w", p.Name, err)
		}
	}
	list, err := t.Client.CoreV1().Namespaces().List(ctx, metav1.ListOptions{
		LabelSelector: fmt.Sprintf("%s in (%s,%s)", v1alpha1.LabelTenant, want.consumer, unboundPrefix+p.Name),
	})
	if err != nil {
		return false, fmt.Errorf("list the namespaces of tenant %s: %w", p.Name, err)
	}
	if hasOtherPeering {
		list.Items = slices.DeleteFunc(list.Items, func(ns corev1.Namespace) bool { return ns.Name != want.Namespace() })
	}
	grace := maxGracePeriod(p.Spec.Share)
	now := time.Now()
	deletable, retained, listErr := t.splitByTransferredVolumes(ctx, p, want, list.Items)
	err = errors.Join(listErr, t.removeNamespaces(ctx, want, deletable, grace, now), t.stopWorkloads(ctx, retained, grace, now))
	if err != nil || len(list.Items) > 0 {
		return false, err
	}
	if !hasOtherPeering {
		found, err := t.findRetainedDisks(ctx, p)
		if err != nil || found {
			return false, err
		}
	}

	t.graceCappedAt = nil
	if t.Caches != nil && !hasOtherPeering {
		t.Caches.forgetOffer(want.consumer)
		t.forgetDeletedNamespaces()
	}
	return true, nil
}

// removeNamespaces deletes a batch of a removed tenant's namespaces, or caps the grace periods of their pods. The
// identity namespace is in the first batch, because deleting it revokes the tenant's access.
func (t *Tenants) removeNamespaces(ctx context.Context, want Tenant, namespaces []corev1.Namespace, grace time.Duration,
	now time.Time) error {
	var blockers, batch, due []string
	byName := map[string]*corev1.Namespace{}
	for i := range namespaces {
		ns := &namespaces[i]
		byName[ns.Name] = ns
		switch {
		case ns.DeletionTimestamp == nil && ns.Name == want.Namespace():
			batch = append(batch, ns.Name)
		case ns.DeletionTimestamp == nil,
			now.Sub(ns.DeletionTimestamp.Time) >= recheckInterval && now.Sub(t.graceCappedAt[ns.UID]) >= recheckInterval:
			due = append(due, ns.Name)
		}

		if ns.DeletionTimestamp != nil && len(blockers) < maxNamesInMessage {
			if reason := deletionBlocker(ns, now); reason != "" {
				blockers = append(blockers, reason)
			}
		}
	}

	t.Held = strings.Join(blockers, "")
	for _, name := range append(batch, t.removals.next(due, namespaceBatch)...) {
		var err error
		if ns := byName[name]; ns.DeletionTimestamp == nil {
			err = t.deleteNamespace(ctx, ns)
		} else {
			err = t.capGracePeriods(ctx, ns, grace, now)
		}
		if err != nil {
			return err
		}
	}

	return nil
}

// deletionBlocker returns a message suffix with the namespace condition that blocks a deletion, or "" while the
// deletion is recent.
func deletionBlocker(ns *corev1.Namespace, now time.Time) string {
	if now.Sub(ns.DeletionTimestamp.Time) < recheckInterval {
		return ""
	}

	for _, kind := range []corev1.NamespaceConditionType{
		corev1.NamespaceFinalizersRemaining, corev1.NamespaceDeletionContentFailure,
		corev1.NamespaceDeletionDiscoveryFailure, corev1.NamespaceContentRemaining,
	} {
		for _, c := range ns.Status.Conditions {
			if c.Type == kind && c.Status == corev1.ConditionTrue {
				return fmt.Sprintf("; namespace %s is still terminating: %s", ns.Name, c.Message)
			}
		}
	}

	return ""
}

// defaultMaxGracePeriod caps the grace period of a removed tenant's pods if the share sets no limit. The tenant chooses
// the grace period, which could otherwise be years.
const defaultMaxGracePeriod = time.Hour

func maxGracePeriod(share *v1alpha1.Share) time.Duration {
	if share == nil || share.MaxGracePeriodSeconds == nil {
		return defaultMaxGracePeriod
	}
	return time.Duration(*share.MaxGracePeriodSeconds) * time.Second
}

// capGracePeriods terminates the pods of a namespace within limit. In a terminating namespace it leaves their deletion
// to the namespace controller, and only shortens grace periods.
func (t *Tenants) capGracePeriods(ctx context.Context, ns *corev1.Namespace, limit time.Duration, now time.Time) error {
	if t.graceCappedAt == nil {
		t.graceCappedAt = map[types.UID]time.Time{}
	}

	t.graceCappedAt[ns.UID] = now
	pods := t.Client.CoreV1().Pods(ns.Name)
	list := pager.New(func(ctx context.Context, opts metav1.ListOptions) (runtime.Object, error) {
		return pods.List(ctx, opts)
	})
	list.PageSize = pageSize
	list.PageBufferSize = 0

	err := list.EachListItem(ctx, metav1.ListOptions{}, func(o runtime.Object) error {
		pod := o.(*corev1.Pod)
		seconds := int64(limit / time.Second)
		if pod.DeletionTimestamp == nil && ns.DeletionTimestamp == nil {
			seconds = min(seconds, ptr.Deref(pod.Spec.TerminationGracePeriodSeconds, corev1.DefaultTerminationGracePeriodSeconds))
		} else if pod.DeletionTimestamp == nil || !pod.DeletionTimestamp.After(now.Add(limit)) {
			return nil
		}

		err := pods.Delete(ctx, pod.Name,
			metav1.DeleteOptions{GracePeriodSeconds: &seconds, Preconditions: metav1.NewUIDPreconditions(string(pod.UID))})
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
