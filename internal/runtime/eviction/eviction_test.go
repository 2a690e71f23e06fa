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

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
)

// TestEvict checks that a timeout becomes TooManyRequests, and that other results are unchanged.
func TestEvict(t *testing.T) {
	notFound := apierrors.NewNotFound(corev1.Resource("pods"), "web")
	for name, row := range map[string]struct {
		latency time.Duration
		err     error
		check   func(error) bool
	}{
		"success":                    {check: func(err error) bool { return err == nil }},
		"the pod is gone":            {err: notFound, check: apierrors.IsNotFound},
		"timeout":                    {latency: 2 * evictionTimeout, err: context.DeadlineExceeded, check: apierrors.IsTooManyRequests},
		"success after the deadline": {latency: 2 * evictionTimeout, check: func(err error) bool { return err == nil }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := informertest.NewClientset()
				client.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
					<-time.After(row.latency)
					return true, nil, row.err
				})
				pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}}
				if err := Evict(t.Context(), client, pod, nil); !row.check(err) {
					t.Errorf("unexpected result: %v", err)
				}
			})
		})
	}
}
