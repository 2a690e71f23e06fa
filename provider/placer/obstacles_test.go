package placer

import (
	"testing"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clocktesting "k8s.io/utils/clock/testing"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/provider/placement"
)

// A move does not start while a quota would reject the replacement, and starts soon after the quota is raised.
func TestCheckedMover(t *testing.T) {
	quota := &corev1.ResourceQuota{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "small"}, Status: corev1.ResourceQuotaStatus{
		Hard: corev1.ResourceList{corev1.ResourcePods: resource.MustParse("4")},
		Used: corev1.ResourceList{corev1.ResourcePods: resource.MustParse("4")},
	}}
	client := informertest.NewClientset(quota)
	clock := clocktesting.NewFakeClock(time.Unix(1000, 0))
	mover := &fakeMover{}
	o := newCheckedMover(Config{Client: client, Clock: clock, Log: zap.NewNop()}, mover)
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web-1", UID: "1"}, Status: corev1.PodStatus{
		Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
	}}
	livePods := []*corev1.Pod{pod}
	move := placement.Move{Kind: placement.Release, Pod: pod}
	for range 2 {
		if refused, err := o.Move(t.Context(), move); !refused || err != nil || o.reasonFor(pod.UID) == "" {
			t.Fatalf("refused %v, %v, since %q", refused, err, o.reasonFor(pod.UID))
		}
	}
	if lists := len(client.Actions()); lists != 2 {
		t.Errorf("%d requests, want one list of PodDisruptionBudgets and one of quotas", lists)
	}

	raised := quota.DeepCopy()
	raised.Status.Hard[corev1.ResourcePods] = resource.MustParse("5")
	if _, err := client.CoreV1().ResourceQuotas("shop").Update(t.Context(), raised, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if next := o.recheck(t.Context(), livePods); !next.Equal(clock.Now().Add(obstacleRecheckInterval)) {
		t.Errorf("next check at %s", next)
	}
	clock.Step(obstacleRecheckInterval)
	if next := o.recheck(t.Context(), livePods); !next.IsZero() || o.reasonFor(pod.UID) != "" {
		t.Errorf("still blocked: %q", o.reasonFor(pod.UID))
	}
	if refused, err := o.Move(t.Context(), move); refused || err != nil || len(mover.moved) != 1 {
		t.Errorf("refused %v, %v, moved %v", refused, err, mover.moved)
	}
}
