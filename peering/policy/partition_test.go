package policy

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// asked are the needs that a pod with these labels belongs to, as an API server has it.
func asked(t *testing.T, needs []Need, pod labels.Set) (out []Need) {
	t.Helper()
	for _, n := range needs {
		selector, err := metav1.LabelSelectorAsSelector(&metav1.LabelSelector{MatchExpressions: n.Pods})
		if err != nil {
			t.Fatalf("%v: %v", n.Pods, err)
		}
		if selector.Matches(pod) {
			out = append(out, n)
		}
	}
	return out
}

// TestNeeds: whatever the selectors, a pod that a policy governs belongs to one need, which is as strict as the policy, and any other to
// none; with the rest, to one that is not strict.
func TestNeeds(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	value := func() string { return string(rune('a' + dice.IntN(3))) }
	selector := func() metav1.LabelSelector {
		s := metav1.LabelSelector{MatchLabels: map[string]string{}}
		for range dice.IntN(3) {
			s.MatchLabels["k"+value()] = value()
		}
		if dice.IntN(2) == 0 {
			s.MatchExpressions = []metav1.LabelSelectorRequirement{{Key: "k" + value(), Operator: metav1.LabelSelectorOpNotIn, Values: []string{value(), value()}}}
		}
		if dice.IntN(3) == 0 {
			op := []metav1.LabelSelectorOperator{metav1.LabelSelectorOpExists, metav1.LabelSelectorOpDoesNotExist}[dice.IntN(2)]
			s.MatchExpressions = append(s.MatchExpressions, metav1.LabelSelectorRequirement{Key: "k" + value(), Operator: op})
		}
		return s
	}
	apart := 0
	for range 300 {
		var policies []*v1alpha1.OffloadPolicy
		for i := range 1 + dice.IntN(4) {
			spec := v1alpha1.OffloadPolicySpec{PodSelector: selector()}
			if dice.IntN(2) == 0 {
				spec.FailurePolicy = v1alpha1.FailurePolicyFail
			}
			policies = append(policies, policyOf(fmt.Sprint("p", i), spec))
		}
		set := NewSet(policies, nil)
		needs, all := set.Needs(false), set.Needs(true)
		if len(needs) == 1 && len(needs[0].Pods) == 0 {
			continue // not told apart
		}
		apart++
		for range 30 {
			pod := labels.Set{}
			for range dice.IntN(4) {
				pod["k"+value()] = value()
			}
			governs := set.For(pod)
			got, gotAll := asked(t, needs, pod), asked(t, all, pod)
			if want := min(1, len(got)); (governs != nil) != (want == 1) || len(got) != want || len(gotAll) != 1 {
				t.Fatalf("pod %v, governed by %v: in %v, with the rest in %v", pod, governs, got, gotAll)
			}
			if strict := governs != nil && governs.Spec.FailurePolicy == v1alpha1.FailurePolicyFail; gotAll[0].Strict != strict || governs != nil && got[0].Strict != strict {
				t.Fatalf("pod %v, governed by %v: strict %v", pod, governs, gotAll)
			}
		}
	}
	if apart < 100 {
		t.Errorf("only %d of 300 sets were told apart", apart)
	}
}

func TestNeeds_Plain(t *testing.T) {
	in := func(op metav1.LabelSelectorOperator, values ...string) metav1.LabelSelectorRequirement {
		return metav1.LabelSelectorRequirement{Key: "app", Operator: op, Values: values}
	}
	encoder := policyOf("encoders", v1alpha1.OffloadPolicySpec{PodSelector: selector("app", "encoder"), FailurePolicy: v1alpha1.FailurePolicyFail})
	everything := policyOf("rest", v1alpha1.OffloadPolicySpec{})
	m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: "m"}}
	var many []*v1alpha1.OffloadPolicy
	for i := range maxNeeds + 1 {
		many = append(many, policyOf(fmt.Sprint("p", i), v1alpha1.OffloadPolicySpec{PodSelector: selector("app", fmt.Sprint(i))}))
	}
	encoders := Need{Pods: []metav1.LabelSelectorRequirement{in(metav1.LabelSelectorOpIn, "encoder")}, Strict: true}
	others := Need{Pods: []metav1.LabelSelectorRequirement{in(metav1.LabelSelectorOpNotIn, "encoder")}}
	for name, row := range map[string]struct {
		set  Set
		want []Need
	}{
		"none":                      {NewSet(nil, nil), nil},
		"one":                       {NewSet([]*v1alpha1.OffloadPolicy{encoder}, nil), []Need{encoders}},
		"one, and one for the rest": {NewSet([]*v1alpha1.OffloadPolicy{encoder, everything}, nil), []Need{encoders, others}},
		"one, and a Migration":      {NewSet([]*v1alpha1.OffloadPolicy{encoder}, []*v1alpha1.Migration{m}), []Need{encoders, others}},
		"all":                       {NewSet([]*v1alpha1.OffloadPolicy{everything}, nil), []Need{{}}},
		"more than are told apart":  {NewSet(many, nil), []Need{{}}},
		"and one of them is strict": {NewSet(append(many, encoder), nil), []Need{{Strict: true}}},
		"one that cannot be read":   {NewSet([]*v1alpha1.OffloadPolicy{unreadable(t, everything.DeepCopy(), "spec.burst.after", true)}, nil), nil},
		"one that demands to steer": {NewSet([]*v1alpha1.OffloadPolicy{unreadable(t, encoder.DeepCopy(), "spec.burst.after", true)}, nil), []Need{encoders}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, row.set.Needs(false)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestNeeds_LargeSelectors: beyond the limits all pods of the namespace are one part, which is strict if a policy is.
func TestNeeds_LargeSelectors(t *testing.T) {
	withLabels := func(n int) []*v1alpha1.OffloadPolicy {
		s := metav1.LabelSelector{MatchLabels: map[string]string{}}
		for i := range n {
			s.MatchLabels[fmt.Sprint("k", i)] = "v"
		}
		return []*v1alpha1.OffloadPolicy{policyOf("p", v1alpha1.OffloadPolicySpec{PodSelector: s, FailurePolicy: v1alpha1.FailurePolicyFail})}
	}
	withValues := func(policies, values int) (out []*v1alpha1.OffloadPolicy) {
		for p := range policies {
			r := metav1.LabelSelectorRequirement{Key: "app", Operator: metav1.LabelSelectorOpIn}
			for i := range values {
				r.Values = append(r.Values, fmt.Sprintf("%d-%060d", p, i))
			}
			s := metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{r}}
			out = append(out, policyOf(fmt.Sprint("p", p), v1alpha1.OffloadPolicySpec{PodSelector: s}))
		}
		return out
	}
	for name, row := range map[string]struct {
		policies []*v1alpha1.OffloadPolicy
		want     Need
	}{
		"2000 labels":                       {withLabels(2000), Need{Strict: true}},
		"one term with many values":         {withValues(1, 100), Need{}},
		"selectors that are large together": {withValues(3, 30), Need{}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := NewSet(row.policies, nil).Needs(false); len(got) != 1 || len(got[0].Pods) > 0 || got[0].Strict != row.want.Strict {
				t.Errorf("%d parts, want only %+v", len(got), row.want)
			}
		})
	}
	if got := NewSet(withValues(1, 30), nil).Needs(false); len(got) != 1 || len(got[0].Pods) != 1 {
		t.Errorf("a selector within the limits gives %+v", got)
	}
}
