package residency

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestDisabled_UnknownValuesStayAtHome(t *testing.T) {
	selector, err := labels.Parse(DisabledSelector)
	if err != nil {
		t.Fatal(err)
	}

	check := func(set labels.Set, want bool) {
		got := Disabled(&metav1.ObjectMeta{Labels: set})
		selected := selector.Matches(set)
		if got != want || selected != want {
			t.Errorf("labels %v: Disabled is %v and the selector matches %v, want %v", set, got, selected, want)
		}
	}

	check(nil, false)
	for value, want := range map[string]bool{"disabled": true, "Disabled": true, "disable": true, "false": true,
		"": true, "enabled": false, "services": false} {
		check(labels.Set{v1alpha1.LabelOffload: value}, want)
	}
}

func TestCheck_MistypedLabel(t *testing.T) {
	eu := &metav1.ObjectMeta{Labels: map[string]string{"region": "eu"}}
	for value, want := range map[string]Verdict{"false": Invalid, "Disabled": Invalid, "": Invalid, "disabled": Allowed, "enabled": Allowed} {
		t.Run(value, func(t *testing.T) {
			ns := &metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelOffload: value}}
			rule := Check(ns, eu)
			if rule.Verdict != want {
				t.Errorf("%q: got %+v, want verdict %d", value, rule, want)
			}

			g := Grant{Rule: rule, Pods: true}
			if got := Decide(g, Object{Kind: Secret, Wanted: true}); want == Invalid && got != Retain {
				t.Errorf("%q: a Secret has action %d, want Retain", value, got)
			}
			if got := Decide(g, Object{Kind: Pod, Wanted: true, HasVolume: true}); got != Sync {
				t.Errorf("%q: a pod whose volume is in the peer has action %d, want Sync", value, got)
			}

			ns.Annotations = map[string]string{Annotation: "region=us"}
			if rule := Check(ns, eu); rule.Verdict != Excluded || rule.Mistyped {
				t.Errorf("%q: the label weakens the selector: %+v", value, rule)
			}
		})
	}
}

func TestLint(t *testing.T) {
	type keys = map[string]string
	for _, tc := range []struct {
		kind                Kind
		labels, annotations keys
		want                string // the kubectl verb and argument that correct the mistake
	}{
		{Namespace, keys{v1alpha1.LabelOffload: "enabled", "team": "a"}, keys{Annotation: "region=eu"}, ""},
		{Namespace, keys{v1alpha1.LabelOffload: "false"}, nil, "label --overwrite spillway.dev/offload=disabled"},
		{Namespace, nil, keys{v1alpha1.LabelOffload: "disabled"}, "annotate spillway.dev/offload-"},
		{Namespace, nil, keys{"spillway.dev/peer-selectors": "a"}, "annotate spillway.dev/peer-selectors-"},
		{Namespace, keys{Annotation: "eu"}, nil, "label spillway.dev/peer-selector-"},
		{Secret, nil, keys{v1alpha1.LabelOffload: "disabled"}, "annotate spillway.dev/offload-"},
		{Secret, nil, keys{Annotation: "region=eu"}, "annotate spillway.dev/peer-selector-"},
		{ConfigMap, keys{"spilway.io/offload": "disabled"}, nil, "label spilway.io/offload-"},
		{Secret, keys{v1alpha1.LabelOrigin: "id"}, keys{v1alpha1.AnnotationOriginUID: "uid"}, ""},
	} {
		t.Run(string(tc.kind)+" "+tc.want, func(t *testing.T) {
			got := ""
			for _, m := range Lint(tc.kind, &metav1.ObjectMeta{Labels: tc.labels, Annotations: tc.annotations}) {
				got += m.Verb + " " + m.Change
			}
			if got != tc.want {
				t.Errorf("%s with %v and %v: got %q, want %q", tc.kind, tc.labels, tc.annotations, got, tc.want)
			}
		})
	}
}
