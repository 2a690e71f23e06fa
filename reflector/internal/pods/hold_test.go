package pods

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"

	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func TestHoldPatch_CancelsEvictionAndLeavesTwinUnchanged(t *testing.T) {
	notReady := func(seconds *int64) corev1.Toleration {
		return corev1.Toleration{Key: corev1.TaintNodeNotReady, Operator: corev1.TolerationOpExists,
			Effect: corev1.TaintEffectNoExecute, TolerationSeconds: seconds}
	}
	for name, own := range map[string][]corev1.Toleration{
		"the default":           {notReady(new(int64(300)))},
		"the user's seconds":    {notReady(new(int64(5)))},
		"unlimited":             {notReady(nil)},
		"unlimited comes first": {notReady(nil), notReady(new(int64(5)))},
		"unlimited comes last":  {notReady(new(int64(5))), notReady(nil)},
		"two limits":            {notReady(new(int64(5))), notReady(new(int64(9)))},
	} {
		t.Run(name, func(t *testing.T) {
			before := LocalPod(func(pod *corev1.Pod) { pod.Spec.Tolerations = own })
			var held corev1.Pod
			if patch, err := holdPatch(before); err != nil {
				t.Fatal(err)
			} else if patch == nil {
				held.Spec.Tolerations = own
			} else if err := json.Unmarshal(patch, &held); err != nil {
				t.Fatal(err)
			}

			after := LocalPod(func(pod *corev1.Pod) { pod.Spec.Tolerations = held.Spec.Tolerations })
			if first := after.Spec.Tolerations[0]; first != notReady(nil) {
				t.Errorf("the first toleration is %v, want an unlimited one", first)
			}
			if requeueAfter, err := holdPatch(after); requeueAfter != nil || err != nil {
				t.Errorf("the patch is not idempotent: %s, %v", requeueAfter, err)
			}
			if diff := cmp.Diff(translate.Twin(before, translate.Env{}).Spec.Tolerations,
				translate.Twin(after, translate.Env{}).Spec.Tolerations); diff != "" {
				t.Errorf("the twin tolerates something else (-before +after):\n%s", diff)
			}
		})
	}
}
