package translate

import (
	"encoding/json"
	"fmt"
	"runtime/debug"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/randfill"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// invalidPods is how many pods TestInvalidPods tries.
const invalidPods = 10_000

// TestInvalidPods passes pods that an API server would reject: unions with several members or none, dangling
// references, duplicate names. No function may panic, fail or return invalid JSON.
func TestInvalidPods(t *testing.T) {
	const seed = 4
	fill := invalidFiller(seed)
	for i := range invalidPods {
		var local, twin corev1.Pod
		fill.Fill(&local)
		switch i % 3 {
		case 0: // an unrelated pod
			fill.Fill(&twin)
		case 1: // a new twin
			twin = *Twin(&local, testEnv())
		case 2: // a twin with a random status and missing fields
			twin = *Twin(&local, testEnv())
			fill.Fill(&twin.Status)
			twin.Spec.Containers = twin.Spec.Containers[:len(twin.Spec.Containers)/2]
			twin.Labels = nil
			twin.Annotations = nil
		}

		if err := callAll(&local, &twin); err != "" {
			t.Fatalf("pod %d of seed %d: %s", i, seed, err)
		}
	}
}

// callAll calls the functions that take pods. It returns a description of the first failure, with the stack for a
// panic, or "".
func callAll(local, twin *corev1.Pod) (failure string) {
	defer func() {
		if r := recover(); r != nil {
			failure = fmt.Sprintf("panic: %v\n%s", r, debug.Stack())
		}
	}()

	env := testEnv()
	now := metav1.Unix(1.7e9, 0)
	created := Twin(local, env)
	if created.ResourceVersion != "" || created.UID != "" || len(created.Spec.EphemeralContainers) > 0 {
		return "the twin cannot be created"
	}

	References(&local.Spec)
	References(&twin.Spec)
	patches := [][]byte{}
	patch, _, err := Drift(local, twin, env)
	if err != nil {
		return "drift: " + err.Error()
	}

	patches = append(patches, patch)
	for _, want := range []corev1.PodStatus{
		PodStatus(local, twin, env), TwinDeletedStatus(local, now), RejectedStatus(local, "Reason", "message", now),
	} {
		if patch, err = StatusPatch(local, want); err != nil {
			return "status patch: " + err.Error()
		}
		patches = append(patches, patch)
	}

	for _, patch := range patches {
		if patch != nil && !json.Valid(patch) {
			return "not JSON: " + string(patch)
		}
	}
	return ""
}

// invalidFiller returns a generator of arbitrary pods. Most pointers are nil and lists are short, so that 10,000 pods
// take about a second.
func invalidFiller(seed int64) *randfill.Filler {
	values := []string{ // few values, so that names collide
		"", "a", "b", "kube-api-access-x", corev1.LabelHostname, "metadata.uid", "spec.serviceAccountName", "10.0.0.1",
		"::1", "-", "\x00\xff",
		v1alpha1.LabelOrigin, v1alpha1.AnnotationImages, v1alpha1.TaintVirtualNode,
	}

	return randfill.NewWithSeed(seed).NilChance(0.7).NumElements(0, 2).MaxDepth(11).Funcs(
		func(s *string, c randfill.Continue) { *s = pick(c, values) },
		func(p *corev1.PodPhase, c randfill.Continue) {
			*p = pick(c, []corev1.PodPhase{"", "else", corev1.PodPending, corev1.PodRunning, corev1.PodSucceeded, corev1.PodFailed})
		},
		func(k *corev1.PodConditionType, c randfill.Continue) {
			*k = pick(c, []corev1.PodConditionType{"", "else", corev1.PodReady, corev1.ContainersReady,
				corev1.PodScheduled, corev1.DisruptionTarget, v1alpha1.PodConditionOffloaded})
		},
		func(o *corev1.TolerationOperator, c randfill.Continue) {
			*o = pick(c, []corev1.TolerationOperator{"", "else", corev1.TolerationOpExists, corev1.TolerationOpEqual})
		},
		func(n *corev1.ResourceName, c randfill.Continue) {
			*n = pick(c, []corev1.ResourceName{"", "else", corev1.ResourceCPU, corev1.ResourceMemory})
		},
		func(at *metav1.Time, c randfill.Continue) { *at = metav1.Unix(1.7e9+c.Int63n(1e6), 0) },
	)
}

func pick[T any](c randfill.Continue, list []T) T { return list[c.Intn(len(list))] }
