package informer

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/cache"
)

// A list that fails often enough counts as empty, and is retried after an interval.
func TestOptionalListWatch(t *testing.T) {
	gr := schema.GroupResource{Resource: "configmaps"}
	absent := apierrors.NewNotFound(gr, "")
	denied := apierrors.NewForbidden(gr, "", nil)
	either := func(lw cache.ListerWatcher) cache.ListerWatcher { return IfServed(IfAllowed(lw)) }
	for name, row := range map[string]struct {
		wrap          func(cache.ListerWatcher) cache.ListerWatcher
		listErr       error
		tries         int // until the list counts as empty; 0 means never
		retryInterval time.Duration
	}{
		"not served":              {IfServed, absent, notFoundThreshold, notFoundRetryInterval},
		"not allowed":             {IfAllowed, denied, forbiddenThreshold, forbiddenRetryInterval},
		"either, not served":      {either, absent, notFoundThreshold, notFoundRetryInterval},
		"either, not allowed":     {either, denied, forbiddenThreshold, forbiddenRetryInterval},
		"another error":           {either, apierrors.NewTooManyRequests("later", 1), 0, 0},
		"not allowed, but served": {IfServed, denied, 0, 0},
		"not served, but allowed": {IfAllowed, absent, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				listErr := row.listErr
				lw := row.wrap(&cache.ListWatch{ListWithContextFunc: func(context.Context, metav1.ListOptions) (runtime.Object, error) {
					return &corev1.ConfigMapList{Items: []corev1.ConfigMap{*configMap("a", "1", "1")}}, listErr
				}}).(*optionalListWatch)

				list := func() (int, error) {
					l, err := lw.ListWithContext(t.Context(), metav1.ListOptions{})
					if err != nil {
						return 0, err
					}
					return meta.LenList(l), nil
				}

				tries := 0
				for tries = 1; tries < 2*forbiddenThreshold; tries++ {
					if _, err := list(); err == nil {
						break
					} else if !errors.Is(err, row.listErr) {
						t.Fatal(err)
					}
				}

				if row.tries == 0 {
					if tries < 2*forbiddenThreshold {
						t.Errorf("empty after %d tries", tries)
					}
					return
				}

				before := time.Now()
				if _, err := lw.WatchWithContext(t.Context(), metav1.ListOptions{}); !apierrors.IsResourceExpired(err) {
					t.Errorf("watch: got %v, want Expired", err)
				}
				if waited := time.Since(before); tries != row.tries || waited != row.retryInterval {
					t.Errorf("empty after %d tries for %s, want %d, %s", tries, waited, row.tries, row.retryInterval)
				}

				listErr = nil
				if n, err := list(); n != 1 || err != nil {
					t.Errorf("once available: %d objects, %v", n, err)
				}
			})
		})
	}
}
