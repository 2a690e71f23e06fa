package tenant

import (
	"context"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The gate's condition follows the annotation from home. Pods without the gate are left alone.
func TestReadiness(t *testing.T) {
	gated := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop-1", UID: "1",
			Annotations: map[string]string{v1alpha1.AnnotationReadyAtHome: "false", "other": "x"}},
		Spec: corev1.PodSpec{ReadinessGates: []corev1.PodReadinessGate{{ConditionType: v1alpha1.ConditionReadyAtHome}}},
	}

	plain := gated.DeepCopy()
	plain.Name = "plain"
	plain.UID = "2"
	plain.Spec.ReadinessGates = nil
	client := informertest.NewClientset(gated, plain)
	r := newReadinessController(client)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.run(ctx)
	}()
	defer func() {
		cancel()
		<-done
	}()

	observe := func(pod *corev1.Pod) {
		pod = pod.DeepCopy()
		trimPod(pod)
		r.observe(pod)
	}

	expectStatus := func(want corev1.ConditionStatus) {
		t.Helper()
		for deadline := time.After(10 * time.Second); ; {
			pod, err := client.CoreV1().Pods("shop-1").Get(t.Context(), "web", metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if c := pod.Status.Conditions; len(c) == 1 && c[0].Type == v1alpha1.ConditionReadyAtHome && c[0].Status == want {
				gated = pod
				return
			}

			select {
			case <-time.After(5 * time.Millisecond):
			case <-deadline:
				t.Fatalf("conditions %v, want %s", pod.Status.Conditions, want)
			}
		}
	}

	observe(plain)
	observe(gated)
	expectStatus(corev1.ConditionFalse)
	gated.Annotations[v1alpha1.AnnotationReadyAtHome] = "true"
	observe(gated)
	expectStatus(corev1.ConditionTrue)
	gated.Annotations[v1alpha1.AnnotationReadyAtHome] = "true"
	observe(gated)
	if n := r.queue.Len(); n != 0 {
		t.Errorf("%d pods are written again", n)
	}

	left, err := client.CoreV1().Pods("shop-1").Get(t.Context(), "plain", metav1.GetOptions{})
	if err != nil || len(left.Status.Conditions) > 0 {
		t.Errorf("a pod without the gate: %v %v", left.Status.Conditions, err)
	}
}
