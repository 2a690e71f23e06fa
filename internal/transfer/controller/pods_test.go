package controller

import (
	"testing"
	"testing/synctest"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	clienttesting "k8s.io/client-go/testing"
)

// A pod that is already terminating cannot get the finalizer, so no pass lists it with its last status.
func TestController_ReadsTheLastStateOfADeletedPod(t *testing.T) {
	running := &corev1.Pod{ObjectMeta: object("shop", "db-0"), Status: corev1.PodStatus{Phase: corev1.PodRunning}}
	running.Labels = map[string]string{"app": "db"}
	running.DeletionTimestamp = new(metav1.Now())
	running.Spec = corev1.PodSpec{NodeName: "node", Volumes: []corev1.Volume{{VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"},
	}}}}
	stopped := running.DeepCopy()
	stopped.Status.Phase = corev1.PodSucceeded
	namesake := stopped.DeepCopy()
	namesake.UID = "other"
	for name, tc := range map[string]struct {
		events     []watch.Event
		wantForced bool
	}{
		"stopped":       {[]watch.Event{{Type: watch.Modified, Object: running}, {Type: watch.Deleted, Object: stopped}}, false},
		"force-deleted": {[]watch.Event{{Type: watch.Deleted, Object: running}}, true},
		"another UID":   {[]watch.Event{{Type: watch.Deleted, Object: namesake}, {Type: watch.Deleted, Object: running}}, true},
		"expired":       {[]watch.Event{{Type: watch.Error, Object: &apierrors.NewResourceExpired("too old").ErrStatus}}, true},
		"no response":   {nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				_, err := f.home.AppsV1().StatefulSets("shop").Update(t.Context(), &appsv1.StatefulSet{
					ObjectMeta: object("shop", "db"), Spec: appsv1.StatefulSetSpec{Selector: metav1.SetAsLabelSelector(running.Labels)},
				}, metav1.UpdateOptions{})
				f.must(err)
				f.must(f.home.Tracker().Add(running))
				w := watch.NewRaceFreeFake()
				for _, e := range tc.events {
					w.Action(e.Type, e.Object)
				}
				f.home.PrependReactor("list", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
					_, list, err := clienttesting.ObjectReaction(f.home.Tracker())(a)
					if pods, ok := list.(*corev1.PodList); ok && len(pods.Items) > 0 {
						pods.ResourceVersion = "before the deletion"
					}
					return true, list, err
				})
				f.home.PrependWatchReactor("pods", func(a clienttesting.Action) (bool, watch.Interface, error) {
					if got := a.(clienttesting.WatchAction).GetWatchRestrictions().ResourceVersion; got != "before the deletion" {
						t.Errorf("the watch starts at resourceVersion %q, and misses the deletion", got)
					}
					return true, w, nil
				})
				f.addTransfer("data")
				f.start()
				f.pass(5 * time.Second)
				got, err := f.cfg.Transfers.Get(t.Context(), "data", metav1.GetOptions{})
				f.must(err)
				if len(got.Status.Pods) != 1 {
					t.Fatalf("the terminating pod is not listed in %+v", got.Status)
				}

				f.must(f.home.CoreV1().Pods("shop").Delete(t.Context(), running.Name, metav1.DeleteOptions{}))
				f.pass(2 * queryTimeout)
				got, err = f.cfg.Transfers.Get(t.Context(), "data", metav1.GetOptions{})
				f.must(err)
				if pods := got.Status.Pods; (len(pods) > 0) != tc.wantForced || (tc.wantForced && pods[0].GoneTime == nil) {
					t.Errorf("status.pods is %+v, want a forced deletion: %t", pods, tc.wantForced)
				}
			})
		})
	}
}
