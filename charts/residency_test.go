package charts

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/cel-go/cel"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/internal/rules/residency"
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

// The node of a new pool exists before the Peering's status lists it.
func TestResidency_PolicyCoversTheNodesOfPools(t *testing.T) {
	all, err := Render(nil, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	var policy admissionv1.ValidatingAdmissionPolicy
	for _, m := range all {
		if m.Kind == "ValidatingAdmissionPolicy" && m.Name == "spillway-residency-pods" {
			if err := yaml.UnmarshalStrict([]byte(m.Text), &policy); err != nil {
				t.Fatal(err)
			}
		}
	}

	targets := compileCondition(t, policy.Spec.MatchConditions[0].Expression)
	for _, row := range []struct {
		borrow, node string
		want         bool
	}{
		{"{}", "spillway-us", true},
		{"{}", "spillway-us.gpu", false},
		{"{pools: [{name: cpu}, {name: gpu}]}", "spillway-us.gpu", true},
		{"{pools: [{name: cpu}, {name: gpu}]}", "spillway-us.cpu", false},
		{"{nodeName: far, pools: [{name: cpu}, {name: gpu}]}", "far.gpu", true},
		{"{nodeName: far, pools: [{name: cpu}, {name: gpu}]}", "far.example.com", false},
	} {
		t.Run(row.borrow+" "+row.node, func(t *testing.T) {
			var input map[string]any
			if err := yaml.Unmarshal(fmt.Appendf(nil, `{request: {kind: {kind: Binding}}, object: {target: {name: %s}},
 params: {metadata: {name: us}, spec: {borrow: %s}}}`, row.node, row.borrow), &input); err != nil {
				t.Fatal(err)
			}
			if got, _, err := targets.Eval(input); err != nil || got.Value() != row.want {
				t.Errorf("node %s with borrow %s: got %v, %v, want %t", row.node, row.borrow, got, err, row.want)
			}
		})
	}
}

func compileCondition(t *testing.T, expression string) cel.Program {
	t.Helper()
	env, err := cel.NewEnv(cel.OptionalTypes(),
		cel.Variable("request", cel.DynType), cel.Variable("object", cel.DynType), cel.Variable("params", cel.DynType))
	if err != nil {
		t.Fatal(err)
	}

	ast, issues := env.Compile(expression)
	if issues.Err() != nil {
		t.Fatal(issues.Err())
	}

	program, err := env.Program(ast)
	if err != nil {
		t.Fatal(err)
	}
	return program
}
