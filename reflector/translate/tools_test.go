package translate_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// TestTwin_DropsToolAnnotations checks that tool annotations are not reflected, and that every twin tells Argo CD to
// ignore it.
func TestTwin_DropsToolAnnotations(t *testing.T) {
	meta := metav1.ObjectMeta{
		Name: "web", Namespace: "shop", UID: "1", Labels: map[string]string{"app.kubernetes.io/instance": "shop"},
		Annotations: map[string]string{
			"argocd.argoproj.io/tracking-id": "shop:/Service:shop/web", "external-dns.alpha.kubernetes.io/hostname": "web.example.org",
			"external-dns.kubernetes.io/hostname": "web.example.org", "service.beta.openshift.io/inject-cabundle": "true",
			"reflector.v1.k8s.emberstack.com/reflection-allowed": "true", "prometheus.io/scrape": "true",
		},
	}

	want := map[string]string{
		"prometheus.io/scrape": "true", "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
		"argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
		v1alpha1.AnnotationOriginUID:      "1", v1alpha1.AnnotationOriginNamespace: "shop",
	}

	pod := &corev1.Pod{ObjectMeta: meta}
	twin := translate.Twin(pod, serviceEnv)
	if patch, _, err := translate.Drift(pod, twin, serviceEnv); patch != nil || err != nil {
		t.Errorf("a new twin drifts: %s, %v", patch, err)
	}

	delete(twin.Annotations, v1alpha1.AnnotationImages)
	delete(twin.Annotations, "linkerd.io/inject")
	delete(twin.Annotations, "consul.hashicorp.com/connect-inject")
	delete(twin.Annotations, "cluster-autoscaler.kubernetes.io/safe-to-evict")

	for kind, got := range map[string]metav1.ObjectMeta{
		"Pod": twin.ObjectMeta, "ConfigMap": translate.ConfigMap(&corev1.ConfigMap{ObjectMeta: meta}, serviceEnv).ObjectMeta,
		"Service": translate.Service(&corev1.Service{ObjectMeta: meta}, serviceEnv).ObjectMeta,
	} {
		t.Run(kind, func(t *testing.T) {
			if diff := cmp.Diff(want, got.Annotations); diff != "" {
				t.Errorf("%s (-want +got):\n%s", kind, diff)
			}
			if got.Labels["app.kubernetes.io/instance"] != "shop" {
				t.Errorf("%s lost a label that Services select on: %v", kind, got.Labels)
			}
		})
	}
}

func TestExistingTwins_GetTheOptionAgainstDeletion(t *testing.T) {
	const key = "argocd.argoproj.io/sync-options"
	meta := metav1.ObjectMeta{Name: "db", Namespace: "shop", UID: "1"}

	pod := &corev1.Pod{ObjectMeta: meta}
	twin := translate.Twin(pod, serviceEnv)
	twin.Annotations[key] = "Prune=false"
	patch, _, err := translate.Drift(pod, twin, serviceEnv)
	if err != nil || string(patch) != `{"metadata":{"annotations":{"`+key+`":"Prune=false,Delete=false"}}}` {
		t.Errorf("the patch of a pod is %s, %v", patch, err)
	}

	want := translate.PersistentVolumeClaim(&corev1.PersistentVolumeClaim{ObjectMeta: meta}, "", serviceEnv)
	have := want.DeepCopy()
	have.Annotations[key] = "Prune=false"
	if translate.PersistentVolumeClaimEqual(want, have) {
		t.Error("a PVC is not updated")
	}
	if diff := cmp.Diff(want, translate.RefreshPersistentVolumeClaim(have)); diff != "" {
		t.Errorf("the refreshed PVC (-want +got):\n%s", diff)
	}
}
