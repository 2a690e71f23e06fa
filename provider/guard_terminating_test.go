package provider

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
)

func TestGuard_LeftTerminating(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := namespaceGuard([]*corev1.Namespace{{ObjectMeta: metav1.ObjectMeta{Name: "opened-earlier"}}})
		old.Name = "guard-cloud-old"
		old.DeletionTimestamp = new(metav1.Now())
		old.DeletionGracePeriodSeconds = new(int64)
		old.Finalizers = []string{"example.com/keep"}
		client := informertest.NewClientset(old)
		update := func(guard *corev1.Pod) {
			if _, err := client.CoreV1().Pods(guard.Namespace).Update(t.Context(), guard, metav1.UpdateOptions{}); err != nil {
				t.Fatal(err)
			}
			guardedDomains(t, client)
		}

		n := runWithGuards(t, client)
		guardedDomains(t, client)
		state, _ := n.State("cloud")
		if got := fmt.Sprint(state.GuardErr); !strings.Contains(got, old.Name) || !strings.Contains(got, "example.com/keep") {
			t.Errorf("the error does not name the guard and its finalizer: %s", got)
		}

		old.Finalizers = nil // the fake keeps the pod, as an interrupted deletion does
		update(old)
		current := onlyGuard(t, client)
		if state, _ := n.State("cloud"); current.Name == old.Name || state.GuardErr != nil {
			t.Errorf("without the finalizer: guard %s, error %v", current.Name, state.GuardErr)
		}

		current.DeletionTimestamp = new(metav1.Now())
		update(current.DeepCopy())
		if onlyGuard(t, client).DeletionTimestamp != nil {
			t.Error("the desired guard stays Terminating")
		}
	})
}
