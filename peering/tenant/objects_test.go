package tenant

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The quota limits each kind that a tenant can create, and allows each pod a Secret for its tokens.
func TestQuota_Objects(t *testing.T) {
	hard := *(Tenant{}).quota("shop", amounts{corev1.ResourcePods: 3000, countBudgets: 0}).Spec.Hard
	for _, name := range []corev1.ResourceName{
		"pods", "secrets", "configmaps", "services", "persistentvolumeclaims", "endpointslices.discovery.k8s.io",
		"ingresses.networking.k8s.io", "networkpolicies.networking.k8s.io",
	} {
		if limit, bounded := hard["count/"+name]; !bounded || limit.Value() < 5_000 {
			t.Errorf("%s: %s (%t)", name, limit.String(), bounded)
		}
	}

	pods := hard["count/pods"]
	secrets := hard["count/secrets"]
	if secrets.Value() < pods.Value()+5_000 {
		t.Errorf("%s Secrets for %s pods", secrets.String(), pods.String())
	}
	if budgets := hard[countBudgets]; !budgets.IsZero() {
		t.Errorf("%s budgets are allowed while a drain waits, want none", budgets.String())
	}
}

// The PVCs of each namespace may request what the other namespaces leave.
func TestStorageLeft(t *testing.T) {
	var objects []runtime.Object
	for _, row := range []struct{ namespace, consumer, used string }{{"shop", "id-1", "3Gi"}, {"blog", "id-1", "4Gi"},
		{"bank", "id-2", "9Gi"}} {
		labels := map[string]string{v1alpha1.LabelTenant: row.consumer}
		objects = append(objects, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: row.namespace, Labels: labels}},
			&corev1.ResourceQuota{
				ObjectMeta: metav1.ObjectMeta{Namespace: row.namespace, Name: objectName, Labels: labels},
				Status:     corev1.ResourceQuotaStatus{Used: corev1.ResourceList{requestsStorage: resource.MustParse(row.used)}},
			})
	}

	caches := runningCaches(t, informertest.NewClientset(objects...), func() {})
	<-caches.quotas.Synced()
	for share, want := range map[string]map[string]string{
		"10Gi": {"shop": "6Gi", "blog": "7Gi", "new": "3Gi"},
		"5Gi":  {"shop": "1Gi", "blog": "2Gi", "new": "0"},
		"":     {},
	} {
		t.Run(fmt.Sprintf("share of %q", share), func(t *testing.T) {
			tenant := Tenant{consumer: "id-1"}
			if share != "" {
				tenant.share.Resources = corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(share)}
			}

			got := map[string]string{}
			left := caches.storageLeft(tenant)
			for _, namespace := range []string{"shop", "blog", "new"} {
				if n, bounded := left(namespace); bounded {
					q := (*tenant.quota(namespace, amounts{corev1.ResourceStorage: n}).Spec.Hard)[requestsStorage]
					got[namespace] = q.String()
				}
			}

			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("storage (-want +got):\n%s", diff)
			}
		})
	}
}
