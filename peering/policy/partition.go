package policy

import (
	"cmp"
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// maxNeeds is how many parts the pods of one namespace are told apart by, at most.
	maxNeeds = 16
	// maxTerms and maxTermBytes bound the selector of one part. The parts of all namespaces are stored in one webhook configuration, and
	// dividing by a selector takes cubic time in its terms.
	maxTerms     = 64
	maxTermBytes = 4 << 10
)

// Need is a part of a namespace's new pods: those with all of these labels, and what becomes of them while nobody steers them.
type Need struct {
	Pods   []metav1.LabelSelectorRequirement // empty: all
	Strict bool                              // they are not made
}

// Needs says which new pods have to be steered. No pod belongs to two of them, so that each is steered once, by the words of the policy
// that governs it. With rest, those that no policy selects are among them, as they are while there is a Migration: it names its pods by
// their controllers, not by labels. So they are where data residency rules restrict a namespace that its label opens.
// Selectors that would make too many or too large parts are not told apart: all pods are then one.
func (s Set) Needs(rest bool) []Need {
	var out []Need
	undivided := []Need{{Strict: s.Strict()}}
	steering := slices.DeleteFunc(slices.Concat(s.rules, s.unread), func(r rule) bool { return r.unread && !r.demands() && !r.never() })
	slices.SortFunc(steering, func(a, b rule) int { return cmp.Compare(a.policy.Name, b.policy.Name) })
	steering = slices.CompactFunc(steering, func(a, b rule) bool { return a.policy == b.policy }) // one may be in both
	left := []terms{nil}                                                                          // parts that no policy before selects
	for _, r := range steering {
		if _, selects := r.pods.Requirements(); !selects {
			continue
		}
		var after []terms
		wanted := termsOf(&r.policy.Spec.PodSelector)
		if len(left) > 0 && wanted.tooLarge() {
			return undivided
		}
		for _, part := range left {
			mine := part.and(wanted...)
			if mine.tooLarge() {
				return undivided
			}
			if mine.possible() {
				out = append(out, Need{Pods: mine, Strict: r.demands()})
			}
			after = append(after, part.without(wanted)...)
		}
		if left = after; len(out)+len(left) > maxNeeds {
			return undivided
		}
	}
	if !rest && !s.everyPod && len(s.migrations) == 0 {
		return out
	}
	for _, part := range left {
		out = append(out, Need{Pods: part})
	}
	return out
}

// terms are demands on labels that all have to hold.
type terms []metav1.LabelSelectorRequirement

// termsOf are those of a selector.
func termsOf(s *metav1.LabelSelector) terms {
	var out terms
	for _, key := range slices.Sorted(maps.Keys(s.MatchLabels)) {
		out = append(out, metav1.LabelSelectorRequirement{Key: key, Operator: metav1.LabelSelectorOpIn, Values: []string{s.MatchLabels[key]}})
	}
	return append(out, s.MatchExpressions...)
}

func (t terms) tooLarge() bool {
	return len(t) > maxTerms || (&metav1.LabelSelector{MatchExpressions: t}).Size() > maxTermBytes
}

// and adds demands, those that are there already left out.
func (t terms) and(more ...metav1.LabelSelectorRequirement) terms {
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

// without returns what is left of a part when what others select is taken away: for each demand of theirs, what meets those before it and
// not this one. The parts have nothing in common.
func (t terms) without(others terms) []terms {
	var out []terms
	for i, o := range others {
		if part := t.and(others[:i]...).and(opposite(o)); part.possible() {
			out = append(out, part)
		}
	}
	return out
}

func opposite(r metav1.LabelSelectorRequirement) metav1.LabelSelectorRequirement {
	r.Operator = map[metav1.LabelSelectorOperator]metav1.LabelSelectorOperator{
		metav1.LabelSelectorOpIn: metav1.LabelSelectorOpNotIn, metav1.LabelSelectorOpNotIn: metav1.LabelSelectorOpIn,
		metav1.LabelSelectorOpExists: metav1.LabelSelectorOpDoesNotExist, metav1.LabelSelectorOpDoesNotExist: metav1.LabelSelectorOpExists,
	}[r.Operator]
	return r
}

// possible says whether labels can meet all demands: whether those on each key leave it a value, or let it be absent.
func (t terms) possible() bool {
	return !slices.ContainsFunc(t, func(r metav1.LabelSelectorRequirement) bool {
		switch r.Operator {
		case metav1.LabelSelectorOpIn:
			return !slices.ContainsFunc(r.Values, func(value string) bool { return t.take(r.Key, value) })
		case metav1.LabelSelectorOpExists:
			return slices.ContainsFunc(t, func(o metav1.LabelSelectorRequirement) bool {
				return o.Key == r.Key && o.Operator == metav1.LabelSelectorOpDoesNotExist
			})
		}
		return false
	})
}

// take says whether all demands on a key allow a value.
func (t terms) take(key, value string) bool {
	return !slices.ContainsFunc(t, func(r metav1.LabelSelectorRequirement) bool {
		if r.Key != key {
			return false
		}
		has := slices.Contains(r.Values, value)
		return r.Operator == metav1.LabelSelectorOpDoesNotExist || r.Operator == metav1.LabelSelectorOpIn && !has ||
			r.Operator == metav1.LabelSelectorOpNotIn && has
	})
}
