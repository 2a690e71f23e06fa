package reflector

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/reflector/translate"
)

func ownedByDaemonSet(pod *corev1.Pod) {
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: "agent", Controller: new(true)}}
}

// A DaemonSet pod is reported Ready, so that rolling updates continue, and blocks nothing else.
func TestPair_PodsOfDaemonSets(t *testing.T) {
	elsewhere := func(pod *corev1.Pod) { pod.Namespace = "kube-system" }
	runPair(t, objs(localPod(ownedByDaemonSet), localPod(ownedByDaemonSet, elsewhere)), nil, nil, func(l *testEnv) {
		l.writes(l.peer)
		for _, namespace := range []string{"shop", "kube-system"} {
			pod, err := l.home.CoreV1().Pods(namespace).Get(l.Context(), "web", metav1.GetOptions{})
			if err != nil {
				l.Fatal(err)
			}
			ready, offloaded := translate.Condition(pod.Status.Conditions, corev1.PodReady), translate.Condition(pod.Status.Conditions, "spillway.dev/Offloaded")
			if pod.Status.Phase != corev1.PodRunning || ready == nil || ready.Status != corev1.ConditionTrue {
				l.Errorf("%s: the pod is %s, Ready %v", namespace, pod.Status.Phase, ready)
			}
			if offloaded == nil || offloaded.Status != corev1.ConditionFalse || offloaded.Reason != reasonNotAllowed {
				l.Errorf("%s: unexpected Offloaded condition: %v", namespace, offloaded)
			}
			if pod.Status.PodIP != "" || len(pod.Status.PodIPs) > 0 {
				l.Errorf("%s: it has the address %s, so Services route to it", namespace, pod.Status.PodIP)
			}
		}
		l.writes(l.home)
		l.setState(func(s *State) { s.Lost, s.Since = true, time.Now() })
		l.setState(func(s *State) { s.Lost, s.Since = false, time.Now() })
		l.advance(time.Hour)
		l.expectWrites("an hour later", nil, nil)
		if left, err := l.pair.Drain(l.Context(), false); left > 0 || err != nil {
			l.Errorf("un-peering waits for %d pods (%v)", left, err)
		}
		for _, namespace := range l.pair.Wanted() {
			if namespace == "kube-system" {
				l.Error("the peer is asked for a namespace in which nothing will run")
			}
		}
		if len(l.events.Events) > 0 {
			l.Errorf("unexpected Event: %s", <-l.events.Events)
		}
		deadline, grace := metav1.NewTime(time.Now().Add(30*time.Second)), int64(30)
		l.update(l.home, "pods", modify(l.localPod(), []func(*corev1.Pod){func(pod *corev1.Pod) {
			pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = &deadline, &grace
		}}))
		l.settle()
		l.expectWrites("it is deleted", []string{"delete pods shop/web"}, nil)
	})
}
