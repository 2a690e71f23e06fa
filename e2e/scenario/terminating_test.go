//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// TestTenantNamespaceDeleted deletes a tenant namespace that a finalizer keeps terminating. New pods must be rejected
// with the provider's message. Once the namespace is gone, it is recreated and all pods run without intervention.
func TestTenantNamespaceDeleted(t *testing.T) {
	s := newScenario(t)
	remote := s.awaitTenantNamespace(s.ns)
	s.createPod(s.remotePod("before"))
	before, twin := s.awaitRunning("before")
	provider := s.provider.Kube.CoreV1()
	_, err := provider.ConfigMaps(remote).Create(s.ctx, &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "holds", Finalizers: []string{"example.org/holds"}}}, metav1.CreateOptions{})
	s.must(err)
	s.must(provider.Namespaces().Delete(s.ctx, remote, metav1.DeleteOptions{}))
	s.createPod(s.remotePod("meanwhile"))
	s.eventually(shortTimeout, "the rejection is reported", func(ctx context.Context) error {
		return s.checkRejectionReported(ctx, rejectionCase{name: "meanwhile", reason: "RefusedByProvider", message: "being terminated"})
	})

	_, err = provider.ConfigMaps(remote).Patch(s.ctx, "holds", types.MergePatchType,
		[]byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{})
	s.must(err)
	s.eventually(longTimeout, "both pods run in the recreated namespace", func(ctx context.Context) error {
		for _, name := range []string{"before", "meanwhile"} {
			pod, err := s.getPod(ctx, name)
			if err != nil {
				return err
			}

			current, err := s.getTwin(ctx, pod.UID)
			if err := errors.Join(checkReady(pod), err); err != nil {
				return err
			}
			if current.UID == twin.UID || (name == "before" && pod.UID != before.UID) {
				return fmt.Errorf("twin %s of %s", current.UID, name)
			}
		}

		return nil
	})
}
