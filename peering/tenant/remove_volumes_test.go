package tenant

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// tenantWithTransferredVolume returns the objects of tenant home. Only namespace db-1 has transferred data.
func tenantWithTransferredVolume() []runtime.Object {
	objects := []runtime.Object{
		&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "db-1", Name: "db-0"}},
		&networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Namespace: "db-1", Name: "admin"}},
	}
	for namespace, transfer := range map[string]string{"spillway-tenant-home": "t", "db-1": "t", "shop-1": ""} {
		objects = append(objects,
			&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace, UID: types.UID(namespace),
				Labels: map[string]string{v1alpha1.LabelTenant: "id-1"}}},
			&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "data",
				Labels:      map[string]string{v1alpha1.LabelOrigin: "id-1"},
				Annotations: map[string]string{v1alpha1.AnnotationTransferredBy: transfer}}})
	}

	return objects
}

func TestRemove_TransferredVolumes(t *testing.T) {
	all := []string{"namespaces/spillway-tenant-home", "namespaces/db-1", "namespaces/shop-1"}
	for name, row := range map[string]struct {
		discard              string
		unlistable, fails    bool
		deleted, transferred []string
	}{
		"access and workloads end, and the data stays": {transferred: []string{"db-1/data"},
			deleted: []string{"namespaces/spillway-tenant-home", "namespaces/shop-1", "pods/db-0", "ingresses/admin"}},
		"access ends although PVCs cannot be listed": {unlistable: true, fails: true,
			deleted: []string{"namespaces/spillway-tenant-home", "pods/db-0", "ingresses/admin"}},
		"the provider discards the data":         {discard: "true", deleted: all},
		"discarding does not depend on the PVCs": {discard: "true", unlistable: true, deleted: all},
	} {
		t.Run(name, func(t *testing.T) {
			client := informertest.NewClientset(tenantWithTransferredVolume()...)
			client.PrependReactor("list", "persistentvolumeclaims", func(clienttesting.Action) (bool, runtime.Object, error) {
				return row.unlistable, &corev1.PersistentVolumeClaimList{}, errors.New("unavailable")
			})

			tenants := &Tenants{Client: client}
			p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{ClusterID: "id-1"}, ObjectMeta: metav1.ObjectMeta{Name: "home",
				Annotations: map[string]string{v1alpha1.AnnotationDiscardVolumes: row.discard}}}
			if gone, err := tenants.Remove(t.Context(), p, false); gone || (err != nil) != row.fails {
				t.Fatalf("gone %t, %v", gone, err)
			}

			var deleted []string
			for _, a := range client.Actions() {
				if d, ok := a.(clienttesting.DeleteActionImpl); ok && d.Resource.Group != "rbac.authorization.k8s.io" {
					deleted = append(deleted, d.Resource.Resource+"/"+d.Name)
				}
			}

			if diff := cmp.Diff(row.deleted, deleted) + cmp.Diff(row.transferred, tenants.Transferred); diff != "" {
				t.Errorf("deleted objects and transferred PVCs (-want +got):\n%s", diff)
			}
		})
	}
}

func TestRemove_WaitsForTheDiskOfADeletedTwin(t *testing.T) {
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "db-1", Labels: map[string]string{v1alpha1.LabelTenant: "id-1"}}}
	twin := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{
		Namespace: "db-1", Name: "data", DeletionTimestamp: new(metav1.Now()), Labels: map[string]string{v1alpha1.LabelOrigin: "id-1"},
		Annotations: map[string]string{v1alpha1.AnnotationTransferredBy: "t", v1alpha1.AnnotationRetainDisk: "true"},
	}}
	disk := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "disk", Labels: map[string]string{v1alpha1.LabelRetainedFor: "id-1"}}}

	for name, row := range map[string]struct {
		objects []runtime.Object
		discard string
		want    []string
	}{
		"the twin is terminating":     {[]runtime.Object{namespace, twin}, "", []string{"db-1/data"}},
		"only the disk is left":       {[]runtime.Object{disk}, "", []string{"PersistentVolume disk"}},
		"the disk is being discarded": {[]runtime.Object{disk}, "true", nil},
	} {
		t.Run(name, func(t *testing.T) {
			tenants := &Tenants{Client: informertest.NewClientset(row.objects...)}
			p := &v1alpha1.Peering{
				ObjectMeta: metav1.ObjectMeta{Name: "home", Annotations: map[string]string{v1alpha1.AnnotationDiscardVolumes: row.discard}},
				Spec:       v1alpha1.PeeringSpec{ClusterID: "id-1"},
			}

			if gone, err := tenants.Remove(t.Context(), p, false); gone || err != nil {
				t.Fatalf("gone %t, %v", gone, err)
			}
			if diff := cmp.Diff(row.want, tenants.Transferred); diff != "" {
				t.Errorf("transferred volumes (-want +got):\n%s", diff)
			}
		})
	}
}
