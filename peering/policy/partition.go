package policy

import (
	"cmp"
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// maxPartitions limits the number of partitions per namespace.
	maxPartitions = 16
	// maxTerms and maxTermBytes limit the selector of one partition. All namespaces' partitions are stored in one
	// webhook configuration, and splitting by a selector takes time cubic in its number of terms.
	maxTerms     = 64
	maxTermBytes = 4 << 10
)

// Partition is a subset of a namespace's new pods, with its behavior when the webhook is unavailable.
type Partition struct {
	Pods   []metav1.LabelSelectorRequirement // empty selects all pods
	Strict bool                              // reject the pods if they cannot be steered
}

// Partitions returns the new pods that need steering, as disjoint subsets, so that each pod is steered once and with
// the failurePolicy of its own policy.
//
// Pods that no policy selects are included if includeRest is true, if there is a Migration or a transfer (which do not
// identify pods by label), or if data residency rules restrict a namespace that its label opens. If the selectors would
// yield too many or too large partitions, the result is one partition of all pods.
func (s Set) Partitions(includeRest bool) []Partition {
	var out []Partition
	undivided := []Partition{{Strict: s.Strict()}}
	remaining := []conjunction{nil} // pods that no earlier policy selects
	for _, r := range s.steeringRules() {
		if _, selects := r.pods.Requirements(); !selects {
			continue
		}

		selected, rest, ok := splitByRule(remaining, r)
		out = append(out, selected...)
		remaining = rest
		if !ok || len(out)+len(remaining) > maxPartitions {
			return undivided
		}
	}

	if !includeRest && !s.steerAllPods && len(s.migrations) == 0 && !s.HasTransfers() {
		return out
	}
	for _, part := range remaining {
		out = append(out, Partition{Pods: part})
	}
	return out
}

// splitByRule divides sets of pods into those that a rule selects and the rest. ok is false if a selector is too large.
func splitByRule(parts []conjunction, r rule) (selected []Partition, rest []conjunction, ok bool) {
	selector := conjunctionOf(&r.policy.Spec.PodSelector)
	if len(parts) > 0 && selector.isTooLarge() {
		return nil, nil, false
	}

	for _, part := range parts {
		pods := part.and(selector...)
		if pods.isTooLarge() {
			return nil, nil, false
		}
		if pods.isSatisfiable() {
			selected = append(selected, Partition{Pods: pods, Strict: r.isStrict()})
		}
		rest = append(rest, part.subtract(selector)...)
	}
	return selected, rest, true
}

// steeringRules returns the rules whose pods need steering, sorted by the name of their policy.
func (s Set) steeringRules() []rule {
	steering := slices.DeleteFunc(slices.Concat(s.rules, s.unreadable),
		func(r rule) bool { return r.unreadable && !r.isStrict() && !r.isNever() })
	slices.SortFunc(steering, func(a, b rule) int { return cmp.Compare(a.policy.Name, b.policy.Name) })
	// a policy can be in both lists
	steering = slices.CompactFunc(steering, func(a, b rule) bool { return a.policy == b.policy })
	return steering
}

// conjunction is a list of label requirements that must all hold.
type conjunction []metav1.LabelSelectorRequirement

func conjunctionOf(s *metav1.LabelSelector) conjunction {
	var out conjunction
	for _, key := range slices.Sorted(maps.Keys(s.MatchLabels)) {
		out = append(out, metav1.LabelSelectorRequirement{Key: key, Operator: metav1.LabelSelectorOpIn,
			Values: []string{s.MatchLabels[key]}})
	}
	return append(out, s.MatchExpressions...)
}

func (t conjunction) isTooLarge() bool {
	return len(t) > maxTerms || (&metav1.LabelSelector{MatchExpressions: t}).Size() > maxTermBytes
}

// and returns a copy of t with more requirements, skipping duplicates.
func (t conjunction) and(more ...metav1.LabelSelectorRequirement) conjunction {
	out := slices.Clone(t)
	for _, m := range more {
		same := func(r metav1.LabelSelectorRequirement) bool {
			return r.Key == m.Key && r.Operator == m.Operator && slices.Equal(r.Values, m.Values)
		}
		if !slices.ContainsFunc(out, same) {
			out = append(out, m)
		}
	}
	return out
}

// subtract returns disjoint conjunctions that together match what t matches and others does not. The i-th one satisfies
// the first i requirements of others and negates the next.
func (t conjunction) subtract(others conjunction) []conjunction {
	var out []conjunction
	for i, o := range others {
		if part := t.and(others[:i]...).and(negate(o)); part.isSatisfiable() {
			out = append(out, part)
		}
	}
	return out
}

func negate(r metav1.LabelSelectorRequirement) metav1.LabelSelectorRequirement {
	r.Operator = map[metav1.LabelSelectorOperator]metav1.LabelSelectorOperator{
		metav1.LabelSelectorOpIn: metav1.LabelSelectorOpNotIn, metav1.LabelSelectorOpNotIn: metav1.LabelSelectorOpIn,
		metav1.LabelSelectorOpExists: metav1.LabelSelectorOpDoesNotExist, metav1.LabelSelectorOpDoesNotExist: metav1.LabelSelectorOpExists,
	}[r.Operator]
	return r
}

// isSatisfiable reports whether any label set meets all requirements, that is, whether each key can have a value or be
// absent.
func (t conjunction) isSatisfiable() bool {
	return !slices.ContainsFunc(t, func(r metav1.LabelSelectorRequirement) bool {
		switch r.Operator {
		case metav1.LabelSelectorOpIn:
			return !slices.ContainsFunc(r.Values, func(value string) bool { return t.allowsValue(r.Key, value) })
		case metav1.LabelSelectorOpExists:
			return slices.ContainsFunc(t, func(o metav1.LabelSelectorRequirement) bool {
				return o.Key == r.Key && o.Operator == metav1.LabelSelectorOpDoesNotExist
			})
		}
		return false
	})
}

// allowsValue reports whether all requirements on a key allow a value.
func (t conjunction) allowsValue(key, value string) bool {
	return !slices.ContainsFunc(t, func(r metav1.LabelSelectorRequirement) bool {
		if r.Key != key {
			return false
		}
		has := slices.Contains(r.Values, value)
		notListed := r.Operator == metav1.LabelSelectorOpIn && !has
		excluded := r.Operator == metav1.LabelSelectorOpNotIn && has
		return r.Operator == metav1.LabelSelectorOpDoesNotExist || notListed || excluded
	})
}
