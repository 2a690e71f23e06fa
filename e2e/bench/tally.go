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

	"github.com/spillway-dev/spillway/internal/informer"
)

// labelLoad is on every pod that is measured, and so on its twin. Its value is the load it belongs to.
const labelLoad = "bench.spillway.dev/load"

// tally counts the measured pods of one cluster as its one watch tells of them. Safe for concurrent use.
type tally struct {
	synced <-chan struct{}
	// fetchToken runs once for each pod that is bound, and the pod counts as Ready only after it. Nil: no pod waits for it.
	fetchToken func(context.Context, *corev1.Pod) error
	failed     chan error // capacity 1: the first error of fetchToken

	mu      sync.Mutex
	pods    map[types.UID]seen // guarded by mu
	ready   map[string]int     // guarded by mu; by load
	present map[string]int     // guarded by mu; by load
	waiting []*waiter          // guarded by mu
}

// seen is what is known of a pod.
type seen struct {
	load                     string
	podReady                 bool
	tokenRequested, hasToken bool
}

func (s seen) ready() bool { return s.podReady && s.hasToken }

// waiter waits until done says so of the numbers of its load.
type waiter struct {
	load string
	done func(ready, present int) bool
	at   chan time.Time // capacity 1
}

// newTally watches until ctx ends. It returns at once.
func newTally(ctx context.Context, client kubernetes.Interface, fetchToken func(context.Context, *corev1.Pod) error) *tally {
	t := &tally{fetchToken: fetchToken, failed: make(chan error, 1), pods: map[types.UID]seen{}, ready: map[string]int{}, present: map[string]int{}}
	_, controller := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: informer.ListWatch(client, client.CoreV1().Pods(metav1.NamespaceAll), func(o *metav1.ListOptions) { o.LabelSelector = labelLoad }),
		ObjectType:    &corev1.Pod{},
		Transform:     func(obj any) (any, error) { return trim(obj), nil },
		Handler: cache.ResourceEventHandlerFuncs{
			AddFunc:    func(obj any) { t.note(ctx, obj.(*corev1.Pod)) },
			UpdateFunc: func(_, obj any) { t.note(ctx, obj.(*corev1.Pod)) },
			DeleteFunc: t.forget,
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

// trim keeps of a pod what is counted.
func trim(obj any) any {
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

func (t *tally) note(ctx context.Context, pod *corev1.Pod) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.pods[pod.UID]
	now.load = pod.Labels[labelLoad]
	now.podReady = len(pod.Status.Conditions) == 1 && pod.Status.Conditions[0].Status == corev1.ConditionTrue
	switch {
	case t.fetchToken == nil:
		now.hasToken = true
	case pod.Spec.NodeName != "" && !now.tokenRequested:
		now.tokenRequested = true
		go func() { t.recordToken(pod.UID, t.fetchToken(ctx, pod)) }()
	}
	t.setLocked(pod.UID, now)
}

// recordToken records the result of fetchToken.
func (t *tally) recordToken(uid types.UID, err error) {
	if err != nil {
		select {
		case t.failed <- err:
		default:
		}
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if now, known := t.pods[uid]; known {
		now.hasToken = true
		t.setLocked(uid, now)
	}
}

func (t *tally) setLocked(uid types.UID, now seen) {
	before, known := t.pods[uid]
	t.pods[uid] = now
	if !known {
		t.present[now.load]++
	}
	if before.ready() {
		t.ready[now.load]--
	}
	if now.ready() {
		t.ready[now.load]++
	}
	t.wakeLocked()
}

func (t *tally) forget(obj any) {
	if gone, ok := obj.(cache.DeletedFinalStateUnknown); ok {
		obj = gone.Obj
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
	if before.ready() {
		t.ready[before.load]--
	}
	t.wakeLocked()
}

func (t *tally) wakeLocked() {
	kept := t.waiting[:0]
	for _, w := range t.waiting {
		if w.done(t.ready[w.load], t.present[w.load]) {
			w.at <- time.Now()
			continue
		}
		kept = append(kept, w)
	}
	t.waiting = kept
}

// wait returns when done was first true of the numbers of a load.
func (t *tally) wait(ctx context.Context, load string, done func(ready, present int) bool) (time.Time, error) {
	w := &waiter{load, done, make(chan time.Time, 1)}
	t.mu.Lock()
	t.waiting = append(t.waiting, w)
	t.wakeLocked()
	t.mu.Unlock()
	select {
	case at := <-w.at:
		return at, nil
	case err := <-t.failed:
		return time.Time{}, err
	case <-ctx.Done():
		t.mu.Lock()
		defer t.mu.Unlock()
		return time.Time{}, fmt.Errorf("%d pods of the load %s are there, %d of them Ready: %w", t.present[load], load, t.ready[load], context.Cause(ctx))
	}
}

// waitReady returns when n pods of a load were Ready.
func (t *tally) waitReady(ctx context.Context, load string, n int) (time.Time, error) {
	return t.wait(ctx, load, func(ready, _ int) bool { return ready >= n })
}

// waitGone returns when no pod of a load was left.
func (t *tally) waitGone(ctx context.Context, load string) (time.Time, error) {
	return t.wait(ctx, load, func(_, present int) bool { return present == 0 })
}
