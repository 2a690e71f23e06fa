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

func controlled(pod *corev1.Pod) {
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "web", UID: "rs", Controller: new(true)}}
}

func annotated(key string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		if pod.Annotations == nil {
			pod.Annotations = map[string]string{}
		}
		pod.Annotations[key] = "x"
	}
}

func mounting(pod *corev1.Pod) {
	pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}
}

// TestReplaceable: which pods another one may find a place for.
func TestReplaceable(t *testing.T) {
	for name, row := range map[string]struct {
		pod  *corev1.Pod
		want bool
	}{
		"of a ReplicaSet":           {localPod(controlled), true},
		"of nobody":                 {localPod(), false},
		"with a volume at the peer": {localPod(controlled, mounting), false},
		"sent there by a Migration": {localPod(controlled, annotated(v1alpha1.AnnotationPlacement)), false},
		"sent there by bursting":    {localPod(controlled, annotated(v1alpha1.AnnotationPlacement), annotated(v1alpha1.AnnotationBurst)), true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := replaceable(row.pod); got != row.want {
				t.Errorf("%v, want %v", got, row.want)
			}
		})
	}
}

// TestDisplaced: a pod that never had a place has not lost it.
func TestDisplaced(t *testing.T) {
	refused := localPod(func(pod *corev1.Pod) {
		pod.Status.Conditions = []corev1.PodCondition{{Type: "spillway.dev/Offloaded", Status: corev1.ConditionFalse, Reason: reasonRefused}}
	})
	for name, row := range map[string]struct {
		local, twin *corev1.Pod
		gone, want  bool
	}{
		"its first twin finds no node":             {localPod(), twinOf(localPod(), unschedulable), false, false},
		"its next twin finds no node":              {localPod(), twinOf(localPod(), annotated(v1alpha1.AnnotationRescheduleCount), unschedulable), false, true},
		"its next twin is about to be scheduled":   {localPod(), twinOf(localPod(), annotated(v1alpha1.AnnotationRescheduleCount)), false, false},
		"its next twin runs":                       {localPod(), twinOf(localPod(), annotated(v1alpha1.AnnotationRescheduleCount), running), false, false},
		"its first twin is refused":                {refused, nil, false, false},
		"its next twin is refused, over the quota": {refused, nil, true, true},
		"its next twin is not made yet":            {localPod(running), nil, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := displaced(row.local, row.twin, row.gone); got != row.want {
				t.Errorf("%v, want %v", got, row.want)
			}
		})
	}
}

// TestLoop_TakenByTheProvider: a pod whose twin is drained, and finds no node again, is evicted at home once it has waited. One that nobody
// would make again stays.
func TestLoop_TakenByTheProvider(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*corev1.Pod)
		want   []string
	}{
		"a pod of a ReplicaSet":    {controlled, []string{"create pods/eviction shop/web"}},
		"a pod without controller": {func(*corev1.Pod) {}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			evicts := func(l *loop) {
				l.home.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
					return a.GetSubresource() == "eviction", nil, nil // it ends later: the test looks at the question
				})
			}
			local := localPod(running, row.change)
			runLoop(t, objects(local), objects(twinOf(localPod(), running)), evicts, func(l *loop) {
				l.remove(l.peer, "pods", "shop-1f2e", "web")
				l.settle()
				l.put(l.peer, "pods", changed(l.twin(), []func(*corev1.Pod){unschedulable}))
				l.settle()
				l.writes(l.home)
				l.writes(l.peer)
				l.pass(placeless - 5*time.Second)
				l.wrote("before it has waited", nil, nil)
				l.pass(6 * time.Second)
				evictions := l.writes(l.home)
				if len(evictions) > 1 {
					evictions = evictions[:1] // it is asked again until it is gone
				}
				if strings.Join(evictions, ",") != strings.Join(row.want, ",") {
					l.Errorf("writes at home %v, want %v", evictions, row.want)
				}
				if c := translate.Condition(l.localPod().Status.Conditions, "spillway.dev/Offloaded"); c == nil || !strings.Contains(c.Message, "no room") {
					l.Errorf("the pod does not say why it waits: %v", c)
				}
			})
		})
	}
}

// byTaintManager: Kubernetes deletes the pod from a node that it does not tolerate.
func byTaintManager(pod *corev1.Pod) {
	deleted(5, 5)(pod)
	pod.Status.Conditions = append(pod.Status.Conditions, corev1.PodCondition{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: byTaint})
}

// TestPlan_NodeTainted: a pod whose node at the provider dies is deleted at home, as Kubernetes does with those of its own nodes. Who ended
// the twin otherwise has it made again.
func TestPlan_NodeTainted(t *testing.T) {
	ending := func(pod *corev1.Pod) { byTaintManager(pod); pod.Status.Conditions = pod.Status.Conditions[:1] }
	runPlan(t, map[string]planRow{
		"a pod of a ReplicaSet": {
			local: localPod(running, controlled), twin: twinOf(localPod(), running, byTaintManager),
			want: planned{Kind: stepEvict, Reason: reasonNodeLeft},
		},
		"a pod that nobody makes again": {
			local: localPod(running), twin: twinOf(localPod(), running, byTaintManager), want: planned{Kind: stepNone},
		},
		"it is deleted already, and its containers may run": {
			local: localPod(running, controlled, deleted(5, 5)), twin: twinOf(localPod(), running, byTaintManager), want: planned{Kind: stepNone},
		},
		"deleted there by somebody else": {
			local: localPod(running, controlled), twin: twinOf(localPod(), running, ending), want: planned{Kind: stepNone},
		},
	})
}

// TestLoop_NodeTainted: home's budgets do not hold up the end of such a pod.
func TestLoop_NodeTainted(t *testing.T) {
	local := localPod(running, controlled)
	runLoop(t, objects(local), objects(twinOf(localPod(), running)), nil, func(l *loop) {
		l.settle()
		l.writes(l.home)
		l.put(l.peer, "pods", changed(l.twin(), []func(*corev1.Pod){byTaintManager}))
		l.settle()
		// This API server in memory removes a pod at once, which ends its twin too.
		l.wrote("after the taint", []string{"delete pods shop/web"}, []string{"delete pods shop-1f2e/web"})
	})
}
