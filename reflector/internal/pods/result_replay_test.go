package pods

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestReplayResult(t *testing.T) {
	twin := func(origin string, phase corev1.PodPhase, deleted *metav1.Time) *corev1.Pod {
		return &corev1.Pod{Status: corev1.PodStatus{Phase: phase},
			ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationOriginUID: origin}, DeletionTimestamp: deleted}}
	}
	for name, row := range map[string]struct {
		change runtime.Object
		found  bool
	}{
		"it succeeded":            {twin("job", corev1.PodSucceeded, nil), true},
		"its deletion stopped it": {twin("job", corev1.PodSucceeded, new(metav1.Now())), false},
		"another pod's twin":      {twin("other", corev1.PodSucceeded, nil), false},
		"the events have expired": {&metav1.Status{Reason: metav1.StatusReasonExpired}, false},
	} {
		t.Run(name, func(t *testing.T) {
			events := watch.NewRaceFreeFake()
			events.Modify(twin("job", corev1.PodRunning, nil))
			events.Modify(row.change)
			events.Delete(row.change)
			client := fake.NewSimpleClientset()
			client.PrependWatchReactor("pods", clienttesting.DefaultWatchReactor(events, nil))

			local := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "job"}}
			status, err := replayResult(t.Context(), client.CoreV1().Pods("tenant"), local, "7")
			if err != nil || (status != nil) != row.found {
				t.Errorf("got %v, %v; want a result: %t", status, err, row.found)
			}
		})
	}
}
