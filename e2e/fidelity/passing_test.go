//go:build linux

package fidelity

import (
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/informer"
)

// passing has the pods as each change left them: a busy machine looks at them so seldom that a restart comes and goes between two looks.
type passing struct {
	mu   sync.Mutex
	pods []*corev1.Pod // guarded by mu
}

// follow notes every change of a pod of the table, until the test is over.
func (s *suite) follow(t *testing.T) {
	pods := informer.New(informer.Options[*corev1.Pod]{
		Name: "pods", ListWatch: informer.ListWatch(s.kube, s.kube.CoreV1().Pods(namespace), nil), Changed: func(_, now *corev1.Pod) { s.passing.note(now) },
	})
	go pods.Run(t.Context())
	<-pods.Synced()
}

func (p *passing) note(pod *corev1.Pod) {
	if pod == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pods = append(p.pods, pod)
}

// take gives what has been noted since the last call, by name.
func (p *passing) take() map[string][]*corev1.Pod {
	p.mu.Lock()
	defer p.mu.Unlock()
	byName := map[string][]*corev1.Pod{}
	for _, pod := range p.pods {
		byName[pod.Name] = append(byName[pod.Name], pod)
	}
	p.pods = nil
	return byName
}
