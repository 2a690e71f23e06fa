package v1alpha1

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestPeering_MaxImports(t *testing.T) {
	schema := newSchema(t, peeringCRD)
	for limit, want := range map[int32][]string{
		0: nil, 1: nil, 5000: nil,
		-1:   {"spec.services.maxImports: should be greater than or equal to 1"},
		5001: {"spec.services.maxImports: should be less than or equal to 5000"},
	} {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			p := validPeering()
			p.Spec.Services = &ServiceExchange{Namespaces: []string{"*"}, MaxImports: limit}
			if diff := cmp.Diff(want, schema.validate(t, schema.defaulted(t, p), nil)); diff != "" {
				t.Errorf("maxImports %d: validation errors (-want +got):\n%s", limit, diff)
			}
		})
	}
}
