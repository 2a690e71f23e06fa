package translate

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// steeredPod returns a pod as the webhook and the placer leave it, with further requirements for its node.
func steeredPod(more ...corev1.NodeSelectorRequirement) *corev1.Pod {
	size := nodepool.SizeRequirements(corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("2")})
	return &corev1.Pod{Spec: corev1.PodSpec{
		NodeSelector: map[string]string{v1alpha1.LabelPool: "gpu"},
		Tolerations:  []corev1.Toleration{{Key: v1alpha1.TaintPool, Operator: corev1.TolerationOpExists}},
		Affinity: &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: append(size, more...)}},
		}}},
	}}
}

// A twin has the pool's constraints, and none of those that chose its virtual node.
func TestTwin_PoolConstraints(t *testing.T) {
	env := Env{Terms: Terms{Namespace: "uid"}, Pool: Pool{Name: "gpu", Grows: true, Taints: []string{"nvidia.com/gpu", "team=ml", ""}}}
	spec := Twin(steeredPod(), env).Spec
	want := []corev1.Toleration{
		{Key: "nvidia.com/gpu", Operator: corev1.TolerationOpExists}, {Key: "team", Operator: corev1.TolerationOpEqual, Value: "ml"},
	}
	if diff := cmp.Diff(want, spec.Tolerations); diff != "" || spec.Affinity != nil || spec.NodeSelector != nil {
		t.Errorf("affinity %v, selector %v, tolerations (-want +got):\n%s", spec.Affinity, spec.NodeSelector, diff)
	}
}

func TestTwin_PreventScaleUp(t *testing.T) {
	amd64 := corev1.NodeSelectorRequirement{Key: corev1.LabelArchStable, Operator: corev1.NodeSelectorOpIn, Values: []string{"amd64"}}
	for name, row := range map[string]struct {
		local                *corev1.Pod
		pool                 Pool
		prevented, fitsArm64 bool
	}{
		"without pools":                 {steeredPod(), Pool{}, false, true},
		"in a growing pool":             {steeredPod(), Pool{Name: "a", Grows: true}, false, true},
		"in a fixed pool":               {steeredPod(), Pool{Name: "a"}, true, true},
		"in a fixed pool, with an arch": {steeredPod(amd64), Pool{Name: "a"}, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			twin := Twin(row.local, Env{Pool: row.pool})
			for arch, want := range map[string]bool{"amd64": true, "arm64": row.fitsArm64} {
				node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n", Labels: map[string]string{corev1.LabelArchStable: arch}}}
				if fits, err := nodeaffinity.GetRequiredNodeAffinity(twin).Match(node); err != nil || fits != want {
					t.Errorf("fits %s: %v, %v", arch, fits, err)
				}
			}

			if got := requiredNodeTerms(&twin.Spec)[0].MatchFields != nil; got != row.prevented {
				t.Errorf("has a field requirement: %v", got)
			}
		})
	}
}

func TestEvent_ScaleUpPrevented(t *testing.T) {
	for message, want := range map[string]bool{
		"Failed to schedule pod, node selector term with matchFields is not supported": false,
		"0/3 nodes are available": true,
	} {
		t.Run(message, func(t *testing.T) {
			e := &corev1.Event{Type: corev1.EventTypeWarning, Reason: "FailedScheduling", Message: message}
			e.InvolvedObject.Kind = "Pod"
			if got := Event(e, &corev1.Pod{}, Env{}) != nil; got != want {
				t.Errorf("%q is forwarded: %v", message, got)
			}
		})
	}
}

func TestTwin_Kueue(t *testing.T) {
	const (
		queue  = "kueue.x-k8s.io/queue-name"
		parent = "kueue.x-k8s.io/pod-suspending-parent"
	)
	local := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Labels: map[string]string{queue: "team"}, Annotations: map[string]string{parent: "deployment"},
	}}
	for pool, want := range map[string]bool{"": true, "gpu": false} {
		t.Run(pool, func(t *testing.T) {
			env := Env{Pool: Pool{Name: pool}}
			twin := Twin(local, env)
			if (twin.Labels[queue] != "") != want || (twin.Annotations[parent] != "") != want {
				t.Errorf("pool %q: the twin has %v and %v", pool, twin.Labels, twin.Annotations)
			}
			if patch, _, err := Drift(local, twin, env); patch != nil || err != nil {
				t.Errorf("pool %q: patch %s, %v", pool, patch, err)
			}
		})
	}
}

// A pod that was delayed for long has not been refused for long.
func TestRejectedStatus_NewReasonRestartsTime(t *testing.T) {
	first := metav1.NewTime(time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC))
	later := metav1.NewTime(first.Add(time.Hour))
	local := &corev1.Pod{}
	local.Status = RejectedStatus(local, "DelayedByProvider", "slow", first)
	if got := RejectedStatus(local, v1alpha1.ReasonTwinRefused, "quota", later).Conditions[0].LastTransitionTime; !got.Equal(&later) {
		t.Errorf("since %s, want %s", got, later)
	}
}
