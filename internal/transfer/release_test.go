package transfer

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestHasDiskOf_RestoredTwin(t *testing.T) {
	for original, want := range map[string]bool{"target": true, "another": false} {
		t.Run(original, func(t *testing.T) {
			twin := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{
				UID: "restored", Annotations: map[string]string{v1alpha1.AnnotationRestoredFrom: original},
			}}
			if got := hasDiskOf(twin, "target"); got != want {
				t.Errorf("got %t, want %t", got, want)
			}
		})
	}
}
