package tenant

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The cached copy of a large object that a tenant writes is small.
func TestCaches_KeepNothingLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		large := strings.Repeat("x", 100_000)
		meta := func(namespace, name string) metav1.ObjectMeta {
			m := metav1.ObjectMeta{Namespace: namespace, Name: name,
				Annotations: map[string]string{"a": large, v1alpha1.AnnotationReadyAtHome: large},
				Labels:      map[string]string{v1alpha1.LabelTenant: "id-1", discoveryv1.LabelManagedBy: v1alpha1.ManagedBySpillway}}
			for i := range 1000 {
				m.Labels[fmt.Sprint("l", i)] = ""
			}
			return m
		}

		pod := &corev1.Pod{ObjectMeta: meta("shop", "web"),
			Spec: corev1.PodSpec{ReadinessGates: []corev1.PodReadinessGate{{ConditionType: v1alpha1.ConditionReadyAtHome}}}}
		for i := range 1000 {
			requests := corev1.ResourceList{corev1.ResourceName(fmt.Sprint("example.com/r", i)): resource.MustParse("1")}
			pod.Spec.Containers = append(pod.Spec.Containers, corev1.Container{Resources: corev1.ResourceRequirements{Requests: requests}})
		}

		client := informertest.NewClientset(pod,
			&corev1.ConfigMap{ObjectMeta: meta("shop", v1alpha1.RequestsConfigMap), Data: map[string]string{"a": large}},
			&corev1.ConfigMap{ObjectMeta: meta("spillway-tenant-home", v1alpha1.RequestsConfigMap), Data: map[string]string{"a": large}},
			&corev1.ConfigMap{ObjectMeta: meta("spillway-tenant-home", v1alpha1.NetworkConfigMap), Data: map[string]string{"a": large}},
			&corev1.Secret{ObjectMeta: meta("shop", "token"), Type: corev1.SecretTypeServiceAccountToken},
			&corev1.Service{ObjectMeta: meta("shop", "db"), Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName}},
			&corev1.ResourceQuota{ObjectMeta: meta("shop", "other")},
			&discoveryv1.EndpointSlice{ObjectMeta: meta("shop", "web-1"), Endpoints: make([]discoveryv1.Endpoint, 1000)},
		)

		c := runningCaches(t, client, func() {})
		endpoints := NewHomeEndpoints(client, zap.NewNop())
		go endpoints.Run(t.Context())
		synctest.Wait()

		for kind, cached := range map[string]any{
			"pods": c.Pods.List(), "ConfigMaps": c.Requests.List(), "Secrets": c.credentials.List(),
			"Services": c.externalNames.services.List(),
			"quotas":   c.quotas.List(), "EndpointSlices": endpoints.slices.List(),
		} {
			if text, err := json.Marshal(cached); err != nil || len(text) > 1000 || !strings.Contains(string(text), "shop") {
				t.Errorf("%s: %d bytes are cached (%v)", kind, len(text), err)
			}
		}
	})
}

// A trimmed pod has the same requests, and trimming is idempotent.
func TestTrimPod(t *testing.T) {
	whole := pod("a", "shop", "n1", "1", "1Gi")
	whole.Spec.InitContainers = pod("b", "shop", "n1", "4", "1Mi").Spec.Containers
	whole.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: v1alpha1.ConditionReadyAtHome}}
	once := whole.DeepCopy()
	trimPod(once)
	twice := once.DeepCopy()
	trimPod(twice)
	if diff := cmp.Diff(podRequests(whole), podRequests(once)) + cmp.Diff(once, twice); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
