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

// matchingPartitions returns the partitions that select a pod with these labels, as the API server evaluates them.
func matchingPartitions(t *testing.T, partitions []Partition, pod labels.Set) (out []Partition) {
	t.Helper()
	for _, n := range partitions {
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

// TestPartitions checks with random selectors that a governed pod is in exactly one partition, which is as strict as
// its policy. Any other pod is in none or, with includeRest, in one that is not strict.
func TestPartitions(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	value := func() string { return string(rune('a' + random.IntN(3))) }
	selector := func() metav1.LabelSelector {
		s := metav1.LabelSelector{MatchLabels: map[string]string{}}
		for range random.IntN(3) {
			s.MatchLabels["k"+value()] = value()
		}

		if random.IntN(2) == 0 {
			s.MatchExpressions = []metav1.LabelSelectorRequirement{{Key: "k" + value(),
				Operator: metav1.LabelSelectorOpNotIn, Values: []string{value(), value()}}}
		}
		if random.IntN(3) == 0 {
			op := []metav1.LabelSelectorOperator{metav1.LabelSelectorOpExists, metav1.LabelSelectorOpDoesNotExist}[random.IntN(2)]
			s.MatchExpressions = append(s.MatchExpressions, metav1.LabelSelectorRequirement{Key: "k" + value(), Operator: op})
		}
		return s
	}

	partitioned := 0
	for range 300 {
		var policies []*v1alpha1.OffloadPolicy
		for i := range 1 + random.IntN(4) {
			spec := v1alpha1.OffloadPolicySpec{PodSelector: selector()}
			if random.IntN(2) == 0 {
				spec.FailurePolicy = v1alpha1.FailurePolicyFail
			}
			policies = append(policies, policyOf(fmt.Sprint("p", i), spec))
		}

		set := NewSet(policies, nil)
		partitions := set.Partitions(false)
		all := set.Partitions(true)
		if len(partitions) == 1 && len(partitions[0].Pods) == 0 {
			continue // a single partition of all pods
		}

		partitioned++
		for range 30 {
			pod := labels.Set{}
			for range random.IntN(4) {
				pod["k"+value()] = value()
			}

			policy := set.For(pod)
			got := matchingPartitions(t, partitions, pod)
			gotAll := matchingPartitions(t, all, pod)
			if want := min(1, len(got)); (policy != nil) != (want == 1) || len(got) != want || len(gotAll) != 1 {
				t.Fatalf("pod %v, governed by %v: in %v, with the rest in %v", pod, policy, got, gotAll)
			}
			if strict := policy != nil && policy.Spec.FailurePolicy == v1alpha1.FailurePolicyFail; gotAll[0].Strict != strict ||
				(policy != nil && got[0].Strict != strict) {
				t.Fatalf("pod %v, governed by %v: strict %v", pod, policy, gotAll)
			}
		}
	}

	if partitioned < 100 {
		t.Errorf("only %d of 300 sets were partitioned", partitioned)
	}
}

func TestPartitions_Examples(t *testing.T) {
	in := func(op metav1.LabelSelectorOperator, values ...string) metav1.LabelSelectorRequirement {
		return metav1.LabelSelectorRequirement{Key: "app", Operator: op, Values: values}
	}
	encoder := policyOf("encoders",
		v1alpha1.OffloadPolicySpec{PodSelector: selector("app", "encoder"), FailurePolicy: v1alpha1.FailurePolicyFail})
	everything := policyOf("rest", v1alpha1.OffloadPolicySpec{})
	m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: "m"}}

	var many []*v1alpha1.OffloadPolicy
	for i := range maxPartitions + 1 {
		many = append(many, policyOf(fmt.Sprint("p", i), v1alpha1.OffloadPolicySpec{PodSelector: selector("app", fmt.Sprint(i))}))
	}

	encoders := Partition{Pods: []metav1.LabelSelectorRequirement{in(metav1.LabelSelectorOpIn, "encoder")}, Strict: true}
	others := Partition{Pods: []metav1.LabelSelectorRequirement{in(metav1.LabelSelectorOpNotIn, "encoder")}}
	for name, row := range map[string]struct {
		set  Set
		want []Partition
	}{
		"none": {NewSet(nil, nil), nil},
		"one":  {NewSet([]*v1alpha1.OffloadPolicy{encoder}, nil), []Partition{encoders}},
		"one, and one for the rest": {NewSet([]*v1alpha1.OffloadPolicy{encoder, everything}, nil),
			[]Partition{encoders, others}},
		"one, and a Migration": {NewSet([]*v1alpha1.OffloadPolicy{encoder}, []*v1alpha1.Migration{m}),
			[]Partition{encoders, others}},
		"all":                                   {NewSet([]*v1alpha1.OffloadPolicy{everything}, nil), []Partition{{}}},
		"too many policies":                     {NewSet(many, nil), []Partition{{}}},
		"too many policies, one of them strict": {NewSet(append(many, encoder), nil), []Partition{{Strict: true}}},
		"an unreadable policy": {NewSet([]*v1alpha1.OffloadPolicy{markUnreadable(t,
			everything.DeepCopy(), "spec.burst.after", true)}, nil), nil},
		"an unreadable strict policy": {NewSet([]*v1alpha1.OffloadPolicy{markUnreadable(t, encoder.DeepCopy(),
			"spec.burst.after", true)}, nil), []Partition{encoders}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, row.set.Partitions(false)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestPartitions_LargeSelectors checks that beyond the limits all pods form one partition, which is strict if any
// policy is.
func TestPartitions_LargeSelectors(t *testing.T) {
	withLabels := func(n int) []*v1alpha1.OffloadPolicy {
		s := metav1.LabelSelector{MatchLabels: map[string]string{}}
		for i := range n {
			s.MatchLabels[fmt.Sprint("k", i)] = "v"
		}
		return []*v1alpha1.OffloadPolicy{policyOf("p",
			v1alpha1.OffloadPolicySpec{PodSelector: s, FailurePolicy: v1alpha1.FailurePolicyFail})}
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
		want     Partition
	}{
		"2000 labels":                       {withLabels(2000), Partition{Strict: true}},
		"one term with many values":         {withValues(1, 100), Partition{}},
		"selectors that are large together": {withValues(3, 30), Partition{}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := NewSet(row.policies, nil).Partitions(false); len(got) != 1 || len(got[0].Pods) > 0 ||
				got[0].Strict != row.want.Strict {
				t.Errorf("%d partitions, want only %+v", len(got), row.want)
			}
		})
	}

	if got := NewSet(withValues(1, 30), nil).Partitions(false); len(got) != 1 || len(got[0].Pods) != 1 {
		t.Errorf("a selector within the limits gives %+v", got)
	}
}
