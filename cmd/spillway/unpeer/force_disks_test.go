package unpeer

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestForceDeleteTenant_RemovesTheFinalizersOfTwins(t *testing.T) {
	const protection = "kubernetes.io/pvc-protection"
	client := fake.NewClientset(
		&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop-1", Labels: map[string]string{v1alpha1.LabelTenant: "home"}}},
		&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{
			Namespace: "shop-1", Name: "data", Finalizers: []string{protection, v1alpha1.FinalizerRetainDisk},
			Annotations: map[string]string{v1alpha1.AnnotationRetainDisk: "true"},
		}},
	)
	if err := ForceDeleteTenant(t.Context(), &cluster.Cluster{Kube: client}, "home"); err != nil {
		t.Fatal(err)
	}

	twin, err := client.CoreV1().PersistentVolumeClaims("shop-1").Get(t.Context(), "data", metav1.GetOptions{})
	if err != nil || len(twin.Annotations) > 0 || !slices.Equal(twin.Finalizers, []string{protection}) {
		t.Errorf("the twin is %+v, %v", twin, err)
	}
}
