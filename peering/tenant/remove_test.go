package tenant

import (
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestDeletionBlocker(t *testing.T) {
	now := time.Now()
	condition := func(kind corev1.NamespaceConditionType, message string) corev1.NamespaceCondition {
		return corev1.NamespaceCondition{Type: kind, Status: corev1.ConditionTrue, Message: message}
	}

	left := condition(corev1.NamespaceContentRemaining,
		"pods. has 1")
	finalizers := condition(corev1.NamespaceFinalizersRemaining, "example.com/hold in 1")
	for name, row := range map[string]struct {
		since time.Duration
		said  []corev1.NamespaceCondition
		want  string
	}{
		"it has just begun": {time.Second, []corev1.NamespaceCondition{left, finalizers}, ""},
		"a finalizer holds it": {time.Minute, []corev1.NamespaceCondition{left, finalizers},
			"; namespace shop-1 is still terminating: example.com/hold in 1"},
		"a pod takes long": {time.Minute, []corev1.NamespaceCondition{left}, "; namespace shop-1 is still terminating: pods. has 1"},
		"no conditions":    {time.Minute, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			at := metav1.NewTime(now.Add(-row.since))
			ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop-1", DeletionTimestamp: &at},
				Status: corev1.NamespaceStatus{Conditions: row.said}}
			if got := deletionBlocker(ns, now); got != row.want {
				t.Errorf("%s: %q, want %q", name, got, row.want)
			}
		})
	}
}

// A tenant is removed in bounded time, whatever the grace periods of its pods.
func TestRemove_CapsGracePeriods(t *testing.T) {
	start := time.Now().Add(-2 * recheckInterval)
	terminatingPod := func(name string, in time.Duration) *corev1.Pod {
		at := metav1.NewTime(start.Add(in))
		return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop-1", Name: name, UID: "1",
			DeletionTimestamp: &at, Finalizers: []string{"test"}}}
	}

	for name, row := range map[string]struct {
		share v1alpha1.Share
		want  int64
	}{
		"default limit":      {v1alpha1.Share{}, 3600},
		"limit in the share": {v1alpha1.Share{MaxGracePeriodSeconds: ptr.To[int64](600)}, 600},
	} {
		t.Run(name, func(t *testing.T) {
			since := metav1.NewTime(start)
			client := informertest.NewClientset(terminatingPod("years", 10*365*24*time.Hour),
				terminatingPod("soon", 9*time.Minute), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
					Name: "shop-1", UID: "2", DeletionTimestamp: &since, Finalizers: []string{"kubernetes"},
					Labels: map[string]string{v1alpha1.LabelTenant: "id-1"}}})

			tenants := &Tenants{Client: client, Made: map[string]*State{}}
			p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "home"},
				Spec: v1alpha1.PeeringSpec{ClusterID: "id-1", Share: &row.share}}
			for range 3 {
				if gone, err := tenants.Remove(t.Context(), p, false); err != nil || gone {
					t.Fatalf("gone %t, %v", gone, err)
				}
			}

			var capped []string
			for _, a := range client.Actions() {
				if d, ok := a.(clienttesting.DeleteActionImpl); ok && a.GetResource().Resource == "pods" {
					capped = append(capped, d.Name)
					if got := *d.DeleteOptions.GracePeriodSeconds; got != row.want {
						t.Errorf("pod %s gets %d s, want %d", d.Name, got, row.want)
					}
				}
			}

			if !slices.Equal(capped, []string{"years"}) {
				t.Errorf("deleted pods %v, want only the one with the long grace period, once", capped)
			}
		})
	}
}
