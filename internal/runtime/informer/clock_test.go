package informer

import (
	"context"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"
)

func TestRun_StopsDuringBackoff(t *testing.T) {
	down := &cache.ListWatch{WatchFuncWithContext: func(context.Context, metav1.ListOptions) (watch.Interface, error) { return nil, syscall.ECONNREFUSED }}
	for name, run := range map[string]func(context.Context){
		"cache":  func(ctx context.Context) { New(Options[*corev1.Pod]{ListWatch: down}).Run(ctx) },
		"stream": func(ctx context.Context) { Stream(ctx, "pods", down, func(*corev1.Pod) {}) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				var running sync.WaitGroup
				running.Go(func() { run(ctx) })
				<-time.After(time.Minute)
				cancel()

				cancelled := time.Now()
				running.Wait()
				if late := time.Since(cancelled); late > 0 {
					t.Errorf("the %s stopped %s after its context ended", name, late)
				}
			})
		})
	}
}
