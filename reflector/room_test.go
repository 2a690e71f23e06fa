package reflector

import (
	"errors"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"
)

// Each released pod earns a few early retries, however many pods wait.
func TestQuotaWaiters(t *testing.T) {
	var r quotaWaiters
	pod := func(i int) key { return key{name: string(rune('a' + i))} }
	for i := range 10 {
		if wait := r.add(pod(i)); wait != rejectedRetryInterval {
			t.Errorf("pod %d is retried after %s although no quota was released", i, wait)
		}
	}
	next, ok := r.release()
	if !ok {
		t.Fatal("no pod is retried after quota was released")
	}
	if wait := r.add(next); wait != quotaRetryInterval {
		t.Errorf("the quota has not caught up yet: the next retry is after %s", wait)
	}
	if wait := r.add(next); wait != rejectedRetryInterval {
		t.Errorf("another pod has used the quota: the next retry is after %s", wait)
	}
	for range 10 {
		r.release()
	}
	if next, ok := r.release(); ok {
		t.Errorf("%v still waits", next)
	}
	quick := 0
	for range 1000 {
		r.release()
	}
	for r.add(pod(0)) == quotaRetryInterval {
		quick++
	}
	if quick > maxQuotaRetries {
		t.Errorf("%d early retries have accumulated", quick)
	}
}

// A pod that waits for quota starts soon after another has terminated.
func TestPair_QuotaReleased(t *testing.T) {
	other := localPod(func(pod *corev1.Pod) { pod.Name, pod.UID = "other", "local-2" })
	prepare := func(l *testEnv) {
		l.peer.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			existing, err := l.peer.Tracker().List(corev1.SchemeGroupVersion.WithResource("pods"), corev1.SchemeGroupVersion.WithKind("Pod"), "shop-1f2e")
			if err != nil {
				return true, nil, err
			}
			if !slices.ContainsFunc(existing.(*corev1.PodList).Items, func(pod corev1.Pod) bool { return pod.Status.Phase != corev1.PodSucceeded }) {
				return false, nil, nil
			}
			return true, nil, apierrors.NewForbidden(corev1.Resource("pods"), "web", errors.New("exceeded quota: spillway, requested: pods=1, used: pods=1, limited: pods=1"))
		})
	}
	runPair(t, objs(localPod(), other), nil, prepare, func(l *testEnv) {
		l.advance(5 * time.Second)
		first := l.twins()
		if len(first) != 1 {
			t.Fatalf("%d pods at a peer that has quota for one", len(first))
		}
		done := first[0].DeepCopy()
		done.Status.Phase = corev1.PodSucceeded
		l.update(l.peer, "pods", done)
		l.advance(5 * time.Second)
		if now := l.twins(); len(now) != 2 {
			t.Errorf("five seconds after a pod has terminated there are %d twins, want 2", len(now))
		}
	})
}

func (l *testEnv) twins() []corev1.Pod {
	l.Helper()
	list, err := l.peer.CoreV1().Pods("shop-1f2e").List(l.Context(), metav1.ListOptions{})
	if err != nil {
		l.Fatal(err)
	}
	return list.Items
}
