package provider

import (
	"fmt"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// selectedByGuards evaluates the anti-affinity of guards as schedulers do.
func selectedByGuards(t *testing.T, guards []*corev1.Pod, pod *corev1.Pod) bool {
	matches := func(s *metav1.LabelSelector, set labels.Set) bool {
		selector, err := metav1.LabelSelectorAsSelector(s)
		if err != nil {
			t.Fatal(err)
		}
		return selector.Matches(set)
	}

	return slices.ContainsFunc(guards, func(guard *corev1.Pod) bool {
		term := antiAffinityTerms(guard)[0]
		return matches(term.LabelSelector, pod.Labels) &&
			(slices.Contains(term.Namespaces, pod.Namespace) || matches(term.NamespaceSelector, namespaceWith(pod.Namespace, "").Labels))
	})
}

func boundPod(namespace, hash string, tolerations ...corev1.Toleration) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Labels: map[string]string{labelBound: "a", "pod-template-hash": hash}},
		Spec:       corev1.PodSpec{Tolerations: tolerations},
	}
}

func TestGuard_SelectionWithKarpenter(t *testing.T) {
	all := corev1.Toleration{Operator: corev1.TolerationOpExists}
	pending := func(namespace string) *corev1.Pod {
		return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace}}
	}
	finished := boundPod("closed", "", all)
	finished.Status.Phase = corev1.PodSucceeded

	rows := map[string]struct {
		pod  *corev1.Pod
		want bool
	}{
		"pending, closed namespace":          {pending("closed"), true},
		"pending, excluded namespace":        {pending("excluded"), true},
		"pending, open namespace":            {pending("open"), false},
		"bound, without a toleration":        {boundPod("closed", "a"), false},
		"bound, excluded, no toleration":     {boundPod("excluded", "b"), false},
		"bound, tolerates only NoExecute":    {boundPod("closed", "c", corev1.Toleration{Effect: corev1.TaintEffectNoExecute}), false},
		"bound, tolerates every taint":       {boundPod("closed", "d", all), true},
		"bound, excluded, tolerates ours":    {boundPod("excluded", "e", corev1.Toleration{Key: v1alpha1.TaintVirtualNode}), true},
		"bound, open, tolerates every taint": {boundPod("open", "f", all), false},
		"bound, without a template":          {boundPod("jobs", "", all), true},
		"finished":                           {finished, false},
	}

	in := guardInput{
		topologyKey: corev1.LabelInstanceTypeStable, excluded: []string{"excluded"},
		open: []*corev1.Namespace{namespaceWith("open", ""), namespaceWith("excluded", "")},
	}
	for _, row := range rows {
		cached := row.pod.DeepCopy()
		trimBoundPod(cached)
		trimBoundPod(cached)
		if toleratesTaint(cached) { // the cache may trim twice
			in.tolerating = append(in.tolerating, cached)
		}
	}

	guards := testGuard().desiredPods(in)
	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			if got := selectedByGuards(t, guards, row.pod); got != row.want {
				t.Errorf("%s: selected is %v, want %v", name, got, row.want)
			}
		})
	}
}

func TestGuard_ManyTemplatesSelectTheNamespace(t *testing.T) {
	var in guardInput
	for i := range maxGuardedTemplates + 1 {
		in.tolerating = append(in.tolerating, boundPod("closed", fmt.Sprint(i)))
	}
	terms := toleratingPodTerms(in)
	if len(terms) != 1 || !slices.Equal(terms[0].Namespaces, []string{"closed"}) ||
		len(terms[0].LabelSelector.MatchExpressions[0].Values) > 0 {
		t.Errorf("got %v, want one term for the whole namespace", terms)
	}
}
