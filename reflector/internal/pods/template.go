package pods

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// maxTemplates limits a templateSet. The entry that expires first is dropped first.
const maxTemplates = 50

// Template identifies the pods of one pod template by the label that their controller sets.
type Template struct{ Namespace, Label, Value string }

// nodeTemplate stands for the pods of a template on one virtual node.
type nodeTemplate struct {
	Template
	node string
}

func templateOf(pod *corev1.Pod) (nodeTemplate, bool) {
	for _, label := range [...]string{appsv1.DefaultDeploymentUniqueLabelKey, appsv1.ControllerRevisionHashLabelKey,
		batchv1.ControllerUidLabel} {
		if value := pod.Labels[label]; value != "" {
			return nodeTemplate{Template{pod.Namespace, label, value}, pod.Spec.NodeName}, true
		}
	}
	return nodeTemplate{}, false
}

// templateSet is a set of pod templates, each for one node and with an expiry time. The zero value is ready to use. It is
// safe for concurrent use.
type templateSet struct {
	mu    sync.Mutex
	until map[nodeTemplate]time.Time // guarded by mu
}

// set adds a template, or changes when it expires.
func (s *templateSet) set(t nodeTemplate, until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.until == nil {
		s.until = map[nodeTemplate]time.Time{}
	}

	s.until[t] = until
	if len(s.until) > maxTemplates {
		oldest := t
		for other, until := range s.until {
			if until.Before(s.until[oldest]) {
				oldest = other
			}
		}
		delete(s.until, oldest)
	}
}

func (s *templateSet) has(t nodeTemplate, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now.Before(s.until[t])
}

// remove deletes a template, and reports whether it was present.
func (s *templateSet) remove(t nodeTemplate) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, found := s.until[t]
	delete(s.until, t)
	return found
}

// list returns the sorted templates of a node, and the earliest expiry time, which is zero if there are none.
func (s *templateSet) list(node string, now time.Time) (all []Template, next time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for t, until := range s.until {
		if t.node != node || !now.Before(until) {
			continue
		}
		all = append(all, t.Template)
		if next.IsZero() || until.Before(next) {
			next = until
		}
	}

	slices.SortFunc(all, func(a, b Template) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Label, b.Label), strings.Compare(a.Value, b.Value))
	})
	return all, next
}
