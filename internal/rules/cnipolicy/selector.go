package cnipolicy

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// result is a value of three-valued logic. The order makes min a conjunction, max a disjunction, and minus a negation.
type result int

const (
	no result = iota - 1
	maybe
	yes
)

func resultOf(b bool) result {
	if b {
		return yes
	}
	return no
}

// selector reports whether it matches a subject.
type selector func(*Subject) result

func constant(r result) selector { return func(*Subject) result { return r } }

func not(inner selector) selector { return func(s *Subject) result { return -inner(s) } }

func allOf(selectors ...selector) selector {
	return func(s *Subject) result {
		r := yes
		for _, each := range selectors {
			r = min(r, each(s))
		}
		return r
	}
}

func anyOf(selectors ...selector) selector {
	return func(s *Subject) result {
		r := no
		for _, each := range selectors {
			r = max(r, each(s))
		}
		return r
	}
}

// lookup returns a label of a subject, and whether the subject has it.
type lookup func(s *Subject, key string) (value string, found result)

func podLabel(s *Subject, key string) (string, result) {
	value, found := s.labels[key]
	if !found && s.mayAlsoHave(key) {
		return "", maybe
	}
	return value, resultOf(found)
}

func namespaceLabel(s *Subject, key string) (string, result) {
	switch {
	case key == corev1.LabelMetadataName:
		return s.namespace.Name, yes
	case len(s.namespace.Labels) == 0:
		return "", maybe
	}

	value, found := s.namespace.Labels[key]
	return value, resultOf(found)
}

func serviceAccountName(s *Subject, _ string) (string, result) {
	if s.serviceAccount == "" {
		return "", maybe
	}
	return s.serviceAccount, yes
}

// where matches the subjects that have a label whose value passes a test.
func (l lookup) where(key string, test func(value string) bool) selector {
	return func(s *Subject) result {
		value, found := l(s, key)
		if found != yes {
			return found
		}
		return resultOf(test(value))
	}
}

func (l lookup) has(key string) selector { return l.where(key, func(string) bool { return true }) }

func (l lookup) in(key string, values ...string) selector {
	return l.where(key, func(value string) bool { return slices.Contains(values, value) })
}

// labelSelector converts a Kubernetes label selector. A nil one matches everything.
func labelSelector(from *metav1.LabelSelector, labels lookup) selector {
	if from == nil {
		return constant(yes)
	}

	var terms []selector
	for key, value := range from.MatchLabels {
		terms = append(terms, labels.in(key, value))
	}
	for _, r := range from.MatchExpressions {
		terms = append(terms, requirement(r, labels))
	}
	return allOf(terms...)
}

func requirement(r metav1.LabelSelectorRequirement, labels lookup) selector {
	switch r.Operator {
	case metav1.LabelSelectorOpIn:
		return labels.in(r.Key, r.Values...)
	case metav1.LabelSelectorOpNotIn:
		return not(labels.in(r.Key, r.Values...))
	case metav1.LabelSelectorOpExists:
		return labels.has(r.Key)
	case metav1.LabelSelectorOpDoesNotExist:
		return not(labels.has(r.Key))
	}
	return constant(maybe)
}
