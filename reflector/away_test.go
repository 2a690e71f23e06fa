package reflector

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func ownedByReplicaSet(pod *corev1.Pod) {
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "web", UID: "rs", Controller: new(true)}}
}

func withAnnotation(key string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		if pod.Annotations == nil {
			pod.Annotations = map[string]string{}
		}
		pod.Annotations[key] = "x"
	}
}

func withPVC(pod *corev1.Pod) {
	pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}
}

func TestIsReplaceable(t *testing.T) {
	for name, row := range map[string]struct {
		pod  *corev1.Pod
		want bool
	}{
		"of a ReplicaSet":           {localPod(ownedByReplicaSet), true},
		"without a controller":      {localPod(), false},
		"with a volume at the peer": {localPod(ownedByReplicaSet, withPVC), false},
		"sent there by a Migration": {localPod(ownedByReplicaSet, withAnnotation(v1alpha1.AnnotationPlacement)), false},
		"sent there by bursting":    {localPod(ownedByReplicaSet, withAnnotation(v1alpha1.AnnotationPlacement), withAnnotation(v1alpha1.AnnotationBurst)), true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := isReplaceable(row.pod); got != row.want {
				t.Errorf("%v, want %v", got, row.want)
			}
		})
	}
}

// A pod that was never scheduled is not displaced.
func TestIsDisplaced(t *testing.T) {
	refused := localPod(func(pod *corev1.Pod) {
		pod.Status.Conditions = []corev1.PodCondition{{Type: "spillway.dev/Offloaded", Status: corev1.ConditionFalse, Reason: reasonRefused}}
	})
	for name, row := range map[string]struct {
		local, twin *corev1.Pod
		gone, want  bool
	}{
		"its first twin finds no node":             {localPod(), twinOf(localPod(), unschedulable), false, false},
		"its next twin finds no node":              {localPod(), twinOf(localPod(), withAnnotation(v1alpha1.AnnotationRescheduleCount), unschedulable), false, true},
		"its next twin is about to be scheduled":   {localPod(), twinOf(localPod(), withAnnotation(v1alpha1.AnnotationRescheduleCount)), false, false},
		"its next twin runs":                       {localPod(), twinOf(localPod(), withAnnotation(v1alpha1.AnnotationRescheduleCount), running), false, false},
		"its first twin is refused":                {refused, nil, false, false},
		"its next twin is refused, over the quota": {refused, nil, true, true},
		"its next twin is not created yet":         {localPod(running), nil, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := isDisplaced(row.local, row.twin, row.gone); got != row.want {
				t.Errorf("%v, want %v", got, row.want)
			}
		})
	}
}

// A pod whose twin is drained and stays unschedulable is evicted at home after the timeout. A bare pod stays.
func TestPair_DisplacedPodIsEvicted(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*corev1.Pod)
		want   []string
	}{
		"a pod of a ReplicaSet":    {ownedByReplicaSet, []string{"create pods/eviction shop/web"}},
		"a pod without controller": {func(*corev1.Pod) {}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			evicts := func(l *testEnv) {
				l.home.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
					return a.GetSubresource() == "eviction", nil, nil // keep the pod; the test checks only the request
				})
			}
			local := localPod(running, row.change)
			runPair(t, objs(local), objs(twinOf(localPod(), running)), evicts, func(l *testEnv) {
				l.remove(l.peer, "pods", "shop-1f2e", "web")
				l.settle()
				l.update(l.peer, "pods", modify(l.twin(), []func(*corev1.Pod){unschedulable}))
				l.settle()
				l.writes(l.home)
				l.writes(l.peer)
				l.advance(rescheduleTimeout - 5*time.Second)
				l.expectWrites("before the timeout", nil, nil)
				l.advance(6 * time.Second)
				evictions := l.writes(l.home)
				if len(evictions) > 1 {
					evictions = evictions[:1] // the eviction is repeated until the pod is gone
				}
				if strings.Join(evictions, ",") != strings.Join(row.want, ",") {
					l.Errorf("writes at home %v, want %v", evictions, row.want)
				}
				if c := translate.Condition(l.localPod().Status.Conditions, "spillway.dev/Offloaded"); c == nil || !strings.Contains(c.Message, "no capacity") {
					l.Errorf("the pod does not say why it waits: %v", c)
				}
			})
		})
	}
}

// evictedByTaint marks a pod as deleted by the taint manager.
func evictedByTaint(pod *corev1.Pod) {
	deleted(5, 5)(pod)
	pod.Status.Conditions = append(pod.Status.Conditions, corev1.PodCondition{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: reasonTaintManager})
}

// A pod whose node at the provider dies is deleted at home, as on a real node. A twin that is deleted for another
// reason is recreated.
func TestPlan_NodeTainted(t *testing.T) {
	deletedByUser := func(pod *corev1.Pod) { evictedByTaint(pod); pod.Status.Conditions = pod.Status.Conditions[:1] }
	runPlan(t, map[string]planRow{
		"a pod of a ReplicaSet": {
			local: localPod(running, ownedByReplicaSet), twin: twinOf(localPod(), running, evictedByTaint),
			want: stepSummary{Kind: stepEvict, Reason: reasonNodeTainted},
		},
		"a pod without a controller": {
			local: localPod(running), twin: twinOf(localPod(), running, evictedByTaint), want: stepSummary{Kind: stepNone},
		},
		"it is deleted already, and its containers may run": {
			local: localPod(running, ownedByReplicaSet, deleted(5, 5)), twin: twinOf(localPod(), running, evictedByTaint), want: stepSummary{Kind: stepNone},
		},
		"deleted at the provider for another reason": {
			local: localPod(running, ownedByReplicaSet), twin: twinOf(localPod(), running, deletedByUser), want: stepSummary{Kind: stepNone},
		},
	})
}

// PodDisruptionBudgets do not delay the deletion of such a pod.
func TestPair_NodeTainted(t *testing.T) {
	local := localPod(running, ownedByReplicaSet)
	runPair(t, objs(local), objs(twinOf(localPod(), running)), nil, func(l *testEnv) {
		l.settle()
		l.writes(l.home)
		l.update(l.peer, "pods", modify(l.twin(), []func(*corev1.Pod){evictedByTaint}))
		l.settle()
		// The fake API server removes the pod at once, so its twin is deleted too.
		l.expectWrites("after the taint", []string{"delete pods shop/web"}, []string{"delete pods shop-1f2e/web"})
	})
}
