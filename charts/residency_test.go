package charts

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/internal/residency"
)

// Admission and the reflector must accept the same selectors.
func TestResidency_PoliciesUseThePatternOfParse(t *testing.T) {
	all, err := Render(nil, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}
	want := admissionv1.Variable{Name: "valid", Expression: fmt.Sprintf(
		"size(variables.selector) <= %d && !variables.selector.matches('[-a-z0-9.]{254}/') && variables.selector.matches('%s')",
		residency.MaxSelectorBytes, residency.Pattern)}
	policies := 0
	for _, m := range all {
		if m.Kind != "ValidatingAdmissionPolicy" || !strings.HasPrefix(m.Name, "spillway-residency") {
			continue
		}
		policies++
		var policy admissionv1.ValidatingAdmissionPolicy
		if err := yaml.UnmarshalStrict([]byte(m.Text), &policy); err != nil {
			t.Fatal(err)
		}
		if !slices.Contains(policy.Spec.Variables, want) {
			t.Errorf("policy %s needs the variable %s with the expression\n%s", m.Name, want.Name, want.Expression)
		}
	}
	if policies != 2 {
		t.Errorf("the chart has %d data residency policies, want 2", policies)
	}
}
