package v1alpha1

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel/model"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	celconfig "k8s.io/apiserver/pkg/apis/cel"
	"k8s.io/apiserver/pkg/cel/common"
)

// validateRatcheting is like validate for an update, but ignores errors in unchanged fields, as the API server does.
func (s crdSchema) validateRatcheting(t *testing.T, object, old map[string]any) []string {
	t.Helper()
	same := common.NewCorrelatedObject(object, old, &model.Structural{Structural: s.structural})
	errs := validation.ValidateCustomResourceUpdate(nil, object, old, s.openAPI, validation.WithRatcheting(same))
	celErrs, _ := s.rules.Validate(t.Context(), nil, s.structural, object, old, celconfig.RuntimeCELCostBudget, cel.WithRatcheting(same))
	return errorMessages(append(errs, celErrs...))
}

// durationInputs returns valid and invalid durations that a user might write.
func durationInputs() []string {
	return []string{"30s", "10m", "1h30m", "300ms", "0", "0s", "+5s", "-0s", "-0", "1.5h", ".5s", "5.s", "1us", "1µs", "1μs", "7ns", "1s1s", "00s", "87600h",
		"2562047h47m16.854775807s", "1d", "30", "", " ", "s", ".s", ".", "-", "+", "00", "5s0", "0 s", "1h 30m", "1H", "1w", "1e3s", "-5s", "-1ns", "--5s", "PT5M",
		"ten", "5s\n", "1,5s", "1..5s", "9223372036854775808ns", "2562047h47m17s", "99999999999h"}
}

// TestDurations checks that each duration field accepts exactly what time.ParseDuration does, down to the field's
// minimum, and that the error gives an example.
func TestDurations(t *testing.T) {
	policies := newSchema(t, policyCRD)
	migrations := newSchema(t, migrationCRD)
	policy := policies.defaulted(t, &OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Spec: OffloadPolicySpec{
		When: OffloadBurst, Burst: &Burst{}, OnPeerLost: PeerLost{Action: PeerLostRecreateAfter}}})
	migration := migrations.defaulted(t, validMigration(func(m *MigrationSpec) { m.Gate.HTTP = &HTTPGate{URL: "http://web"} }))
	for name, row := range map[string]struct {
		schema  crdSchema
		object  map[string]any
		minimum time.Duration
	}{
		"spec.burst.after":                  {policies, policy, 0},
		"spec.burst.autoscalerWait":         {policies, policy, 0},
		"spec.burst.comeHome.stabilization": {policies, policy, 0},
		"spec.onPeerLost.after":             {policies, policy, 10 * time.Second},
		"spec.stepTimeout":                  {migrations, migration, 0},
		"spec.gate.soak":                    {migrations, migration, 0},
		"spec.gate.http.maxP99":             {migrations, migration, 0},
	} {
		t.Run(name, func(t *testing.T) {
			for _, text := range durationInputs() {
				object := (&unstructured.Unstructured{Object: row.object}).DeepCopy().Object
				if err := unstructured.SetNestedField(object, text, strings.Split(name, ".")...); err != nil {
					t.Fatal(err)
				}

				got, err := time.ParseDuration(text)
				errs := row.schema.validate(t, object, nil)
				if valid := err == nil && got >= row.minimum; valid != (len(errs) == 0) {
					t.Errorf("%q: ParseDuration returned %s, %v; validation returned %q", text, got, err, errs)
				}

				for _, message := range errs {
					if !strings.HasPrefix(message, name+": ") || !strings.Contains(message, " must be a duration such as ") {
						t.Errorf("%q: the error lacks the field or an example: %s", text, message)
					}
				}
			}
		})
	}
}

// TestDurations_Ratcheting checks that an object stored with an invalid duration can still be updated in its other
// fields, by users and by the controller.
func TestDurations_Ratcheting(t *testing.T) {
	schema := newSchema(t, policyCRD)
	stored := schema.defaulted(t, &OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Spec: OffloadPolicySpec{When: OffloadBurst, Burst: &Burst{}}})
	if err := unstructured.SetNestedField(stored, "1d", "spec", "burst", "after"); err != nil {
		t.Fatal(err)
	}

	changed := (&unstructured.Unstructured{Object: stored}).DeepCopy().Object
	if err := unstructured.SetNestedField(changed, "Evict", "spec", "misfits"); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string(nil), schema.validateRatcheting(t, changed, stored)); diff != "" {
		t.Errorf("update of another field: %s", diff)
	}
	if err := unstructured.SetNestedField(changed, "2d", "spec", "burst", "after"); err != nil {
		t.Fatal(err)
	}
	if got := schema.validateRatcheting(t, changed, stored); len(got) != 1 {
		t.Errorf("update to another invalid duration: got %q, want one error", got)
	}
}
