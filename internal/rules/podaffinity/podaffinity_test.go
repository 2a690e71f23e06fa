package podaffinity

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

func TestMatchAll(t *testing.T) {
	selecting := func(key, value string) *metav1.LabelSelector {
		return &metav1.LabelSelector{MatchLabels: map[string]string{key: value}}
	}
	cache := selecting("app", "cache")
	type terms = []corev1.PodAffinityTerm

	for name, row := range map[string]struct {
		terms     terms
		namespace string
		want      bool
	}{
		"no terms":                               {nil, "shop", false},
		"no selector":                            {terms{{}}, "shop", false},
		"the pod's own namespace":                {terms{{LabelSelector: cache}}, "shop", true},
		"another namespace":                      {terms{{LabelSelector: cache}}, "blog", false},
		"a listed namespace":                     {terms{{LabelSelector: cache, Namespaces: []string{"blog"}}}, "blog", true},
		"a list without the pod's namespace":     {terms{{LabelSelector: cache, Namespaces: []string{"blog"}}}, "shop", false},
		"a selected namespace":                   {terms{{LabelSelector: cache, NamespaceSelector: selecting("team", "a")}}, "blog", true},
		"a selector without the pod's namespace": {terms{{LabelSelector: cache, NamespaceSelector: selecting("team", "b")}}, "shop", false},
		"only one of two terms matches":          {terms{{LabelSelector: cache}, {LabelSelector: selecting("app", "db")}}, "shop", false},
	} {
		t.Run(name, func(t *testing.T) {
			pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop"}}
			pod.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: row.terms}}
			other := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: row.namespace, Labels: cache.MatchLabels}}
			if got := Required(pod).MatchAll(other, labels.Set{"team": "a"}); got != row.want {
				t.Errorf("got %t, want %t", got, row.want)
			}
		})
	}
}
