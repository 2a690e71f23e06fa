package reflector

import (
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// An annotation that an earlier version copied is removed with one write. The provider's own is kept.
func TestPair_ExistingCopiesLoseToolAnnotations(t *testing.T) {
	const key = "external-dns.kubernetes.io/hostname"
	for manager, wantWrites := range map[string][]string{
		fieldManager:       {"patch pods shop-1f2e/web", "update services shop-1f2e/web"},
		"kubectl-annotate": nil,
	} {
		t.Run(manager, func(t *testing.T) {
			pod, twin := localPod(running), twinOf(localPod(), running)
			service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: "service-1"}}
			copied := translate.Service(service, translate.Env{Origin: "consumer-1", RemoteNamespace: "shop-1f2e"})
			for _, meta := range []*metav1.ObjectMeta{&pod.ObjectMeta, &twin.ObjectMeta, &service.ObjectMeta, &copied.ObjectMeta} {
				metav1.SetMetaDataAnnotation(meta, key, "web.example.org")
				meta.ManagedFields = []metav1.ManagedFieldsEntry{{
					Manager: manager, Operation: metav1.ManagedFieldsOperationUpdate, APIVersion: "v1", FieldsType: "FieldsV1",
					FieldsV1: metav1.NewFieldsV1(`{"f:metadata":{"f:annotations":{"f:` + key + `":{},"f:argocd.argoproj.io/sync-options":{}}}}`),
				}}
			}
			runPair(t, objs(pod, service), objs(twin, copied), nil, func(l *testEnv) {
				l.advance(time.Hour)
				if got := slices.Sorted(slices.Values(l.writes(l.peer))); !slices.Equal(got, wantWrites) {
					l.Errorf("writes: got %q, want %q", got, wantWrites)
				}
				stored, err := l.peer.CoreV1().Services("shop-1f2e").Get(l.Context(), "web", metav1.GetOptions{})
				if err != nil {
					l.Fatal(err)
				}
				for kind, got := range map[string]map[string]string{"Pod": l.twin().Annotations, "Service": stored.Annotations} {
					if (got[key] == "") != (manager == fieldManager) || got["argocd.argoproj.io/sync-options"] == "" {
						l.Errorf("annotations of the %s: %v", kind, got)
					}
				}
			})
		})
	}
}
