//go:build linux

package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

// labelLoad is set on every measured pod, and so on its twin. Its value is the name of the load.
const labelLoad = "bench.spillway.dev/load"

// podTracker counts the measured pods of one cluster from a single watch. It is safe for concurrent use.
type podTracker struct {
	synced <-chan struct{}
	// fetchToken runs once for each bound pod, which counts as Ready only after it succeeds. If it is nil, no token is
	// needed.
	fetchToken func(context.Context, *corev1.Pod) error
	errCh      chan error // capacity 1: the first error of fetchToken

	mu      sync.Mutex
	pods    map[types.UID]podState // guarded by mu
	ready   map[string]int         // guarded by mu; by load
	present map[string]int         // guarded by mu; by load
	waiters []*waiter              // guarded by mu
}

// podState is the last observed state of a pod.
type podState struct {
	load                     string
	podReady                 bool
	tokenRequested, hasToken bool
}

func (s podState) isReady() bool { return s.podReady && s.hasToken }

// waiter waits until done returns true for the pod counts of its load.
type waiter struct {
	load string
	done func(ready, present int) bool
	at   chan time.Time // capacity 1
}

// newPodTracker starts a watch that runs until ctx is canceled. It does not wait for the cache to sync.
func newPodTracker(ctx context.Context, client kubernetes.Interface, fetchToken func(context.Context, *corev1.Pod) error) *podTracker {
	t := &podTracker{fetchToken: fetchToken, errCh: make(chan error, 1), pods: map[types.UID]podState{}, ready: map[string]int{}, present: map[string]int{}}
	_, controller := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: informer.ListWatch(client, client.CoreV1().Pods(metav1.NamespaceAll), func(o *metav1.ListOptions) { o.LabelSelector = labelLoad }),
		ObjectType:    &corev1.Pod{},
		Transform:     func(obj any) (any, error) { return trimPod(obj), nil },
		Handler: cache.ResourceEventHandlerFuncs{
			AddFunc:    func(obj any) { t.onPodUpdate(ctx, obj.(*corev1.Pod)) },
			UpdateFunc: func(_, obj any) { t.onPodUpdate(ctx, obj.(*corev1.Pod)) },
			DeleteFunc: t.onPodDelete,
		},
	})

	synced := make(chan struct{})
	t.synced = synced
	go controller.RunWithContext(ctx)
	go func() {
		if cache.WaitForCacheSync(ctx.Done(), controller.HasSynced) {
			close(synced)
		}
	}()
	return t
}

// trimPod drops the pod fields that the tracker does not need.
func trimPod(obj any) any {
	pod, ok := obj.(*corev1.Pod)
	if !ok {
		return obj
	}

	kept := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Name: pod.Name, Namespace: pod.Namespace, UID: pod.UID, ResourceVersion: pod.ResourceVersion, Labels: pod.Labels,
		Annotations: pod.Annotations,
	}, Spec: corev1.PodSpec{NodeName: pod.Spec.NodeName}}
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady {
			kept.Status.Conditions = []corev1.PodCondition{{Type: c.Type, Status: c.Status}}
		}
	}
	return kept
}

func (t *podTracker) onPodUpdate(ctx context.Context, pod *corev1.Pod) {
	t.mu.Lock()
	defer t.mu.Unlock()

	state := t.pods[pod.UID]
	state.load = pod.Labels[labelLoad]
	state.podReady = len(pod.Status.Conditions) == 1 && pod.Status.Conditions[0].Status == corev1.ConditionTrue
	switch {
	case t.fetchToken == nil:
		state.hasToken = true
	case pod.Spec.NodeName != "" && !state.tokenRequested:
		state.tokenRequested = true
		go func() { t.recordToken(pod.UID, t.fetchToken(ctx, pod)) }()
	}
	t.setLocked(pod.UID, state)
}

// recordToken records the result of fetchToken.
func (t *podTracker) recordToken(uid types.UID, err error) {
	if err != nil {
		select {
		case t.errCh <- err:
		default:
		}
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	if state, known := t.pods[uid]; known {
		state.hasToken = true
		t.setLocked(uid, state)
	}
}

func (t *podTracker) setLocked(uid types.UID, state podState) {
	before, known := t.pods[uid]
	t.pods[uid] = state
	if !known {
		t.present[state.load]++
	}
	if before.isReady() {
		t.ready[state.load]--
	}
	if state.isReady() {
		t.ready[state.load]++
	}
	t.wakeLocked()
}

func (t *podTracker) onPodDelete(obj any) {
	if tombstone, ok := obj.(cache.DeletedFinalStateUnknown); ok {
		obj = tombstone.Obj
	}

	uid := obj.(*corev1.Pod).UID
	t.mu.Lock()
	defer t.mu.Unlock()

	before, known := t.pods[uid]
	if !known {
		return
	}

	delete(t.pods, uid)
	t.present[before.load]--
	if before.isReady() {
		t.ready[before.load]--
	}
	t.wakeLocked()
}

func (t *podTracker) wakeLocked() {
	kept := t.waiters[:0]
	for _, w := range t.waiters {
		if w.done(t.ready[w.load], t.present[w.load]) {
			w.at <- time.Now()
			continue
		}
		kept = append(kept, w)
	}
	t.waiters = kept
}

// wait blocks until done is true for the pod counts of a load, and returns the time at which it saw that.
func (t *podTracker) wait(ctx context.Context, load string, done func(ready, present int) bool) (time.Time, error) {
	w := &waiter{load, done, make(chan time.Time, 1)}
	t.mu.Lock()
	t.waiters = append(t.waiters, w)
	t.wakeLocked()
	t.mu.Unlock()

	select {
	case at := <-w.at:
		return at, nil
	case err := <-t.errCh:
		return time.Time{}, err
	case <-ctx.Done():
		t.mu.Lock()
		defer t.mu.Unlock()
		return time.Time{}, fmt.Errorf("%d pods of load %s exist, %d of them Ready: %w", t.present[load], load, t.ready[load], context.Cause(ctx))
	}
}

// waitReady waits until n pods of a load are Ready and returns that time.
func (t *podTracker) waitReady(ctx context.Context, load string, n int) (time.Time, error) {
	return t.wait(ctx, load, func(ready, _ int) bool { return ready >= n })
}

// waitGone waits until no pod of a load is left and returns that time.
func (t *podTracker) waitGone(ctx context.Context, load string) (time.Time, error) {
	return t.wait(ctx, load, func(_, present int) bool { return present == 0 })
}
