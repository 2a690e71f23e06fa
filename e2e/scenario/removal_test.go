//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// TestInterruptedTwinRemoval verifies that a twin disappears although its deletion was interrupted. The API server
// removes a terminal pod in two writes, and stops after the first if spillwayd is killed in between.
func TestInterruptedTwinRemoval(t *testing.T) {
	s := newScenario(t)
	local := s.createPod(s.remotePod("done", func(pod *corev1.Pod) {
		pod.Spec.RestartPolicy = corev1.RestartPolicyNever
		pod.Annotations = runFor(time.Second)
	}))
	s.eventually(shortTimeout, "the pod succeeds", func(ctx context.Context) error {
		pod, err := s.getPod(ctx, local.Name)
		if err == nil && pod.Status.Phase != corev1.PodSucceeded {
			err = fmt.Errorf("it is %s", pod.Status.Phase)
		}
		return err
	})
	twin, err := s.getTwin(s.ctx, local.UID)
	s.must(err)

	s.denySecondWrite(twin)
	s.deletePod(local.Name, metav1.DeleteOptions{})
	s.eventually(shortTimeout, "the first write is stored", func(ctx context.Context) error {
		twin, err := s.getTwin(ctx, local.UID)
		if err == nil && ptr.Deref(twin.DeletionGracePeriodSeconds, 1) != 0 {
			err = errors.New("the twin is not terminating")
		}
		return err
	})
	s.eventually(shortTimeout, "the twin is removed", s.checkEmpty)
}

// denySecondWrite makes the provider's admission, which runs before each of the two writes, deny a tenant the removal
// of a terminating twin. It also denies dry runs, to show when it takes effect.
func (s *scenario) denySecondWrite(twin *corev1.Pod) {
	s.Helper()
	match := &admissionv1.MatchResources{
		NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: twin.Namespace}},
	}
	s.validatePods("interrupt-"+twin.Namespace, admissionv1.Delete, match, admissionv1.Validation{
		Expression: "!request.dryRun && !(has(oldObject.metadata.deletionTimestamp) && " +
			"request.userInfo.username.startsWith('system:serviceaccount:spillway-tenant-'))",
	})

	s.eventually(shortTimeout, "the admission policy takes effect", func(ctx context.Context) error {
		dryRun := metav1.DeleteOptions{DryRun: []string{metav1.DryRunAll}}
		if s.provider.Kube.CoreV1().Pods(twin.Namespace).Delete(ctx, twin.Name, dryRun) == nil {
			return errors.New("a dry run is still admitted")
		}
		return nil
	})
}
