package rehearse

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestLatestWarning_SkipsThoseOfTheFence(t *testing.T) {
	var events []corev1.Event
	for i, reason := range []string{"FailedMount", "ClaimMisbound", "ClaimLost"} {
		events = append(events, corev1.Event{InvolvedObject: corev1.ObjectReference{Name: "scratch"},
			Reason: reason, Message: reason, LastTimestamp: metav1.Unix(int64(i+1), 0)})
	}
	if got := latestWarning(events, "scratch", time.Time{}); got != ": FailedMount" {
		t.Errorf("the suffix is %q", got)
	}
}
