//go:build linux

package fidelity

import (
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

// podHistory holds every pod state delivered by a watch. On a busy machine, polling alone can miss a whole restart.
type podHistory struct {
	mu   sync.Mutex
	pods []*corev1.Pod // guarded by mu
}

// watchPods records every pod update in the namespace until the test ends.
func (s *suite) watchPods(t *testing.T) {
	pods := informer.New(informer.Options[*corev1.Pod]{
		Name: "pods", ListWatch: informer.ListWatch(s.kube, s.kube.CoreV1().Pods(namespace), nil),
		Changed: func(_, now *corev1.Pod) { s.podHistory.record(now) },
	})
	go pods.Run(t.Context())
	<-pods.Synced()
}

func (p *podHistory) record(pod *corev1.Pod) {
	if pod == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pods = append(p.pods, pod)
}

// drain returns the states recorded since the last call, by pod name.
func (p *podHistory) drain() map[string][]*corev1.Pod {
	p.mu.Lock()
	defer p.mu.Unlock()
	byName := map[string][]*corev1.Pod{}
	for _, pod := range p.pods {
		byName[pod.Name] = append(byName[pod.Name], pod)
	}
	p.pods = nil
	return byName
}
