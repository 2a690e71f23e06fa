package reflector

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/twinresult"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func exitedWith3(pod *corev1.Pod) {
	Running(pod)
	pod.Status.Phase = corev1.PodFailed
	pod.Status.ContainerStatuses[0].State = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 3}}
}

func recordedResult() *corev1.ConfigMap {
	pod := LocalPod(exitedWith3, EvictedByTaint)
	return &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop-1f2e", Name: twinresult.ConfigMapName(pod.UID)},
		Data:       map[string]string{string(pod.UID): twinresult.NewRecord(twinresult.EncodeStatus(pod), time.Now())},
	}
}

func (env *testEnv) expectExitedWith3() {
	env.Helper()
	pod := env.localPod()
	if pod.Status.Phase != corev1.PodFailed || podstatus.Condition(pod, corev1.DisruptionTarget) != nil ||
		pod.Status.ContainerStatuses[0].State.Terminated.ExitCode != 3 {
		env.Errorf("want exit code 3 and no disruption, got %+v", pod.Status)
	}
}

func TestResult_FromRecord(t *testing.T) {
	for name, local := range map[string]*corev1.Pod{
		"home saw the start":       LocalPod(RestartNever, OwnedByJob, Running),
		"home never saw the start": LocalPod(RestartNever, OwnedByJob),
	} {
		t.Run(name, func(t *testing.T) {
			runPair(t, objs(local), objs(recordedResult()), nil, func(env *testEnv) {
				env.expectExitedWith3()
				env.expectWrites("no second twin", []string{"patch pods/status shop/web"}, nil)
			})
		})
	}
}

func TestResult_LateRecord(t *testing.T) {
	runPair(t, objs(LocalPod(RestartNever, Running)), nil, nil, func(env *testEnv) {
		if err := env.peer.Tracker().Add(recordedResult()); err != nil {
			env.Fatal(err)
		}
		env.advance(time.Minute)
		env.expectExitedWith3()
	})
}

func TestResult_NoRecord(t *testing.T) {
	runPair(t, objs(LocalPod(RestartNever, Running)), nil, nil, func(env *testEnv) {
		env.advance(time.Minute)
		if got := env.localPod().Status; got.Reason != translate.ReasonDeletionByProvider {
			env.Errorf("want a disrupted pod, got %+v", got)
		}
	})
}

// A watch that resumes delivers the result, even from a provider that keeps no records.
func TestResult_FromWatch(t *testing.T) {
	local := LocalPod(RestartNever, OwnedByJob, Running)
	runPair(t, objs(local), objs(TwinOf(local, Running)), nil, func(env *testEnv) {
		env.setState(func(s *State) { s.Lost = true })
		env.update(env.peer, "pods", TwinOf(local, exitedWith3))
		env.update(env.peer, "pods", TwinOf(local, exitedWith3, Deleted(0, 0)))
		env.remove(env.peer, "pods", "shop-1f2e", "web")
		env.settle()

		env.setState(func(s *State) { s.Lost = false })
		env.settle()
		env.expectExitedWith3()
	})
}

func TestResult_KeptUntilReported(t *testing.T) {
	runPair(t, objs(LocalPod(RestartNever)), nil, nil, func(env *testEnv) {
		twin := env.twin()
		if twin.Annotations[v1alpha1.AnnotationKeepResult] == "" {
			env.Error("the new twin does not ask for a record")
		}

		exitedWith3(twin)
		env.update(env.peer, "pods", twin)
		env.advance(time.Minute)

		env.expectExitedWith3()
		env.expectExactPeerWrites("a finished pod", "create pods shop-1f2e/web", "patch pods shop-1f2e/web")
		if env.twin().Annotations[v1alpha1.AnnotationKeepResult] != "" {
			env.Error("the reported twin still asks for a record")
		}
	})
}
