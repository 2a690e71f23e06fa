package eviction

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/informer/informertest"
)

// TestAsk: an eviction that is put off for long counts as refused by a budget; other answers stay what they are.
func TestAsk(t *testing.T) {
	gone := apierrors.NewNotFound(corev1.Resource("pods"), "web")
	for name, row := range map[string]struct {
		takes  time.Duration
		answer error
		is     func(error) bool
	}{
		"it is done":       {is: func(err error) bool { return err == nil }},
		"the pod is gone":  {answer: gone, is: apierrors.IsNotFound},
		"it is put off":    {takes: 2 * answersWithin, answer: context.DeadlineExceeded, is: apierrors.IsTooManyRequests},
		"done at the last": {takes: 2 * answersWithin, is: func(err error) bool { return err == nil }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := informertest.NewClientset()
				client.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
					<-time.After(row.takes)
					return true, nil, row.answer
				})
				pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}}
				if err := Ask(t.Context(), client, pod, nil); !row.is(err) {
					t.Errorf("the answer is %v", err)
				}
			})
		})
	}
}
