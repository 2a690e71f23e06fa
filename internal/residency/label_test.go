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
		if got, selected := Disabled(&metav1.ObjectMeta{Labels: set}), selector.Matches(set); got != want || selected != want {
			t.Errorf("labels %v: Disabled is %v and the selector matches %v, want %v", set, got, selected, want)
		}
	}
	check(nil, false)
	for value, want := range map[string]bool{"disabled": true, "Disabled": true, "disable": true, "false": true,
		"": true, "enabled": false, "services": false} {
		check(labels.Set{v1alpha1.LabelOffload: value}, want)
	}
}
