package tenant

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestState_Warnings(t *testing.T) {
	for name, tc := range map[string]struct {
		state State
		want  []string
	}{
		"none":           {},
		"over the limit": {State{Over: []string{"shop"}}, []string{v1alpha1.ReasonNamespaceLimitExceeded}},
		"both": {State{Kept: []string{"shop-1f2e"}, Over: []string{"shop"}},
			[]string{v1alpha1.ReasonNamespacesRetained, v1alpha1.ReasonNamespaceLimitExceeded}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, w := range tc.state.warnings(2) {
				got = append(got, w.Reason)
				if !strings.Contains(w.Message, "shop") || strings.HasPrefix(w.Message, ";") {
					t.Errorf("%s: message %q, want a sentence that names the namespace", w.Reason, w.Message)
				}
			}

			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("reasons (-want +got):\n%s", diff)
			}
		})
	}
}
