package informertest

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
)

// Stale updates conflict, and updates of the status and of the object do not overwrite each other.
func TestVersioned(t *testing.T) {
	client := fake.NewSimpleClientset() //nolint:staticcheck // It stands for generated fakes that have nothing better.
	Versioned(&client.Fake, client.Tracker())
	pods := client.CoreV1().Pods("shop")
	ctx := t.Context()
	first, err := pods.Create(ctx, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web"}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	labelled := first.DeepCopy()
	labelled.Labels = map[string]string{"app": "web"}
	labelled.Status.Phase = corev1.PodFailed
	second, err := pods.Update(ctx, labelled, metav1.UpdateOptions{})
	if err != nil || second.Status.Phase != "" {
		t.Fatalf("an update of the object changed the status to %q: %v", second.Status.Phase, err)
	}
	if _, err := pods.UpdateStatus(ctx, first, metav1.UpdateOptions{}); !apierrors.IsConflict(err) {
		t.Errorf("stale status update: got %v, want a conflict", err)
	}

	running := second.DeepCopy()
	running.Labels = nil
	running.Status.Phase = corev1.PodRunning
	if _, err := pods.UpdateStatus(ctx, running, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if now, err := pods.Get(ctx, "web", metav1.GetOptions{}); err != nil || now.Status.Phase != corev1.PodRunning ||
		now.Labels["app"] != "web" {
		t.Errorf("now %v: %v", now, err)
	}
}
