package reflector

import (
	"slices"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/pods"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// requestTakeBack annotates the local pod as the placer does, and discards the writes so far.
func (env *testEnv) requestTakeBack() {
	env.writes(env.home)
	env.writes(env.peer)
	pod := env.localPod()
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, v1alpha1.AnnotationTakeBack, "home has capacity")
	env.update(env.home, "pods", pod)
	env.settle()
}

// failOnCountedDeletion fails the test if the local pod is deleted in a way that its Job counts as a failure.
func failOnCountedDeletion(env *testEnv) {
	env.home.PrependReactor("delete", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
		o, err := env.home.Tracker().Get(a.GetResource(), "shop", "web")
		if err == nil && slices.Contains(o.(*corev1.Pod).Finalizers, batchv1.JobTrackingFinalizer) {
			env.Error("the pod is deleted with the Job's finalizer")
		}
		return false, nil, nil
	})
}

// The template is kept off the node before the pod is deleted, and for a short while only.
func TestPair_TakeBack(t *testing.T) {
	local := LocalPod(OwnedByJob)
	runPair(t, objs(local), objs(TwinOf(local, Unschedulable)), failOnCountedDeletion, func(env *testEnv) {
		env.requestTakeBack()
		env.expectWrites("first the twin", nil, []string{"delete pods shop-1f2e/web"})
		if kept, _ := env.pair.home.RejectedTemplates("far"); len(kept) != 1 {
			t.Errorf("kept off the node: %v", kept)
		}

		env.advance(5 * time.Second)
		env.expectWrites("then the pod", []string{"patch pods shop/web", "delete pods shop/web"}, nil)
		env.expectEvent("TakenBack", "home has capacity")
		env.add(LocalPod(OwnedByJob, podNamed("sibling")))
		if kept, _ := env.pair.home.RejectedTemplates("far"); len(kept) != 1 {
			t.Errorf("kept off the node after another twin was created: %v", kept)
		}

		env.advance(pods.TakeBackTTL)
		if kept, _ := env.pair.home.RejectedTemplates("far"); len(kept) != 0 {
			t.Errorf("still kept off the node: %v", kept)
		}
	})
}

// Bursting places the replacements of its own pods.
func TestPair_TakeBackOfRefusedBurstPod(t *testing.T) {
	local := LocalPod(OwnedByReplicaSet)
	local.Labels = map[string]string{"pod-template-hash": "abc"}
	local.Annotations = map[string]string{v1alpha1.AnnotationBurst: "west=2026-01-02T15:04:05Z"}
	prepare := func(env *testEnv) { refuseTwins(env, "exceeded quota: spillway, requested: pods=1") }
	runPair(t, objs(local), nil, prepare, func(env *testEnv) {
		env.requestTakeBack()
		env.expectWrites("taken back", []string{"delete pods shop/web"}, nil)
		if kept, _ := env.pair.home.RejectedTemplates("far"); len(kept) != 0 {
			t.Errorf("kept off the node: %v", kept)
		}
	})
}

// A twin that is scheduled while its deletion is under way stays, and so does its pod.
func TestPair_TakeBackLosesRace(t *testing.T) {
	local := LocalPod(OwnedByJob)
	twin := TwinOf(local, Unschedulable)
	twin.ResourceVersion = "7"
	prepare := func(env *testEnv) {
		env.peer.PrependReactor("delete", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			scheduled := TwinOf(local, func(pod *corev1.Pod) { pod.Spec.NodeName = "remote-1" })
			env.update(env.peer, "pods", scheduled)
			read := a.(clienttesting.DeleteAction).GetDeleteOptions().Preconditions.ResourceVersion
			return read != nil && *read != scheduled.ResourceVersion, nil, apierrors.NewConflict(corev1.Resource("pods"), "web", nil)
		})
	}

	runPair(t, objs(local), objs(twin), prepare, func(env *testEnv) {
		env.requestTakeBack()
		env.advance(time.Minute)
		pod := env.localPod()
		if len(env.twins()) != 1 || len(pod.Annotations) != 0 || len(pod.Finalizers) != 1 || offloadedReason(pod) != "" {
			t.Errorf("%d twins; the pod has %v, %v and %v", len(env.twins()), pod.Annotations, pod.Finalizers, pod.Status.Conditions)
		}
	})
}

// The pod of a Job leaves a removed pool without a failure.
func TestPair_JobLeavesRemovedPool(t *testing.T) {
	prepare := func(env *testEnv) {
		withGPUPool(Pool{Removed: true})(env)
		failOnCountedDeletion(env)
	}
	runPair(t, objs(LocalPod(OwnedByJob, onGPUNode)), nil, prepare, func(env *testEnv) {
		env.advance(time.Minute)
		env.requestTakeBack()
		env.advance(5 * time.Second)
		env.expectEvent("TakenBack", "home has capacity")
		if _, exists := env.pair.Pod("shop", "web"); exists {
			t.Error("the pod still exists")
		}
	})
}

// The placer counts from the condition's lastTransitionTime, so the provider's clock and messages must not affect it.
func TestPair_UnschedulableSince(t *testing.T) {
	twin := TwinOf(LocalPod(), Unschedulable)
	twin.Status.Conditions[0].LastTransitionTime = metav1.NewTime(time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC))
	var start time.Time
	runPair(t, objs(LocalPod()), objs(twin), func(*testEnv) { start = time.Now() }, func(env *testEnv) {
		env.advance(time.Minute)
		changed := env.twin()
		changed.Status.Conditions[0].Message = "0/7 nodes"
		changed.Status.Conditions[0].LastTransitionTime = metav1.Now()
		env.update(env.peer, "pods", changed)
		env.settle()

		c := translate.Condition(env.localPod().Status.Conditions, v1alpha1.PodConditionOffloaded)
		if c == nil || c.Message != "0/7 nodes" || !c.LastTransitionTime.Time.Equal(start) {
			t.Errorf("condition %v, want it since %s", c, start)
		}
	})
}
