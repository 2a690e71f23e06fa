package tenant

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// splitByTransferredVolumes divides a removed tenant's namespaces into those that may be deleted and those that have
// the only current copy of transferred data, and sets t.Transferred. A tenant can forge the annotation that says so.
// It therefore never protects the identity namespace, and is not read once the provider has chosen to discard the data.
// The results are valid even with an error: namespaces whose PVCs are unknown are retained.
func (t *Tenants) splitByTransferredVolumes(ctx context.Context, p *v1alpha1.Peering, want Tenant,
	namespaces []corev1.Namespace) (deletable, retained []corev1.Namespace, err error) {
	active := sets.New[string]()
	for _, ns := range namespaces {
		if ns.DeletionTimestamp == nil && ns.Name != want.Namespace() {
			active.Insert(ns.Name)
		}
	}

	if len(active) == 0 || p.Annotations[v1alpha1.AnnotationDiscardVolumes] == "true" {
		return namespaces, nil, nil
	}

	withData := sets.New[string]()
	err = informer.Each(ctx, t.Client.CoreV1().PersistentVolumeClaims(metav1.NamespaceAll).List,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin + "=" + want.consumer},
		func(pvc *corev1.PersistentVolumeClaim) bool {
			if active.Has(pvc.Namespace) && volumes.HasOnlyCopy(pvc) {
				withData.Insert(pvc.Namespace)
				t.Transferred = append(t.Transferred, pvc.Namespace+"/"+pvc.Name)
			}
			return true
		})
	if err != nil {
		withData = active
		err = fmt.Errorf("list the PVCs of tenant %s: %w", p.Name, err)
	}

	slices.Sort(t.Transferred)
	for _, ns := range namespaces {
		if withData.Has(ns.Name) {
			retained = append(retained, ns)
		} else {
			deletable = append(deletable, ns)
		}
	}
	return deletable, retained, err
}

// findRetainedDisks reports whether disks are retained for a tenant whose namespaces are gone, and adds those that are not
// being discarded to t.Transferred. The Peering must outlast them, because only its annotation frees them.
func (t *Tenants) findRetainedDisks(ctx context.Context, p *v1alpha1.Peering) (found bool, err error) {
	ofTenant := metav1.ListOptions{LabelSelector: v1alpha1.LabelRetainedFor + "=" + consumerOf(p)}
	pvs, err := t.Client.CoreV1().PersistentVolumes().List(ctx, ofTenant)
	if err != nil {
		return false, fmt.Errorf("list the retained disks of tenant %s: %w", p.Name, err)
	}

	if p.Annotations[v1alpha1.AnnotationDiscardVolumes] != "true" {
		for i := range pvs.Items {
			t.Transferred = append(t.Transferred, "PersistentVolume "+pvs.Items[i].Name)
		}
	}
	return len(pvs.Items) > 0, nil
}

// stopWorkloads deletes the pods and Ingresses in a batch of retained namespaces, so that the tenant keeps nothing but
// storage. It repeats that, because the tenant can create more until its access has ended.
func (t *Tenants) stopWorkloads(ctx context.Context, retained []corev1.Namespace, grace time.Duration, now time.Time) error {
	due := slices.DeleteFunc(retained, func(ns corev1.Namespace) bool { return now.Sub(t.graceCappedAt[ns.UID]) < recheckInterval })
	slices.SortFunc(due, func(a, b corev1.Namespace) int { return t.graceCappedAt[a.UID].Compare(t.graceCappedAt[b.UID]) })
	for i := range due[:min(len(due), namespaceBatch)] {
		if err := t.capGracePeriods(ctx, &due[i], grace, now); err != nil {
			return err
		}
		if err := t.deleteIngresses(ctx, due[i].Name); err != nil {
			return fmt.Errorf("delete the Ingresses in namespace %s: %w", due[i].Name, err)
		}
	}

	return nil
}

func (t *Tenants) deleteIngresses(ctx context.Context, namespace string) error {
	ingresses := t.Client.NetworkingV1().Ingresses(namespace)
	var found []metav1.ObjectMeta
	err := informer.Each(ctx, ingresses.List, metav1.ListOptions{}, func(ingress *networkingv1.Ingress) bool {
		if ingress.DeletionTimestamp == nil {
			found = append(found, metav1.ObjectMeta{Name: ingress.Name, UID: ingress.UID})
		}
		return true
	})
	if err != nil {
		return err
	}

	for _, ingress := range found {
		err := ingresses.Delete(ctx, ingress.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(ingress.UID))})
		if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			return err
		}
	}
	return nil
}
